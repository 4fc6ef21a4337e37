//! Pins the names and the values of rows. `base::model::growth` pins the records of Consul.

use base::model::{PreparedId, SessionId};
use support::pins::Pins;
use uuid::Uuid;

use crate::encoding;
use crate::spaces::Head;
use crate::tables::{Counters, NodeIndexes, Part, Row, ServiceIndexes, Tombstone};

#[test]
fn encoded_types_keep_their_bytes() {
    Pins::without(&["portolan_base"])
        .with::<Counters>()
        .with::<Tombstone>()
        .with::<NodeIndexes>()
        .with::<ServiceIndexes>()
        .with::<Part>()
        .with::<Head>()
        .check("formats.pins");
}

#[test]
fn rows_keep_their_names() {
    let id = Uuid::from_bytes(*b"0123456789abcdef");
    for row in [
        Row::Kv("k".into()),
        Row::Tombstone("k".into()),
        Row::LockDelay("k".into()),
        Row::Node("n".into()),
        Row::Service("n".into(), "s".into()),
        Row::Check("n".into(), "c".into()),
        Row::NodeIndexes("n".into()),
        Row::ServiceIndexes("s".into()),
        Row::Coordinate("n".into(), "g".into()),
        Row::Session(SessionId(id)),
        Row::Staged(258),
        Row::Prepared(PreparedId(id)),
        Row::Autopilot,
    ] {
        // The match has no wildcard, so that a new table doesn't compile without a pin.
        let pinned: &[u8] = match row {
            Row::Kv(_) => b"\x04\x00k",
            Row::Tombstone(_) => b"\x04\x01k",
            Row::LockDelay(_) => b"\x04\x02k",
            Row::Node(_) => b"\x05\x00n",
            Row::Service(..) => b"\x05\x01\0\0\0\x01ns",
            Row::Check(..) => b"\x05\x02\0\0\0\x01nc",
            Row::NodeIndexes(_) => b"\x05\x03n",
            Row::ServiceIndexes(_) => b"\x05\x04s",
            Row::Coordinate(..) => b"\x05\x05\0\0\0\x01ng",
            Row::Session(_) => b"\x06\x000123456789abcdef",
            Row::Staged(_) => b"\x07\x00\0\0\x01\x02",
            Row::Prepared(_) => b"\x08\x000123456789abcdef",
            Row::Autopilot => b"\x0c\x00",
        };
        assert_eq!(encoding::name(&row), pinned, "existing data has this name for {row:?}");
    }
}
