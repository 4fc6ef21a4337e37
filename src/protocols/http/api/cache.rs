//! The cache behind the parameter `cached`.
//!
//! The first request for a query adds an entry. A background task then keeps the answer up to date
//! with blocking reads, so a cached answer is as fresh as this server's data. An entry that no
//! request uses is removed after a while. When the cache is full, the least recently used entries
//! are removed first.
//!
//! There is one entry for each query, not for each request: parameters that select a part of the
//! answer, such as a tag or a filter, are applied afterwards. If a request asks for a fresh answer,
//! the data is read again, even if a background task keeps the cached answer up to date. In that
//! case, Consul answers from the cache.
//!
//! Another datacenter applies the rights of a token itself. So its answers have one entry for each token, and
//! limits of their own. Such an entry is removed when that datacenter refuses the token, or is unlinked.
//!
//! Source: Consul HTTP API, "Agent Caching".

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::{Shutdown, Tasks};
use base::limits::{CACHE_BYTES_MAX, CACHE_ENTRIES_MAX, CACHE_IDLE_MAX};
use base::model::{Answer, Consistency, Index, Query, Read, ReadOptions, Unavailable};
use base::time;
use client::{Client, Credential};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::response;

/// How long a background task pauses after its read failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a background read waits in another datacenter. A changed policy shows only in the next answer.
const REMOTE_WAIT: Duration = Duration::from_secs(30);
/// The memory of an entry without its answer and its name, in bytes. Most of it belongs to the
/// background task.
const ENTRY_BYTES: usize = 2 * 1024;

/// Whether a cached answer can be kept up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refresh {
    /// A background task waits for changes.
    Background,
    /// Blocking reads do not support the query, so the answer grows old.
    Never,
}

/// Which cached answers a client accepts, according to its header `Cache-Control`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CacheControl {
    /// If the cached answer is older than this, the data is read again.
    pub max_age: Option<Duration>,
    /// If the new read fails, a cached answer of at most this age is accepted.
    pub stale_if_error: Option<Duration>,
    /// Whether the data is always read again.
    pub revalidate: bool,
}

/// Whether an answer came from the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cached {
    /// The answer was in the cache, and is at most this old.
    Hit(Duration),
    /// The request had to read, or to wait for a change.
    Miss,
}

/// What identifies an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub query: Query,
    /// The other datacenter that answers, and the credential for it.
    pub remote: Option<(String, Credential)>,
}

/// An answer of the servers.
#[derive(Clone)]
pub(super) struct Fetched {
    pub read: Read,
    /// Whether it lacks something that the credential may not read.
    pub is_filtered: bool,
}

/// The cached answers. Clones are cheap, and share the same answers.
#[derive(Clone)]
pub struct Cache {
    local: Arc<Inner>,
    remote: Arc<Inner>,
}

struct Inner {
    client: Client,
    tasks: Tasks,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    by_query: HashMap<Key, Arc<Entry>>,
    bytes: usize,
    /// When a request for the list of data centers last counted as a cache miss.
    datacenters: Option<Instant>,
}

/// The cached answer of one query.
struct Entry {
    key: Key,
    refresh: Refresh,
    current: watch::Sender<CachedRead>,
    /// When a request last used the entry.
    used: Mutex<Instant>,
    /// Since when the background task has failed to read.
    failing_since: Mutex<Option<Instant>>,
    /// Becomes true when the entry is removed from the cache.
    removed: watch::Sender<bool>,
}

/// An answer, the time at which it was read, and the size of its entry in bytes.
#[derive(Clone)]
struct CachedRead {
    fetched: Fetched,
    at: Instant,
    bytes: usize,
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").finish_non_exhaustive()
    }
}

impl Cache {
    /// Creates an empty cache. Its background tasks run in `tasks`.
    pub fn new(client: Client, tasks: &Tasks) -> Self {
        let new =
            |client| Arc::new(Inner { client, tasks: tasks.clone(), entries: Mutex::default() });
        Self { local: new(client.clone()), remote: new(client) }
    }

