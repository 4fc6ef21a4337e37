//! Pins the bytes of the operations, their replies and the rows.

use support::pins::Pins;

use crate::rows::{NodeRow, ParentRow};
use crate::tree::State;
use crate::{Operation, Reply, Session};

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base"])
        .with::<Operation>()
        .with::<Reply>()
        .with::<State>()
        .with::<Session>()
        .with::<NodeRow<bytes::Bytes>>()
        .with::<ParentRow>()
        .check("formats.pins");
}
