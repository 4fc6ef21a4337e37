//! Session renewals that the leader has accepted but not replicated yet.
//!
//! A renewal is not a separate log entry. The leader keeps it here for a tenth of the TTL, or for
//! one second if that is longer, and then adds it to the next command. If the leader dies before
//! that, the renewal is lost. The session survives the loss, because it lives for two TTLs, as in
//! Consul.

use std::collections::BTreeMap;
use std::time::Duration;

use base::limits;
use base::model::{ClusterTime, Renewal, Session, SessionId};
use parking_lot::Mutex;

/// The pending renewals. Empty on a server that does not lead.
#[derive(Default)]
pub(super) struct Renewals {
    table: Mutex<Table>,
}

/// The pending renewals, with the time at which the first of them is due.
#[derive(Default)]
struct Table {
    /// The renewals that are not replicated yet.
    pending: BTreeMap<SessionId, Pending>,
    /// The earliest `due` in `pending`, so that a write does not have to search for it.
    earliest: Option<ClusterTime>,
}

/// The pending renewal of one session.
#[derive(Clone, Copy)]
struct Pending {
    /// When the session was last renewed.
    taken: ClusterTime,
    /// When the renewal must be replicated.
    due: ClusterTime,
}

impl Renewals {
    /// Adds a renewal of `session` at `now`. Does nothing if the session has no TTL.
    pub(super) fn add(&self, session: &Session, now: ClusterTime) {
        let Some(ttl) = session.spec.ttl_ms else { return };
        let patience = Duration::from_millis(ttl / 10).max(Duration::from_secs(1));
        let mut table = self.table.lock();
        let due = now.after(patience);
        let entry = table.pending.entry(session.spec.id).or_insert(Pending { taken: now, due });
        entry.taken = now; // the first pending renewal decides when it is due
        let due = entry.due;
        table.earliest = Some(table.earliest.map_or(due, |earliest| earliest.min(due)));
    }

    /// Whether a renewal of this session is not replicated yet.
    pub(super) fn is_pending(&self, id: SessionId) -> bool {
        self.table.lock().pending.contains_key(&id)
    }

    /// Whether a renewal must be replicated at `now`.
    pub(super) fn due(&self, now: ClusterTime) -> bool {
        self.table.lock().earliest.is_some_and(|earliest| earliest <= now)
    }

    /// Removes and returns the renewals for the next command. Returns nothing until one renewal is
    /// due. Then this also returns renewals that are not due yet, up to
    /// [`limits::RENEWALS_A_COMMAND_MAX`].
    pub(super) fn drain(&self, now: ClusterTime) -> Vec<Renewal> {
        let mut table = self.table.lock();
        if table.earliest.is_none_or(|earliest| earliest > now) {
            return Vec::new();
        }
        let mut drained = Vec::new();
        while drained.len() < limits::RENEWALS_A_COMMAND_MAX {
            let Some((id, pending)) = table.pending.pop_first() else { break };
            drained.push(Renewal { id, at: pending.taken });
        }
        table.earliest = table.pending.values().map(|pending| pending.due).min();
        drained
    }

    /// Makes renewals pending again if the command that contains them has failed.
    pub(super) fn put_back(&self, renewals: &[Renewal]) {
        let mut table = self.table.lock();
        for renewal in renewals {
            let pending = Pending { taken: renewal.at, due: renewal.at };
            table.pending.entry(renewal.id).or_insert(pending);
            table.earliest =
                Some(table.earliest.map_or(renewal.at, |earliest| earliest.min(renewal.at)));
        }
    }

    /// Removes all renewals, because another server leads.
    pub(super) fn clear(&self) {
        *self.table.lock() = Table::default();
    }
}

/// Whether a session has less than one TTL left at `now` if only its replicated renewals count. A
/// new renewal of such a session must be replicated or promised before the leader replies.
///
/// The same applies to each renewal of a lease, which is a session with a TTL that clients can't
/// have because it is too short. So a lease always ends two TTLs after its last renewal.
pub(super) fn is_late(session: &Session, now: ClusterTime) -> bool {
    let Some((ttl, deadline)) = session.spec.ttl_ms.zip(session.deadline) else { return false };
    let ttl = Duration::from_millis(ttl);
    ttl < limits::SESSION_TTL_MIN || deadline < now.after(ttl)
}

#[cfg(test)]
mod tests {
    use base::model::{Index, SessionSpec};
    use uuid::Uuid;

    use super::*;

    fn session(number: u128, ttl_ms: u64) -> Session {
        let spec = SessionSpec {
            ttl_ms: Some(ttl_ms),
            ..SessionSpec::new(SessionId(Uuid::from_u128(number)), "n".to_owned())
        };
        Session { spec, sequence: 0, deadline: None, create: Index(1), modify: Index(1) }
    }

    #[test]
    fn a_renewal_waits_for_a_tenth_of_its_ttl_and_keeps_its_last_time() {
        let renewals = Renewals::default();
        let one = session(1, 30_000);
        renewals.add(&one, ClusterTime(1_000));
        renewals.add(&one, ClusterTime(3_500));
        assert!(renewals.drain(ClusterTime(3_999)).is_empty());
        let drained = renewals.drain(ClusterTime(4_000));
        assert_eq!(drained, [Renewal { id: one.spec.id, at: ClusterTime(3_500) }]);
        assert!(!renewals.is_pending(one.spec.id) && !renewals.due(ClusterTime(99_999)));
    }

    #[test]
    fn put_back_keeps_a_newer_renewal() {
        let renewals = Renewals::default();
        let one = session(1, 10_000);
        renewals.add(&one, ClusterTime(0));
        let drained = renewals.drain(ClusterTime(1_000));
        renewals.add(&one, ClusterTime(1_500));
        renewals.put_back(&drained);
        let again = renewals.drain(ClusterTime(5_000));
        assert_eq!(again, [Renewal { id: one.spec.id, at: ClusterTime(1_500) }]);
    }

    /// A renewal that was answered and then lost with its leader must leave the session one TTL.
    #[test]
    fn a_renewal_after_its_ttl_is_late() {
        let mut one = session(1, 10_000);
        one.deadline = Some(ClusterTime(21_000)); // renewed at 1,000
        assert!(!is_late(&one, ClusterTime(11_000)));
        assert!(is_late(&one, ClusterTime(11_001)));
        let lease = session(3, 5_000);
        let lease = Session { deadline: Some(ClusterTime(11_000)), ..lease };
        assert!(is_late(&lease, ClusterTime(1_001)), "a lease has no time to spare");
        one.spec.ttl_ms = None;
        one.deadline = None;
        assert!(!is_late(&one, ClusterTime(99_999)));
    }
}
