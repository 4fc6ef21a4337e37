//! What all clients together have seen. An answer must agree with what was known when its request was sent.

use std::collections::{BTreeMap, BTreeSet};

/// The two nodes that every write sets, in this order.
pub(super) const PAIR: [&str; 2] = ["/pair/a", "/pair/b"];
/// The parent of the ephemeral nodes. Each is named after its session.
pub(super) const MEMBERS: &str = "/members";
/// The timeout of all sessions in milliseconds, which is the shortest that a server grants.
pub(super) const TIMEOUT_MS: u16 = 4_000;

/// The knowledge of one moment.
#[derive(Clone, Default)]
pub(super) struct Known {
    /// The highest version of the pair.
    pub version: i32,
    /// The sessions whose ephemeral nodes were created.
    pub joined: BTreeSet<i64>,
    pub ended: BTreeSet<i64>,
}

#[derive(Default)]
pub(crate) struct Oracle {
    pub(super) known: Known,
    /// For each session that its client hasn't closed, the time before which it must not end.
    pub(super) safe_until: BTreeMap<i64, u64>,
    /// The versions that writes have returned.
    written: BTreeSet<i32>,
    pub(crate) violations: Vec<String>,
    pub(crate) history: Vec<String>,
    pub(crate) exercised: BTreeMap<String, u64>,
}

impl Oracle {
    pub(super) fn note(
        &mut self,
        now: u64,
        session: i64,
        kind: &str,
        detail: impl std::fmt::Debug,
    ) {
        self.history.push(format!("{now} {session:#x} {kind} {detail:?}"));
        *self.exercised.entry(format!("zookeeper_{kind}")).or_default() += 1;
    }

    /// Reports a violation together with the last line of the history.
    pub(super) fn require(&mut self, holds: bool, violation: &str) {
        if !holds {
            let last = self.history.last().map_or("", String::as_str);
            self.violations.push(format!("zookeeper: {violation}: {last}"));
        }
    }

    pub(super) fn read(&mut self, before: &mut Known, version: i32) {
        self.require(version >= before.version, "an answer is stale");
        // The later requests of the same pipeline must see this too.
        before.version = version;
        self.known.version = self.known.version.max(version);
    }

    pub(super) fn wrote(&mut self, before: &mut Known, version: i32) {
        let is_new = self.written.insert(version) && version > before.version;
        self.require(is_new, "a write is lost or out of order");
        self.read(before, version);
    }

    pub(super) fn ended(&mut self, now: u64, session: i64) {
        if self.known.ended.insert(session) {
            self.note(now, session, "sessions_ended", ());
            let is_due = self.safe_until.get(&session).is_none_or(|until| now >= *until);
            self.require(is_due, "a session or its ephemeral node has ended early");
        }
    }

    pub(super) fn listed(&mut self, now: u64, before: &Known, names: &[String]) {
        let members: BTreeSet<i64> = names.iter().filter_map(|name| name.parse().ok()).collect();
        self.require(
            members.is_disjoint(&before.ended),
            "an ephemeral node has outlived its session",
        );
        for session in before.joined.difference(&members) {
            self.ended(now, *session);
        }
        self.known.joined.extend(members);
    }
}
