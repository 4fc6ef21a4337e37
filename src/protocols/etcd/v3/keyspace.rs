//! The state, and the ways to read it.

use std::hash::Hasher;

use base::space::RowChange;
use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;

use crate::auth::Auth;
use crate::feed::Feed;
use crate::history::History;
use crate::leases::Leases;
use crate::{KeyRange, Position, Row, State, Version, Versions};

/// Everything that etcd's v3 API stores.
#[derive(Default)]
pub struct Keyspace {
    pub(crate) history: History,
    pub(crate) feed: Feed,
    pub(crate) leases: Leases,
    pub(crate) auth: Auth,
    pub(crate) state: State,
    /// The revision of the last version that was added.
    pub(crate) last_written: i64,
}

impl Keyspace {
    /// Feeds a hasher with what changes when a user, a role, or a key without a lease does.
    pub fn hash_lasting_keys(&self, hasher: &mut impl Hasher) {
        hasher.write_u64(self.auth.revision());
        let now = self.next_position();
        let live = self.history.range(KeyRange::new(&[], &[0])).filter_map(|key| key.before(now));
        for version in live.filter(|version| version.fields().lease == 0) {
            hasher.write_i64(version.revision());
        }
    }

    /// The current revision. It starts at 1.
    pub fn revision(&self) -> i64 {
        self.state.revision.max(self.last_written)
    }

    /// The lowest revision that clients can read or watch, or -1 if there was no compaction.
    pub fn compacted(&self) -> i64 {
        self.state.compacted
    }

    /// The users and roles.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// The number of keys that exist now.
    pub fn key_count(&self) -> u64 {
        self.history.live_keys()
    }

    /// The current value of `key`.
    pub fn get(&self, key: &[u8]) -> Option<&Version> {
        self.history.before(key, self.next_position())
    }

    /// The events at `start` and after it. They are complete from the revision [`Self::compacted`] on.
    pub fn versions_from(&self, start: Position) -> impl Iterator<Item = &Version> {
        self.history.versions().iter_from(start)
    }

    /// The `prev_kv` of an event: the key's value one revision earlier, unless that revision is compacted.
    pub fn previous(&self, version: &Version) -> Option<&Version> {
        let revision = version.revision();
        if revision <= self.compacted() || version.fields().create_revision == revision {
            return None;
        }
        self.history.before(version.key(), Position::first_of(revision))
    }

    /// A cheap copy of all versions, for long work without the lock.
    pub fn versions(&self) -> Versions {
        self.history.versions().clone()
    }

    /// The position of the next write's first change.
    pub(crate) fn next_position(&self) -> Position {
        Position::after(self.revision())
    }

    /// Stores `pair` at `position`, and advances that.
    pub(crate) fn append(
        &mut self,
        position: &mut Position,
        pair: &KeyValue,
        changes: &mut Vec<RowChange>,
    ) {
        let version = Version::new(*position, pair);
        changes.push(Row::Version(version.clone()).change());
        self.history.push(version);
        self.last_written = position.revision;
        *position = position.next();
    }

    /// Stores a tombstone for each of `versions`.
    pub(crate) fn delete(
        &mut self,
        position: &mut Position,
        versions: &[Version],
        changes: &mut Vec<RowChange>,
    ) {
        for version in versions {
            let key = Bytes::copy_from_slice(version.key());
            self.append(position, &KeyValue { key, ..KeyValue::default() }, changes);
        }
    }

    /// Writes the state's row. The default state has none.
    pub(crate) fn save_state(&mut self, changes: &mut Vec<RowChange>) {
        self.state.revision = self.revision();
        let (name, value) = Row::State(self.state.clone()).encode();
        changes.push((name, (self.state != State::default()).then_some(value)));
    }
}
