//! Follows a collection: first all records, then only the changes.
//!
//! The watcher asks for what has changed since the index of its last answer, so a change costs it the
//! same in a collection of any size. The store answers with all records if it can't tell: after a restore,
//! or when it has removed tombstones that the watcher has not seen. So do servers of an earlier version.
//! The watcher compares such a list with what it has, and its caller gets only the differences then too.
//! A checksum in each answer shows whether the copy is right. If it is not, the watcher lists again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Answer, Feature, Index, KvEntry, Query, ReadOptions, Unavailable};
use base::time;
use record::Record;
use tokio::time::{Instant, sleep_until};

use super::collection::{Collection, Stored, unexpected};

/// The shortest pause after an error. Up to as much again is added, so that not all hosts come at once.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A copy of a collection that [`Watcher::next`] brings up to date.
pub struct Watcher<T> {
    collection: Collection<T>,
    records: BTreeMap<String, Stored<T>>,
    /// All keys by name, also those whose records this version can't read.
    pub(super) entries: BTreeMap<String, Arc<KvEntry>>,
    /// The checksum of `entries`.
    checksum: u64,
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
            entries: BTreeMap::new(),
            checksum: 0,
            since: Index(0),
            retry_at: None,
        }
    }
}

impl<T: Record + Clone> Watcher<T> {
    /// Waits for changes, and returns them. Changes of one transaction come together, and a record that
    /// has changed twice may come once. The result is empty if a new list has no differences, or if only
    /// unreadable records have changed. While the store can't be reached, this keeps trying.
    ///
    /// Cancel safe: no change is lost if the future is dropped.
    pub async fn next(&mut self) -> Vec<Change<T>> {
        loop {
            if let Some(at) = self.retry_at {
                sleep_until(at).await;
                self.retry_at = None;
            }
            match self.read().await {
                Ok(Some(changes)) => return changes,
                Ok(None) => {}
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
        self.entries.get(name) != self.records.get(name).map(|known| &known.entry)
    }

    /// `None` if there is nothing to report.
    async fn read(&mut self) -> Result<Option<Vec<Change<T>>>, Unavailable> {
        let (client, prefix, since) =
            (&self.collection.client, self.collection.key(""), self.since);
        let query = if client.supports(Feature::KvChanges) {
            Query::KvChanges { prefix, since }
        } else {
            Query::KvTree(prefix)
        };
        let options = ReadOptions { after: Some(since), ..ReadOptions::default() };
        let read = client.read(query, options).await?;
        let (written, deleted, checksum) = match &*read.answer {
            Answer::Kv(all) => (all, None, None),
            Answer::KvChanges { written, deleted, checksum } => {
                (written, deleted.as_deref(), Some(*checksum))
            }
            other => return Err(unexpected(other)),
        };
        let differences = self.differences(written, deleted);
        let part = |entry: Option<&Arc<KvEntry>>| entry.map_or(0, |entry| entry.checksum());
        let own = differences.iter().fold(self.checksum, |sum, (name, entry)| {
            sum.wrapping_sub(part(self.entries.get(name))).wrapping_add(part(*entry))
        });
        if deleted.is_some() && checksum != Some(own) {
            self.since = Index(0);
            return Ok(None);
        }
        (self.since, self.checksum) = (read.index.max(Index(1)), own);
        let has_news = since == Index(0) || !differences.is_empty();
        let changes = differences.into_iter().filter_map(|(name, entry)| self.apply(name, entry));
        Ok(has_news.then_some(changes.collect()))
    }

    /// The keys that differ from `entries`, by name; `None` for one that is gone. Without a list of
    /// `deleted` keys, `written` has all keys.
    fn differences<'a>(
        &self,
        written: &'a [Arc<KvEntry>],
        deleted: Option<&[Arc<str>]>,
    ) -> BTreeMap<String, Option<&'a Arc<KvEntry>>> {
        let name = |key: &str| self.collection.name(key).to_owned();
        let mut all: BTreeMap<_, _> = match deleted {
            Some(keys) => keys.iter().map(|key| (name(key), None)).collect(),
            None => self.entries.keys().map(|name| (name.clone(), None)).collect(),
        };
        all.extend(written.iter().map(|entry| (name(&entry.key), Some(entry))));
        all.retain(|name, entry| self.entries.get(name) != *entry);
        all
    }

    fn apply(&mut self, name: String, entry: Option<&Arc<KvEntry>>) -> Option<Change<T>> {
        let Some(entry) = entry else {
            self.entries.remove(&name);
            let before = Some(self.records.remove(&name)?.value);
            return Some(Change { name, before, after: None });
        };
        self.entries.insert(name.clone(), Arc::clone(entry));
        let stored = Stored::<T>::decode_or_warn(entry)?;
        let after = Some(stored.value.clone());
        let before = self.records.insert(name.clone(), stored).map(|known| known.value);
        Some(Change { name, before, after })
    }
}