    /// Answers a query. With `waits`, returns when the index of the answer is above the given
    /// index, or when the given time has passed.
    ///
    /// # Errors
    ///
    /// [`Unavailable`] if the answer has to be read, and the read fails.
    pub(super) async fn read(
        &self,
        key: Key,
        refresh: Refresh,
        wish: CacheControl,
        waits: Option<(Index, Duration)>,
    ) -> Result<(Fetched, Cached), Unavailable> {
        let cache = if key.remote.is_some() { &self.remote } else { &self.local };
        let Some(entry) = cache.find(&key) else {
            let fetched = cache.fetch(&key, ReadOptions::default()).await?;
            cache.keep(key, refresh, fetched.clone());
            return Ok((fetched, Cached::Miss));
        };
        let cached = entry.current.borrow().clone();
        let age = cache.age(&entry, &cached);
        if wish.revalidate || wish.max_age.is_some_and(|most| age > most) {
            return match cache.fetch(&key, ReadOptions::default()).await {
                Ok(fetched) => {
                    cache.renew(&entry, fetched.clone());
                    Ok((fetched, Cached::Miss))
                }
                Err(_)
                    if wish.stale_if_error.is_some_and(|most| age <= most)
                        && !*entry.removed.borrow() =>
                {
                    Ok((cached.fetched, Cached::Hit(age)))
                }
                Err(error) => Err(error),
            };
        }
        match waits {
            Some((after, wait)) if cached.fetched.read.index <= after => {
                Ok((cache.wait(&entry, after, wait).await?, Cached::Miss))
            }
            _ => Ok((cached.fetched, Cached::Hit(age))),
        }
    }

    /// Whether the list of data centers is cached. Every server has the list in memory, so only the time of a
    /// request is stored.
    pub(super) fn datacenters(&self, wish: CacheControl) -> Cached {
        let mut entries = self.local.entries.lock();
        let now = time::now();
        match entries.datacenters.map(|at| now - at) {
            Some(age) if !wish.revalidate && wish.max_age.is_none_or(|most| age <= most) => {
                Cached::Hit(age)
            }
            _ => {
                entries.datacenters = Some(now);
                Cached::Miss
            }
        }
    }
}

impl Inner {
    /// Finds the entry of a query, and stores that a request has used the entry.
    fn find(&self, key: &Key) -> Option<Arc<Entry>> {
        let entries = self.entries.lock();
        let entry = entries.by_query.get(key)?;
        *entry.used.lock() = time::now();
        Some(Arc::clone(entry))
    }

    /// Reads the data without using the cache.
    async fn fetch(&self, key: &Key, options: ReadOptions) -> Result<Fetched, Unavailable> {
        let Some((datacenter, credential)) = &key.remote else {
            let read = self.client.read(key.query.clone(), options).await?;
            return Ok(Fetched { read, is_filtered: false });
        };
        let client = self.client.on_behalf_of(credential.clone()).in_datacenter(datacenter);
        let read = client.read(key.query.clone(), options).await;
        if matches!(read, Err(Unavailable::Denied(_) | Unavailable::NoPath)) {
            self.entries.lock().remove(key);
        }
        Ok(Fetched { read: read?, is_filtered: client.was_filtered() })
    }

    /// Returns the maximum age of a cached answer. Without a background task, this is the time
    /// since the answer was read. With a background task, the answer is at most as old as the last
    /// contact of this server with the leader, or of this agent with its server. An answer of another
    /// datacenter ages while the task fails.
    fn age(&self, entry: &Entry, cached: &CachedRead) -> Duration {
        let since = cached.at.elapsed();
        match entry.refresh {
            Refresh::Background if entry.key.remote.is_some() => {
                entry.failing_since.lock().map_or(Duration::ZERO, |at| at.elapsed()).min(since)
            }
            Refresh::Background => self.client.last_contact().min(since),
            Refresh::Never => since,
        }
    }

