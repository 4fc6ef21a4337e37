//! Follows a collection: first all records, then only the changes.
//!
//! The watcher asks for what has changed since the index of its last answer, so a change costs it the
//! same in a collection of any size. The store answers with all records if it can't tell: after a restore,
//! or when it has removed tombstones that the watcher has not seen. So do servers of an earlier version.
//! The watcher compares such a list with what it has, and its caller gets only the differences then too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::model::{Answer, Feature, Index, KvEntry, Query, ReadOptions, Unavailable};
use base::time;
use tokio::time::{Instant, sleep_until};

use super::collection::{Collection, Stored, unexpected};
use super::record::Record;

/// The shortest pause after an error. Up to as much again is added, so that not all hosts come at once.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A copy of a collection that [`Watcher::next`] brings up to date.
pub struct Watcher<T> {
    collection: Collection<T>,
    records: BTreeMap<String, Stored<T>>,
    unreadable: BTreeSet<String>,
    /// The index up to which `records` has all changes; 0 if the next read must list all records.
    since: Index,
    /// When the pause after an error ends.
    retry_at: Option<Instant>,
}

/// A record that is new, has a new version, or is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<T> {
    /// Its name.
    pub name: String,
    /// What the watcher had; `None` if the record is new.
    pub before: Option<T>,
    /// What the store has; `None` if the record is gone.
    pub after: Option<T>,
}

impl<T: Record + Clone> Collection<T> {
    /// Returns a watcher that has read nothing yet.
    pub fn watch(&self) -> Watcher<T> {
        Watcher {
            collection: self.clone(),
            records: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            since: Index(0),
            retry_at: None,
        }
    }
}

impl<T: Record + Clone> Watcher<T> {
    /// Waits for changes, and returns them. Changes of one transaction come together, and a record that
    /// has changed twice may come once. The first list returns also if it is empty, and so does the first
    /// one after an error. While the store can't be reached, this keeps trying.
    ///
    /// Cancel safe: no change is lost if the future is dropped.
    pub async fn next(&mut self) -> Vec<Change<T>> {
        loop {
            if let Some(at) = self.retry_at {
                sleep_until(at).await;
                self.retry_at = None;
            }
            let is_first = self.since == Index(0);
            match self.read().await {
                Ok(changes) if changes.is_empty() && !is_first => {}
                Ok(changes) => return changes,
                Err(error) => {
                    let kind = self.collection.prefix.trim_start_matches('\0');
                    tracing::debug!(kind, %error, "cannot follow records; trying again");
                    // The servers may come back with other data, as after a recovery.
                    self.since = Index(0);
                    let pause = RETRY_PAUSE + time::jitter(RETRY_PAUSE, 1, time::random());
                    self.retry_at = Some(time::now() + pause);
                }
            }
        }
    }

    /// All records, as of the last return of [`Self::next`].
    pub fn records(&self) -> &BTreeMap<String, Stored<T>> {
        &self.records
    }

    /// Whether the store has this record in a form that this version can't read. Such a record does not
    /// count as gone: [`Self::records`] has its last readable form, if there was one.
    pub fn is_unreadable(&self, name: &str) -> bool {
        self.unreadable.contains(name)
    }

    async fn read(&mut self) -> Result<Vec<Change<T>>, Unavailable> {
        let (client, prefix, since) =
            (&self.collection.client, self.collection.key(""), self.since);
        let query = if client.supports(Feature::KvChanges) {
            Query::KvChanges { prefix, since }
        } else {
            Query::KvTree(prefix)
        };
        let options = ReadOptions { after: Some(since), ..ReadOptions::default() };
        let read = client.read(query, options).await?;
        let changes = match &*read.answer {
            Answer::Kv(all) => self.apply(all, None),
            Answer::KvChanges { written, deleted } => self.apply(written, deleted.as_deref()),
            other => return Err(unexpected(other)),
        };
        self.since = read.index.max(Index(1));
        Ok(changes)
    }

    /// Without a list of `deleted` keys, `written` has all keys.
    fn apply(&mut self, written: &[Arc<KvEntry>], deleted: Option<&[Arc<str>]>) -> Vec<Change<T>> {
        let name = |key: &str| self.collection.name(key).to_owned();
        let mut gone: BTreeSet<String> = match deleted {
            Some(keys) => keys.iter().map(|key| name(key)).collect(),
            None => self.records.keys().chain(&self.unreadable).cloned().collect(),
        };
        let mut changes = Vec::new();
        for entry in written {
            let name = name(&entry.key);
            gone.remove(&name);
            self.unreadable.remove(&name);
            if self.records.get(&name).is_some_and(|known| known.entry == *entry) {
                continue;
            }
            let Some(stored) = Stored::<T>::decode_or_warn(entry) else {
                self.unreadable.insert(name);
                continue;
            };
            let after = Some(stored.value.clone());
            let before = self.records.insert(name.clone(), stored).map(|known| known.value);
            changes.push(Change { name, before, after });
        }
        for name in gone {
            self.unreadable.remove(&name);
            if let Some(known) = self.records.remove(&name) {
                changes.push(Change { name, before: Some(known.value), after: None });
            }
        }
        changes
    }
}
