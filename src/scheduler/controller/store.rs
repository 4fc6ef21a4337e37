//! Opens the scheduler's records in the store, and decodes them into a [`State`].

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, Collection, Raw, Record, Stored, Watcher};
use fleet_types::{Concerns, State, keys};

/// The scheduler's records whose keys begin with `prefix`.
pub(crate) fn records<T: Record>(client: &Client, prefix: &str) -> Collection<T> {
    Collection::new(client, &keys::full(prefix))
}

/// Decodes the records of one read. `servers` is the only other part of the state that all readers need.
pub(crate) fn decode(records: &BTreeMap<String, Stored<Raw>>, servers: BTreeSet<String>) -> State {
    let mut state = State { servers, now: base::time::wall_seconds(), ..State::default() };
    for (key, stored) in records {
        apply(&mut state, key, Some(stored));
    }
    state
}

/// Takes in a key that a watcher has reported as changed.
pub(crate) fn follow(state: &mut State, watcher: &Watcher<Raw>, key: &str) -> Concerns {
    apply(state, key, watcher.records().get(key))
}

fn apply(state: &mut State, key: &str, stored: Option<&Stored<Raw>>) -> Concerns {
    state.apply(key, stored.map(|stored| (&stored.value, stored.version().0)))
}
