//! The timers of foca. foca sets timers but doesn't run them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use foca::Timer;
use tokio::time::Instant;

use super::identity::Identity;

/// The timers of foca. Timers for the same moment run in the order in which they were set.
#[derive(Default)]
pub(super) struct Timers {
    heap: BinaryHeap<Reverse<Entry>>,
    next: u64,
    /// The timers that rest until there is work for them, each with the time at which it was due.
    paused: Vec<(Instant, Timer<Identity>)>,
}

struct Entry {
    due: Instant,
    number: u64,
    timer: Timer<Identity>,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.due, self.number).cmp(&(other.due, other.number))
    }
}

impl Timers {
    /// Sets a timer.
    pub(super) fn push(&mut self, due: Instant, timer: Timer<Identity>) {
        self.heap.push(Reverse(Entry { due, number: self.next, timer }));
        self.next += 1;
    }

    /// When the next timer is due.
    pub(super) fn due(&self) -> Option<Instant> {
        self.heap.peek().map(|Reverse(entry)| entry.due)
    }

    /// Takes the next timer, if it is due.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Timer<Identity>> {
        if self.due()? > now {
            return None;
        }
        self.heap.pop().map(|Reverse(entry)| entry.timer)
    }

    /// Keeps a periodic timer that is due, until [`Self::resume`].
    pub(super) fn pause(&mut self, now: Instant, timer: Timer<Identity>) {
        self.paused.push((now, timer));
    }

    /// Sets each paused timer to the time that it would have if it had gone on with this `period`.
    pub(super) fn resume(&mut self, now: Instant, period: Duration) {
        for (since, timer) in std::mem::take(&mut self.paused) {
            let passed = now.duration_since(since).as_nanos() % period.as_nanos();
            self.push(now + period - Duration::from_nanos_u128(passed), timer);
        }
    }

    /// Ends the wait for the answer to a probe, which has come. foca needs that timer before the next probe, but
    /// it isn't worth a wake-up of its own.
    pub(super) fn end_probe_timeout(&mut self, now: Instant) {
        self.reschedule(|timer, due| match timer {
            Timer::SendIndirectProbe { .. } => due.min(now),
            _ => due,
        });
    }

    /// Postpones the end of every suspicion. This is needed after the process of this member was
    /// suspended, because it could not receive refutations in that time.
    pub(super) fn postpone_suspicions(&mut self, by: Duration) {
        self.reschedule(|timer, due| {
            if matches!(timer, Timer::ChangeSuspectToDown { .. }) { due + by } else { due }
        });
    }

    /// Ends the suspicions of one identity at `end` at the latest.
    pub(super) fn shorten_suspicion(&mut self, suspect: Identity, end: Instant) {
        self.reschedule(|timer, due| match timer {
            Timer::ChangeSuspectToDown { member_id, .. } if *member_id == suspect => due.min(end),
            _ => due,
        });
    }

    /// Starts the next probe now, because the last one has ended early.
    pub(super) fn end_probe(&mut self, now: Instant) {
        self.reschedule(|timer, due| match timer {
            Timer::ProbeRandomMember(_) => due.min(now),
            _ => due,
        });
    }

    /// Removes the timer of the next probe, because foca starts probing again and sets a new timer.
    /// foca would ignore the old timer, but [`super::suspicion`] would treat the current probe as
    /// timed out when the old timer is due.
    pub(super) fn remove_probe(&mut self) {
        self.heap.retain(|Reverse(entry)| !matches!(entry.timer, Timer::ProbeRandomMember(_)));
    }

    /// Changes the time of each timer to the result of `new`.
    fn reschedule(&mut self, new: impl Fn(&Timer<Identity>, Instant) -> Instant) {
        let entries = std::mem::take(&mut self.heap).into_iter();
        let changed = entries.map(|Reverse(mut entry)| {
            entry.due = new(&entry.timer, entry.due);
            Reverse(entry)
        });
        self.heap = changed.collect();
    }
}

#[cfg(test)]
mod tests {
    use base::time;
    use uuid::Uuid;

    use super::*;

    fn suspicion(number: u128) -> (Identity, Timer<Identity>) {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], 8301));
        let member_id = Identity { generation: 1, address, id: Uuid::from_u128(number) };
        (member_id, Timer::ChangeSuspectToDown { member_id, incarnation: 0, token: 0 })
    }

    #[test]
    fn only_suspicions_are_postponed_and_shortened() {
        let now = time::now();
        let second = Duration::from_secs(1);
        let mut timers = Timers::default();
        let ((one, first), (_, second_one)) = (suspicion(1), suspicion(2));
        timers.push(now + second, first.clone());
        timers.push(now + second, second_one.clone());
        timers.push(now + second, Timer::PeriodicGossip(0));
        timers.postpone_suspicions(second * 4);
        assert_eq!(timers.pop(now + second), Some(Timer::PeriodicGossip(0)));
        assert_eq!(timers.pop(now + second), None);
        timers.push(now, Timer::ProbeRandomMember(0));
        timers.remove_probe();
        timers.shorten_suspicion(one, now + second * 2);
        assert_eq!(timers.pop(now + second * 2), Some(first));
        assert_eq!(timers.due(), Some(now + second * 5));
        assert_eq!(timers.pop(now + second * 5), Some(second_one));
    }
}
