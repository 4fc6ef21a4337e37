//! A copy of a collection whose blocking read stays open while its owner does other work.

use std::collections::BTreeMap;

use client::{Collection, Record, Stored};
use futures::StreamExt as _;
use futures::stream::{BoxStream, unfold};

/// The records that have changed, by name; `None` for one that is gone.
type Update<T> = Vec<(String, Option<Stored<T>>)>;

pub(super) struct Followed<T> {
    updates: BoxStream<'static, Update<T>>,
    records: BTreeMap<String, Stored<T>>,
}

impl<T: Record + Clone + Send + Sync + 'static> Followed<T> {
    pub(super) fn new(collection: &Collection<T>) -> Self {
        let updates = unfold(collection.watch(), |mut watcher| async move {
            let mut update = Update::new();
            for change in watcher.next().await {
                let stored = watcher.records().get(&change.name).cloned();
                update.push((change.name, stored));
            }
            Some((update, watcher))
        });
        Self { updates: updates.boxed(), records: BTreeMap::new() }
    }

    /// Waits for the first list, or for a change. Dropping the future doesn't end the request to the server.
    pub(super) async fn next(&mut self) {
        for (name, stored) in self.updates.next().await.unwrap_or_default() {
            match stored {
                Some(stored) => self.records.insert(name, stored),
                None => self.records.remove(&name),
            };
        }
    }

    pub(super) fn records(&self) -> &BTreeMap<String, Stored<T>> {
        &self.records
    }
}