    /// Waits until the index of the entry's answer is above `after`, but at most for the time
    /// `wait`.
    async fn wait(
        &self,
        entry: &Entry,
        after: Index,
        wait: Duration,
    ) -> Result<Fetched, Unavailable> {
        let (mut cached, mut removed) = (entry.current.subscribe(), entry.removed.subscribe());
        let newer = cached.wait_for(|cached| cached.fetched.read.index > after);
        // If there is no newer answer within this time, the current answer is returned.
        let is_removed = tokio::select! {
            _ = tokio::time::timeout(wait, newer) => false,
            _ = removed.wait_for(|removed| *removed), if entry.key.remote.is_some() => true,
        };
        if is_removed {
            return self.fetch(&entry.key, ReadOptions::default()).await;
        }
        Ok(entry.current.borrow().fetched.clone())
    }

    /// Adds an answer, and starts the task that keeps it up to date. An answer that is too large is
    /// not added.
    fn keep(self: &Arc<Self>, key: Key, refresh: Refresh, fetched: Fetched) {
        let now = time::now();
        let bytes = entry_bytes(&key.query, &fetched.read.answer);
        let index = fetched.read.index;
        let entry = Arc::new(Entry {
            key: key.clone(),
            failing_since: Mutex::new(None),
            refresh,
            current: watch::Sender::new(CachedRead { fetched, at: now, bytes }),
            used: Mutex::new(now),
            removed: watch::Sender::new(false),
        });
        {
            let mut entries = self.entries.lock();
            if bytes > CACHE_BYTES_MAX || entries.by_query.contains_key(&key) {
                return; // the query has an entry already, or the answer is too large
            }
            entries.drop_idle(now);
            entries.make_room(bytes);
            entries.bytes += bytes;
            entries.by_query.insert(key, Arc::clone(&entry));
        }
        if refresh == Refresh::Background {
            let shutdown = self.tasks.shutdown();
            self.tasks.spawn(keep_fresh(Arc::clone(self), entry, index, shutdown));
        }
    }

    /// Replaces the answer of an entry. If the cache is then too large, entries are removed.
    fn renew(&self, entry: &Arc<Entry>, fetched: Fetched) {
        let bytes = entry_bytes(&entry.key.query, &fetched.read.answer);
        let mut entries = self.entries.lock();
        if !entries.by_query.get(&entry.key).is_some_and(|it| Arc::ptr_eq(it, entry)) {
            return;
        }
        let old = entry.current.borrow().bytes;
        entries.bytes = (entries.bytes + bytes).saturating_sub(old);
        entry.current.send_replace(CachedRead { fetched, at: time::now(), bytes });
        entries.make_room(0);
    }
}

impl Entries {
    fn drop_idle(&mut self, now: Instant) {
        let idle: Vec<Key> = self
            .by_query
            .iter()
            .filter(|(_, entry)| now - *entry.used.lock() > CACHE_IDLE_MAX)
            .map(|(key, _)| key.clone())
            .collect();
        for key in idle {
            self.remove(&key);
        }
    }

    /// Removes the least recently used entries until a new entry with this many bytes can be added
    /// within the limits of the cache. With 0 bytes, no entry is to be added, and only the existing
    /// entries must be within the limits.
    fn make_room(&mut self, bytes: usize) {
        let more = usize::from(bytes > 0);
        while self.by_query.len() + more > CACHE_ENTRIES_MAX || self.bytes + bytes > CACHE_BYTES_MAX
        {
            let oldest = self.by_query.values().min_by_key(|entry| *entry.used.lock());
            let Some(key) = oldest.map(|entry| entry.key.clone()) else { return };
            self.remove(&key);
        }
    }

    fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.by_query.remove(key) {
            self.bytes = self.bytes.saturating_sub(entry.current.borrow().bytes);
            entry.removed.send_replace(true);
        }
    }
}

