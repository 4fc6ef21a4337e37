//! Pins the bytes of the messages on links and between servers, and of invitations.

use support::pins::Pins;

use crate::line::Line;
use crate::messages::{LinkMessage, Outcome, ServerMessage};

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base", "portolan_client"])
        .with::<LinkMessage>()
        .with::<ServerMessage>()
        .with::<Outcome>()
        .with::<Line>()
        .check("formats.pins");
}
