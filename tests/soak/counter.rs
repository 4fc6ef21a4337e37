//! Decides whether the answers about one key prove a lost write or a missed event (pure).
//!
//! A write names the version that the write before it has made. If that one is lost, the next one is refused.
//! A write without an answer may take effect at any later time, but only until the version changes. So the key is
//! always in the last confirmed state, or one count further.

/// The state of a key. The default is a key that doesn't exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The number of writes, which is also the value.
    pub(super) count: u64,
    /// The index, revision or zxid of the last write.
    pub(super) version: u64,
}

/// What the only writer of a key has learned.
#[derive(Clone, Copy, Debug)]
pub(super) enum Observation {
    /// The write of the next count has made this version.
    Acknowledged(u64),
    /// That write has found another version than the confirmed one.
    Conflict,
    /// That write has failed in any other way.
    Unknown,
    /// A linearizable read has returned this state.
    Read(State),
}

/// A broken promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    LostWrite,
    UnexplainedWrite,
    MissedEvent,
    RepeatedEvent,
}

/// What a key has to contain.
#[derive(Debug, Default)]
pub(super) struct Counter {
    pub(super) confirmed: State,
    /// Whether a write of the next count has an unknown outcome.
    pub(super) is_in_doubt: bool,
}

impl Counter {
    pub(super) fn observe(&mut self, observation: Observation) -> Result<(), Violation> {
        let next = self.confirmed.count + 1;
        let state = match observation {
            Observation::Unknown => {
                self.is_in_doubt = true;
                return Ok(());
            }
            Observation::Conflict if self.is_in_doubt => return Ok(()),
            Observation::Read(state) if state == self.confirmed => return Ok(()),
            Observation::Acknowledged(version) => State { count: next, version },
            Observation::Read(state) if state.count == next && self.is_in_doubt => state,
            Observation::Read(state) if state.count >= next => {
                return Err(Violation::UnexplainedWrite);
            }
            Observation::Conflict | Observation::Read(_) => return Err(Violation::LostWrite),
        };
        if state.version <= self.confirmed.version {
            return Err(Violation::LostWrite);
        }
        *self = Self { confirmed: state, is_in_doubt: false };
        Ok(())
    }
}

/// What a protocol promises to a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Promise {
    /// It gets each change once, in order.
    EveryChange,
    /// It gets the latest state after a change, and may get that again.
    LatestState,
}

impl Promise {
    /// How many counts a watcher may be behind when its key is written. Without a history, the next write would
    /// hide a missed notification, so the writer waits for the watcher.
    pub(super) fn lag_max(self) -> u64 {
        match self {
            Self::EveryChange => 10,
            Self::LatestState => 0,
        }
    }

    /// Checks the count that a watcher receives after `seen`.
    pub(super) fn check(self, seen: u64, received: u64) -> Result<(), Violation> {
        match received.checked_sub(seen) {
            Some(1) => Ok(()),
            Some(0) if self == Self::LatestState => Ok(()),
            Some(0) | None => Err(Violation::RepeatedEvent),
            Some(_) => Err(Violation::MissedEvent),
        }
    }
}

#[test]
fn a_lost_write_is_told_from_an_unknown_outcome() {
    use Observation::{Acknowledged, Conflict, Unknown};
    let read = |count, version| Observation::Read(State { count, version });
    let lost = Err(Violation::LostWrite);
    let unexplained = Err(Violation::UnexplainedWrite);
    for (history, want) in [
        (vec![read(2, 20), Acknowledged(30), read(3, 30)], Ok(())),
        (vec![Unknown, read(3, 30)], Ok(())),
        (vec![Unknown, read(2, 20), Acknowledged(30)], Ok(())),
        (vec![Unknown, read(2, 20), Conflict, read(3, 30)], Ok(())),
        (vec![read(0, 0)], lost),
        (vec![read(1, 10)], lost),
        (vec![read(2, 21)], lost),
        (vec![Conflict], lost),
        (vec![Acknowledged(20)], lost),
        (vec![Unknown, Conflict, read(1, 10)], lost),
        (vec![Unknown, read(3, 30), read(2, 20)], lost),
        (vec![Unknown, Acknowledged(30), Conflict], lost),
        (vec![read(3, 30)], unexplained),
        (vec![Unknown, Unknown, read(4, 40)], unexplained),
    ] {
        let mut counter = Counter::default();
        let mut all = [Acknowledged(10), Acknowledged(20)].iter().chain(&history);
        assert_eq!(all.try_for_each(|step| counter.observe(*step)), want, "{history:?}");
    }
}

#[test]
fn a_watcher_may_neither_skip_a_count_nor_go_back() {
    for promise in [Promise::EveryChange, Promise::LatestState] {
        assert_eq!(promise.check(5, 6), Ok(()));
        assert_eq!(promise.check(5, 7), Err(Violation::MissedEvent));
        assert_eq!(promise.check(5, 4), Err(Violation::RepeatedEvent));
        assert_eq!(promise.check(5, 5).is_ok(), promise == Promise::LatestState);
    }
}
