//! Pins the bytes of the operations, their replies and the rows.

use support::pins::Pins;

use crate::tree::Counters;
use crate::{Accounts, Event, Node, Operation, Reply};

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base"])
        .with::<Operation>()
        .with::<Reply>()
        .with::<Accounts>()
        .with::<Counters>()
        .with::<Event>()
        .with::<Node>()
        .check("formats.pins");
}
