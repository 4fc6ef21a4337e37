//! Pins the bytes of the messages between servers, and of the mark beside `peers.json`.

use support::pins::Pins;

use super::leader_requests::{LeaderRequest, LeaderResponse};
use super::peers_file::Mark;

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base", "portolan_client"])
        .with::<LeaderRequest>()
        .with::<LeaderResponse>()
        .with::<Mark>()
        .check("formats.pins");
}
