//! Opens the scheduler's records in the store.

use client::{Client, Collection, Record};
use fleet_types::keys;

/// The scheduler's records whose keys begin with `prefix`.
pub(crate) fn records<T: Record>(client: &Client, prefix: &str) -> Collection<T> {
    Collection::new(client, &keys::full(prefix))
}

/// The records of one kind that belong to one host or project.
pub(crate) fn records_of<T: Record>(client: &Client, kind: &str, owner: &str) -> Collection<T> {
    records(client, &format!("{kind}{owner}/"))
}
