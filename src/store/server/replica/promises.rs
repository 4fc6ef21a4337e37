//! Renewals that the leader has confirmed from memory, so that they don't wait for the log.
//!
//! A host whose lease isn't renewed stops its singletons, and ZooKeeper's clients drop their connections.
//! Neither a slow disk nor a queue of writes may cause that. So after a majority has confirmed that it still
//! leads, the leader promises not to end the session for as long as the renewal would have made it last.
//! The renewals of all leases then share one entry of the log each second (`renewals`).
//!
//! The next leader doesn't know these promises, so it assumes that all were made just before its election:
//! it ends no lease until it has led for the whole life of that lease (`leader`), and it prolongs all
//! sessions of ZooKeeper (`space`). Other sessions get no promise, because they may last for a day, and
//! would then never end in a cluster with frequent elections. They rely on cluster time, which stands still
//! while the log does (`clock`).

use std::collections::BTreeMap;
use std::time::Duration;

use base::limits::{SESSION_TTL_FACTOR, SESSION_TTL_MIN};
use base::model::{ClusterTime, Session, SessionId};
use parking_lot::Mutex;

/// What a promise is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Holder {
    Session(SessionId),
    ZooKeeper(i64),
}

/// For each holder, the time before which the leader doesn't end it.
#[derive(Default)]
pub(super) struct Promises(Mutex<BTreeMap<Holder, ClusterTime>>);

impl Promises {
    /// Promises that `holder` lasts for `life` from now. Returns false if its time is over, because its
    /// expiry may be in the log already. `deadline` is the one in the store.
    pub(super) fn give(
        &self,
        holder: Holder,
        deadline: ClusterTime,
        life: Duration,
        now: impl FnOnce() -> ClusterTime,
    ) -> bool {
        let mut promises = self.0.lock();
        // Under the lock, this time is not earlier than that of any expiry which has missed this promise.
        let now = now();
        let is_alive = now < deadline || promises.get(&holder).is_some_and(|until| now < *until);
        if is_alive {
            promises.insert(holder, now.after(life));
        }
        is_alive
    }

    /// Whether `holder` must not be ended at `now`.
    pub(super) fn protect(&self, holder: Holder, now: ClusterTime) -> bool {
        self.0.lock().get(&holder).is_some_and(|until| now < *until)
    }

    /// Removes the promises that are kept at `now`.
    pub(super) fn forget_before(&self, now: ClusterTime) {
        self.0.lock().retain(|_, until| now < *until);
    }

    /// Removes all promises, because another server leads.
    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

/// How long a lease lasts after a renewal. `None` for other sessions, whose TTL is longer.
pub(super) fn lease_life(session: &Session) -> Option<Duration> {
    let ttl = Duration::from_millis(session.spec.ttl_ms?);
    (ttl < SESSION_TTL_MIN).then(|| ttl * SESSION_TTL_FACTOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promises_follow_each_other_until_one_is_too_late() {
        let promises = Promises::default();
        let holder = Holder::ZooKeeper(7);
        let give = |now| {
            promises.give(holder, ClusterTime(5_000), Duration::from_secs(6), || ClusterTime(now))
        };
        assert!(!give(5_000), "the deadline has passed");
        assert!(give(4_000) && give(9_000));
        assert!(promises.protect(holder, ClusterTime(14_999)));
        assert!(!promises.protect(Holder::ZooKeeper(8), ClusterTime(14_999)));
        assert!(!promises.protect(holder, ClusterTime(15_000)));
        assert!(!give(15_000), "the last promise is over");
    }
}
