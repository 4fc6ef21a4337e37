//! Wing & Gong's linearizability search on one register, with Lowe's cache.

use std::collections::HashSet;

/// The effect of an operation on the register.
#[derive(Clone, Copy, Debug)]
pub(super) enum Transition {
    /// The register must have this value.
    Read(Option<u64>),
    /// The register is set to this value.
    Write(Option<u64>),
    /// The register must have the first value and is set to the second.
    Cas(Option<u64>, Option<u64>),
    /// The register must not have this value.
    NotEqual(Option<u64>),
    /// The register is set to the second value if it has the first. The outcome is unknown.
    MaybeCas(Option<u64>, Option<u64>),
}

impl Transition {
    /// Returns the next state, or `Err` if the transition is impossible in `state`.
    fn apply(self, state: Option<u64>) -> Result<Option<u64>, ()> {
        let (possible, after) = match self {
            Self::Read(value) => (value == state, state),
            Self::Write(value) => (true, value),
            Self::Cas(from, to) => (from == state, to),
            Self::NotEqual(value) => (value != state, state),
            Self::MaybeCas(from, to) => (true, if from == state { to } else { state }),
        };
        if possible { Ok(after) } else { Err(()) }
    }
}

/// One operation on the register.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) invoked: u64,
    /// The completion time. `None` means that the call never completed and may be omitted.
    pub(super) completed: Option<u64>,
    pub(super) transition: Transition,
}

/// The result of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists. The value is the call that blocked the longest partial order.
    NotLinearizable(usize),
    /// The search used up its budget.
    BudgetExceeded,
}

/// The bit set of linearized calls and the register's state. The set is compressed to the index of
/// its first word that isn't full, and the words from there on.
type Configuration = (usize, Box<[u64]>, Option<u64>);

/// The events as a circular doubly linked list. Event `2 * call` is the invocation, `2 * call + 1`
/// is the completion, and the last one is the sentinel.
struct EventList {
    next: Vec<usize>,
    previous: Vec<usize>,
    sentinel: usize,
}

impl EventList {
    fn new(calls: &[Call]) -> Self {
        let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(calls.len() * 2);
        for (call_index, call) in calls.iter().enumerate() {
            events.push((call.invoked, false, 2 * call_index));
            events.push((call.completed.unwrap_or(u64::MAX), true, 2 * call_index + 1));
        }
        events.sort_unstable();
        let sentinel = 2 * calls.len();
        let mut list = Self {
            next: vec![sentinel; sentinel + 1],
            previous: vec![sentinel; sentinel + 1],
            sentinel,
        };
        let mut last = sentinel;
        for (.., event) in events {
            list.next[last] = event;
            list.previous[event] = last;
            last = event;
        }
        list.next[last] = sentinel;
        list.previous[sentinel] = last;
        list
    }

    fn unlink(&mut self, event: usize) {
        let (previous, next) = (self.previous[event], self.next[event]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn relink(&mut self, event: usize) {
        let (previous, next) = (self.previous[event], self.next[event]);
        self.next[previous] = event;
        self.previous[next] = event;
    }
}

/// Searches for a valid order in at most `budget` steps.
pub(super) fn search(calls: &[Call], budget: u64) -> SearchResult {
    let mut list = EventList::new(calls);
    let mut linearized = vec![0_u64; calls.len().div_ceil(64)];
    let mut visited: HashSet<Configuration> = HashSet::new();
    let mut stack: Vec<(usize, Option<u64>)> = Vec::new();
    let mut remaining = calls.iter().filter(|call| call.completed.is_some()).count();
    let (mut state, mut max_depth, mut stuck) = (None, 0, 0);
    let mut event = list.next[list.sentinel];
    let mut steps = 0;
    while remaining > 0 {
        steps += 1;
        if steps > budget {
            return SearchResult::BudgetExceeded;
        }
        let call_index = event / 2;
        if event.is_multiple_of(2) && event != list.sentinel {
            if let Ok(new) = calls[call_index].transition.apply(state) {
                linearized[call_index / 64] |= 1 << (call_index % 64);
                if visited.insert(compact(&linearized, new)) {
                    stack.push((call_index, state));
                    state = new;
                    remaining -= usize::from(calls[call_index].completed.is_some());
                    list.unlink(event);
                    list.unlink(event + 1);
                    event = list.next[list.sentinel];
                    continue;
                }
                linearized[call_index / 64] &= !(1 << (call_index % 64));
            }
            event = list.next[event];
            continue;
        }
        if stack.len() >= max_depth && event != list.sentinel {
            (max_depth, stuck) = (stack.len(), call_index);
        }
        let Some((last, old)) = stack.pop() else { return SearchResult::NotLinearizable(stuck) };
        state = old;
        linearized[last / 64] &= !(1 << (last % 64));
        remaining += usize::from(calls[last].completed.is_some());
        list.relink(2 * last + 1);
        list.relink(2 * last);
        event = list.next[2 * last];
    }
    SearchResult::Linearizable
}

fn compact(linearized: &[u64], state: Option<u64>) -> Configuration {
    let full = linearized.iter().take_while(|word| **word == u64::MAX).count();
    let used =
        linearized.iter().rposition(|word| *word != 0).map_or(full, |last| last + 1).max(full);
    (full, linearized[full..used].into(), state)
}
