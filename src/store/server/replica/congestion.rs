//! Keeps a busy cluster from ending the leases of living hosts.
//!
//! A lease that ends moves containers and routes, which adds to the load that has delayed its renewal. So the leader
//! spares a session in two cases. Either its renewal has arrived, and only waits for the leader's own work. Or it is
//! a lease, and several hosts have just renewed theirs late: its renewal is then probably stuck in the same queues, on a
//! server or in the network.
//!
//! A later end is always safe. A host counts its patience from its last renewal, and the others count theirs from the
//! end of its lease.
//!
//! A host renews its lease of 6 s every 1.8 s, and a renewal goes before the other requests of agents. While leases are extended, the
//! leader logs `hosts renew their leases late`.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::{ClusterTime, SessionId};
use parking_lot::Mutex;

/// So many late hosts show congestion. Fewer may have problems of their own.
const LATE_HOSTS_MIN: usize = 3;
/// How long a late renewal counts.
const LATE_WINDOW: Duration = Duration::from_secs(3);
/// How much longer a lease lasts at most, so that a dead host is also noticed in a cluster that is always busy.
const EXTENSION_MAX: Duration = Duration::from_secs(30);

/// What the leader knows about delayed renewals.
#[derive(Default)]
pub(super) struct Congestion(Mutex<State>);

#[derive(Default)]
struct State {
    /// For each session, the number of its renewals that have no answer yet.
    under_way: BTreeMap<SessionId, usize>,
    /// The hosts that have renewed one of their leases late, each with the time of that renewal.
    late: BTreeMap<String, ClusterTime>,
    /// Whether the log has a warning about the present congestion.
    is_reported: bool,
}

/// A renewal that has arrived. Its session doesn't expire until this is dropped.
pub(super) struct Arrival<'a> {
    congestion: &'a Congestion,
    id: SessionId,
}

impl Congestion {
    /// Records that a renewal has arrived.
    pub(super) fn arrive(&self, id: SessionId) -> Arrival<'_> {
        *self.0.lock().under_way.entry(id).or_default() += 1;
        Arrival { congestion: self, id }
    }

    /// Whether a renewal of this session has arrived, and has no answer yet.
    pub(super) fn is_under_way(&self, id: SessionId) -> bool {
        self.0.lock().under_way.contains_key(&id)
    }

    /// Records that a host has renewed a lease in the second half of its life.
    pub(super) fn note_late(&self, host: &str, now: ClusterTime) {
        self.0.lock().late.insert(host.to_owned(), now);
    }

    /// Forgets the late renewals that no longer count at `now`.
    pub(super) fn forget_before(&self, now: ClusterTime) {
        let mut state = self.0.lock();
        state.late.retain(|_, at| now < at.after(LATE_WINDOW));
        state.is_reported &= !state.late.is_empty();
    }

    /// Whether a lease whose time was over at `deadline` goes on for now.
    pub(super) fn extends(&self, deadline: ClusterTime, now: ClusterTime) -> bool {
        let mut state = self.0.lock();
        let late = state.late.len();
        let is_extended = late >= LATE_HOSTS_MIN && now < deadline.after(EXTENSION_MAX);
        if is_extended && !std::mem::replace(&mut state.is_reported, true) {
            tracing::warn!(
                late,
                "hosts renew their leases late, so silent hosts get up to {EXTENSION_MAX:?} more; the servers or the network are overloaded"
            );
        }
        is_extended
    }

    /// Forgets the late renewals, because another server leads.
    pub(super) fn clear(&self) {
        self.0.lock().late.clear();
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        let under_way = &mut self.congestion.0.lock().under_way;
        match under_way.get_mut(&self.id) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(under_way.remove(&self.id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_spared_until_its_last_renewal_has_an_answer() {
        let congestion = Congestion::default();
        let id = SessionId::new_lease();
        let first = congestion.arrive(id);
        let second = congestion.arrive(id);
        drop(first);
        assert!(congestion.is_under_way(id));
        drop(second);
        assert!(!congestion.is_under_way(id));
    }

    #[test]
    fn several_late_hosts_extend_all_leases_for_a_limited_time() {
        let congestion = Congestion::default();
        let deadline = ClusterTime(10_000);
        for _ in 0..LATE_HOSTS_MIN {
            congestion.note_late("h1", ClusterTime(39_000));
        }
        assert!(!congestion.extends(deadline, ClusterTime(39_000)), "one host is late");

        congestion.note_late("h2", ClusterTime(39_500));
        congestion.note_late("h3", ClusterTime(39_500));
        assert!(congestion.extends(deadline, ClusterTime(39_999)));
        assert!(!congestion.extends(deadline, ClusterTime(40_000)), "its extension is over");

        congestion.forget_before(ClusterTime(42_000));
        assert!(!congestion.extends(ClusterTime(41_000), ClusterTime(42_000)), "two are left");
    }
}
