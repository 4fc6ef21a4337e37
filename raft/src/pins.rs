//! Pins the bytes of what a node keeps on disk. `healing/history.rs` and `peer/messages.rs` pin their own types.

use support::pins::Pins;

use crate::healing::{Landmark, OnlyCopy};
use crate::snapshot::ListedFile;
use crate::types::{MembershipRecord, Position};
use crate::wal::Superblock;

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::default()
        .with::<Superblock>()
        .with::<MembershipRecord>()
        .with::<Position>()
        .with::<Vec<ListedFile>>()
        .with::<Vec<Landmark>>()
        .with::<OnlyCopy>()
        .check("formats.pins");
}
