//! Opens the scheduler's records in the store.

use client::{Client, Collection, Record};
use fleet_types::keys;

/// The scheduler's records whose keys begin with `prefix`.
pub(crate) fn records<T: Record>(client: &Client, prefix: &str) -> Collection<T> {
    Collection::new(client, &keys::full(prefix))
}
