//! Pins the bytes of the messages between members.

use support::pins::Pins;

use crate::keyring::KeyringResponse;
use crate::merge::{ExchangeReply, ExchangeRequest, WantedProfiles};
use crate::rumors::Rumor;

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base"])
        .with::<Rumor>()
        .with::<ExchangeRequest>()
        .with::<ExchangeReply>()
        .with::<WantedProfiles>()
        .with::<KeyringResponse>()
        .check("formats.pins");
}
