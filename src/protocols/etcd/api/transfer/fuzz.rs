//! The fuzz target for etcd's database. Its stored input also has inline buckets, which the writer never makes.

use std::io::Cursor;

use base::model::{ClusterTime, SpaceRow};
use base::space::Machine as _;
use etcd_v3::Keyspace;

use super::bolt::Writer;
use super::export::Content;
use super::file::Records;
use super::{Database, ImportError};

/// Small pages give a short input several levels.
pub(super) const PAGE_BYTES: usize = 256;

/// The fuzz target for etcd's database.
#[cfg(feature = "fuzz")]
pub const TARGETS: &[support::fuzz::Target] = &[support::fuzz::Target {
    name: "etcd-database",
    about: "etcd's bbolt file: what is imported can be loaded, and is the same after an export",
    memory: 8 << 20,
    run: check,
    seeds: Vec::new,
}];

pub(super) fn read(file: &[u8]) -> Result<Database, ImportError> {
    Records::open(Cursor::new(file))?.convert()
}

pub(super) fn file_of(mut writer: Writer) -> Vec<u8> {
    let rest = writer.by_ref().collect::<Vec<_>>().concat();
    [writer.head(), rest].concat()
}

pub(super) fn export(rows: &[SpaceRow]) -> Vec<u8> {
    let mut keyspace = Keyspace::default();
    for (name, value) in rows {
        keyspace.load(name, value).expect("an imported row can be loaded");
    }
    keyspace.restore(&Keyspace::default(), ClusterTime(1), &mut Vec::new());
    file_of(Content::of(&keyspace).writer(PAGE_BYTES))
}

pub(super) fn check(file: &[u8]) {
    let Ok(Database { rows, .. }) = read(file) else { return };
    assert!(rows.is_sorted_by(|left, right| left.0 < right.0));
    assert_eq!(read(&export(&rows)).expect("an export can be imported").rows, rows);
}
