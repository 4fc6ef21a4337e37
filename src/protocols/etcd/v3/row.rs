//! The format of the rows on disk and in backups.
//!
//! | name | value |
//! |---|---|
//! | `a`… | users and roles; see [`crate::auth`] |
//! | `l`, id | a [`Lease`] |
//! | `s` | the [`State`] |
//! | `v`, revision, sub-index | an encoded `KeyValue` |
//!
//! Numbers in names are big-endian. The current revision is the higher one of the state's and the last
//! version's, so that a put writes only one row.

use base::codec;
use base::model::SpaceRow;
use base::space::{DamagedRow, RowChange};
use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::alarms::{Alarms, DEFAULT_QUOTA_BYTES};
use crate::compaction::Sweep;
use crate::{Lease, Position, Version};

const LEASE: u8 = b'l';
const STATE: u8 = b's';
const VERSION: u8 = b'v';

/// The highest revision. Only a forged backup comes near it.
pub(crate) const REVISION_MAX: i64 = i64::MAX - 1;

/// What the keyspace stores once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The current revision is at least this.
    pub revision: i64,
    /// The revision of the last compaction, or -1.
    pub compacted: i64,
    pub(crate) sweep: Sweep,
    /// The quota of the last write that needed room.
    pub(crate) quota_bytes: u64,
    pub(crate) alarms: Alarms,
}

impl State {
    /// The state of an imported database, which may still have compacted versions.
    pub fn new(revision: i64, compacted: i64) -> Self {
        let (sweep, alarms) = Default::default();
        Self { revision, compacted, sweep, quota_bytes: DEFAULT_QUOTA_BYTES, alarms }
    }

    fn is_valid(&self) -> bool {
        (1..=REVISION_MAX).contains(&self.revision)
            && (-1..=self.revision).contains(&self.compacted)
            && self.sweep.is_within(self.compacted)
    }
}

impl Default for State {
    fn default() -> Self {
        Self::new(1, -1)
    }
}

/// A decoded row.
#[derive(Clone, Debug)]
pub enum Row {
    /// A lease with its id.
    Lease(i64, Lease),
    /// The state.
    State(State),
    /// A version of a key.
    Version(Version),
}

impl Row {
    /// The name and the value.
    pub fn encode(&self) -> SpaceRow {
        match self {
            Self::Lease(id, lease) => (lease_name(*id), codec::to_bytes(lease)),
            Self::State(state) => (Bytes::from_static(&[STATE]), codec::to_bytes(state)),
            Self::Version(version) => (version_name(version.position()), version.bytes()),
        }
    }

    pub(crate) fn change(&self) -> RowChange {
        let (name, value) = self.encode();
        (name, Some(value))
    }

    /// Decodes a row.
    ///
    /// # Errors
    ///
    /// [`DamagedRow`] if it is invalid, or of a kind that this type doesn't have.
    pub fn decode(name: &[u8], value: &[u8]) -> Result<Self, DamagedRow> {
        let row = match name {
            [LEASE, id @ ..] => decode_lease(id, value),
            [STATE] => codec::decode(value).ok().filter(State::is_valid).map(Self::State),
            [VERSION, position @ ..] => decode_version(position, value),
            _ => None,
        };
        row.ok_or_else(|| DamagedRow(format!("etcd's row {} is invalid", name.escape_ascii())))
    }
}

fn decode_lease(id: &[u8], value: &[u8]) -> Option<Row> {
    Some(Row::Lease(i64::from_be_bytes(id.try_into().ok()?), codec::decode(value).ok()?))
}

fn decode_version(position: &[u8], value: &[u8]) -> Option<Row> {
    let (revision, sub) = position.split_first_chunk()?;
    let (revision, sub) = (i64::from_be_bytes(*revision), u32::from_be_bytes(sub.try_into().ok()?));
    let version = Version::new(Position { revision, sub }, &KeyValue::decode(value).ok()?);
    let is_valid = (1..=REVISION_MAX).contains(&revision) && version.encoded() == value;
    is_valid.then_some(Row::Version(version))
}

pub(crate) fn lease_name(id: i64) -> Bytes {
    [&[LEASE][..], &id.to_be_bytes()].concat().into()
}

pub(crate) fn version_name(Position { revision, sub }: Position) -> Bytes {
    [&[VERSION][..], &revision.to_be_bytes(), &sub.to_be_bytes()].concat().into()
}
