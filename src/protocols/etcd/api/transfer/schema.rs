//! The buckets and keys of etcd's database. They are the same from 3.4 to 3.7, and numbers are big-endian.

use bytes::Bytes;
use etcd_v3::Position;

/// Its keys are encoded `AlarmMember`s.
pub(super) const ALARM: &str = "alarm";
pub(super) const AUTH: &str = "auth";
pub(super) const AUTH_ENABLED: &str = "authEnabled";
pub(super) const AUTH_REVISION: &str = "authRevision";
pub(super) const ROLES: &str = "authRoles";
pub(super) const USERS: &str = "authUsers";
pub(super) const CLUSTER: &str = "cluster";
/// Has a `KeyValue` for each position of the history.
pub(super) const KEY: &str = "key";
pub(super) const LEASE: &str = "lease";
/// Its values are JSON.
pub(super) const MEMBERS: &str = "members";
pub(super) const REMOVED_MEMBERS: &str = "members_removed";
pub(super) const META: &str = "meta";
pub(super) const CONSISTENT_INDEX: &str = "consistent_index";
pub(super) const FINISHED_COMPACTION: &str = "finishedCompactRev";
pub(super) const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
/// Exists since 3.6.
pub(super) const STORAGE_VERSION: &str = "storageVersion";

pub(super) fn encode_position(Position { revision, sub }: Position, is_tombstone: bool) -> Bytes {
    let mark: &[u8] = if is_tombstone { b"t" } else { b"" };
    [&revision.to_be_bytes()[..], b"_", &u64::from(sub).to_be_bytes(), mark].concat().into()
}

/// Also returns whether it is marked as a tombstone.
pub(super) fn decode_position(bytes: &[u8]) -> Option<(Position, bool)> {
    let (revision, rest) = bytes.split_first_chunk()?;
    let (sub, mark) = rest.strip_prefix(b"_")?.split_first_chunk()?;
    let (revision, sub) =
        (i64::from_be_bytes(*revision), u64::from_be_bytes(*sub).try_into().ok()?);
    let is_valid = matches!(mark, b"" | b"t") && (0..i64::MAX).contains(&revision);
    is_valid.then_some((Position { revision, sub }, mark == b"t"))
}