/// Keeps the answer of an entry up to date until the entry is removed.
async fn keep_fresh(
    cache: Arc<Inner>,
    entry: Arc<Entry>,
    mut after: Index,
    mut shutdown: Shutdown,
) {
    let mut removed = entry.removed.subscribe();
    loop {
        // After a failure, a read that doesn't wait shows that the answer is current again.
        let waits_for = entry.failing_since.lock().is_none().then_some(after);
        let wait = entry.key.remote.is_some().then_some(REMOTE_WAIT);
        let options = ReadOptions { consistency: Consistency::Stale, after: waits_for, wait };
        // All three futures may be dropped: the next read finds a change that was missed.
        let read = tokio::select! {
            read = cache.fetch(&entry.key, options) => read,
            _ = removed.wait_for(|removed| *removed) => return,
            () = shutdown.wait() => return,
        };
        match read {
            Ok(fetched) => {
                after = Index(fetched.read.index.shown());
                *entry.failing_since.lock() = None;
                cache.renew(&entry, fetched);
            }
            Err(error) => {
                entry.failing_since.lock().get_or_insert_with(time::now);
                tracing::debug!(%error, "cannot update a cached answer; trying again");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        cache.entries.lock().drop_idle(time::now());
    }
}

/// Estimates how many bytes the entry of an answer takes.
fn entry_bytes(query: &Query, answer: &Answer) -> usize {
    let name = match query {
        Query::CatalogService(name) | Query::HealthService(name) => name.len(),
        _ => 0,
    };
    ENTRY_BYTES + name + response::estimate(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, bytes: usize, used: Instant) -> Arc<Entry> {
        let read = Read {
            answer: Arc::new(Answer::Names(Vec::new())),
            index: Index(1),
            known_leader: true,
            last_contact: Duration::ZERO,
        };
        Arc::new(Entry {
            key: Key { query: Query::HealthService(name.to_owned()), remote: None },
            failing_since: Mutex::new(None),
            refresh: Refresh::Never,
            current: watch::Sender::new(CachedRead {
                fetched: Fetched { read, is_filtered: false },
                at: used,
                bytes,
            }),
            used: Mutex::new(used),
            removed: watch::Sender::new(false),
        })
    }

    fn put(entries: &mut Entries, entry: &Arc<Entry>) {
        let bytes = entry.current.borrow().bytes;
        entries.make_room(bytes);
        entries.bytes += bytes;
        entries.by_query.insert(entry.key.clone(), Arc::clone(entry));
    }

    #[tokio::test(start_paused = true)]
    async fn the_least_recently_used_entry_is_removed_when_the_cache_is_full() {
        let mut entries = Entries::default();
        let half = CACHE_BYTES_MAX / 2;
        let start = time::now();
        let one = entry("one", half, start);
        let two = entry("two", half, start + Duration::from_secs(1));
        put(&mut entries, &one);
        put(&mut entries, &two);
        *one.used.lock() = start + Duration::from_secs(2);
        put(&mut entries, &entry("three", 1, start + Duration::from_secs(3)));
        assert!(*two.removed.borrow() && !*one.removed.borrow());
        assert_eq!((entries.by_query.len(), entries.bytes), (2, half + 1));
        for number in 0..CACHE_ENTRIES_MAX {
            let used = start + Duration::from_secs(10);
            put(&mut entries, &entry(&format!("n{number}"), 1, used));
        }
        assert_eq!(entries.by_query.len(), CACHE_ENTRIES_MAX);
        assert_eq!(entries.bytes, CACHE_ENTRIES_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_that_nobody_asks_for_is_removed() {
        let mut entries = Entries::default();
        let start = time::now();
        put(&mut entries, &entry("old", 1, start));
        put(&mut entries, &entry("new", 1, start + CACHE_IDLE_MAX));
        entries.drop_idle(start + CACHE_IDLE_MAX + Duration::from_secs(1));
        let left: Vec<_> = entries.by_query.keys().map(|key| key.query.clone()).collect();
        assert_eq!((left, entries.bytes), (vec![Query::HealthService("new".to_owned())], 1));
    }
}
