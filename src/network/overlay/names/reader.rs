//! Reads what other hosts have published about a name, also while the store can't be reached.
//!
//! A question reads the store, so that a name works as soon as its container has started. For an outage, this host
//! also follows all names of its networks. It does that slowly, so a burst of starts costs the servers few answers.
//!
//! While no server can be reached, the host answers from its cache of all names in its networks, which is at most a
//! second older than the outage. Questions for other names wait during the first 4 s of the outage.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use client::{Raw, Stored};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::directory::Directory;
use crate::host::Overlay;
use crate::records::{NAMES, name_prefix};

/// How long the store may take to answer a question for a name. The last known answer then reaches the
/// client before it asks again.
pub(crate) const ANSWER_MAX: Duration = Duration::from_millis(800);
/// For how long after the beginning of an outage a question without a known answer waits for the store.
/// This covers the start of this agent, the restart of a server and an election. Clients with glibc give
/// up after five seconds.
pub(crate) const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(4);
/// How long the store may take during an outage, if the answer is known. Programs give a name only a second or two.
const KNOWN_ANSWER_MAX: Duration = Duration::from_millis(100);
/// The shortest time between two updates of the names that are kept.
const FOLLOW_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of answers that are kept.
const ANSWERS_MAX: usize = 10_000;

pub(super) type Entries = BTreeMap<String, Stored<Raw>>;
/// The records of each name in one network.
pub(super) type NetworkNames = BTreeMap<String, Entries>;

#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The last answers of the store, by prefix.
    answers: Mutex<BTreeMap<String, Entries>>,
    /// All names of the networks with containers on this host, from their first read on.
    pub(super) kept: watch::Sender<BTreeMap<u32, NetworkNames>>,
    /// When the first of the reads began that have failed since the last success.
    outage: Mutex<Option<Instant>>,
}

/// How long a read may take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit {
    /// When the last known answer has to do.
    pub(super) until: Instant,
    /// Whether the caller has an answer without the store.
    pub(super) has_answer: bool,
}

impl Reader {
    /// The records of the collection with this prefix, as they are now or were last seen.
    pub(super) async fn read(&self, directory: &Directory, prefix: &str, limit: Limit) -> Entries {
        let mut until = limit.until;
        if self.outage.lock().is_some() && self.known(prefix).is_some() {
            until = until.min(time::now() + KNOWN_ANSWER_MAX);
        }
        loop {
            let began = time::now();
            let read = timeout_at(until, directory.collection(prefix).list()).await;
            if let Ok(Ok(entries)) = read {
                self.store_answers();
                self.remember(prefix, &entries);
                return entries;
            }
            until = *self.outage.lock().get_or_insert(began) + OUTAGE_WAIT_MAX;
            let known = self.known(prefix);
            if known.is_some() || limit.has_answer || until <= time::now() {
                return known.unwrap_or_default();
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// A change of a name removes its last answer, so an answer is never older than what is kept.
    fn known(&self, prefix: &str) -> Option<Entries> {
        let answer = self.answers.lock().get(prefix).cloned();
        answer.or_else(|| {
            let (network, name) = prefix.strip_prefix(NAMES)?.strip_suffix('/')?.split_once('/')?;
            self.kept.borrow().get(&network.parse().ok()?)?.get(name).cloned()
        })
    }

    /// Takes in the changes of a network's names. The key of each is `NAME/HOST/ENDPOINT`, and `None` removes it.
    fn keep(&self, network: u32, changes: Vec<(&str, Option<Stored<Raw>>)>) {
        self.kept.send_modify(|kept| {
            let names = kept.entry(network).or_default();
            for (key, stored) in changes {
                let Some((name, holder)) = key.split_once('/') else { continue };
                let entries = names.entry(name.to_owned()).or_default();
                match stored {
                    Some(stored) => entries.insert(holder.to_owned(), stored),
                    None => entries.remove(holder),
                };
                if entries.is_empty() {
                    names.remove(name);
                }
                self.answers.lock().remove(&name_prefix(network, name));
            }
        });
    }

    /// Notes that there is no outage.
    pub(super) fn store_answers(&self) {
        *self.outage.lock() = None;
    }

    fn remember(&self, prefix: &str, entries: &Entries) {
        let mut answers = self.answers.lock();
        if answers.len() >= ANSWERS_MAX && !entries.is_empty() && !answers.contains_key(prefix) {
            // A container can ask for any number of names that nobody has.
            answers.retain(|_, entries| !entries.is_empty());
        }
        if answers.len() < ANSWERS_MAX || answers.contains_key(prefix) {
            answers.insert(prefix.to_owned(), entries.clone());
        }
    }
}

impl Overlay {
    /// Follows all names of a network, until the future is dropped.
    pub(crate) async fn keep_names(&self, network: u32) {
        let reader = &self.inner.names.reader;
        let mut watcher = self.directory().collection::<Raw>(&format!("{NAMES}{network}/")).watch();
        loop {
            let changes = watcher.next().await;
            let names = changes.iter().map(|change| change.name.as_str());
            reader.keep(
                network,
                names.map(|key| (key, watcher.records().get(key).cloned())).collect(),
            );
            reader.store_answers();
            sleep(FOLLOW_PAUSE).await;
        }
    }

    /// Drops the names of the networks that this host has left.
    pub(crate) fn forget_names(&self, has_left: impl Fn(u32) -> bool) {
        let kept = &self.inner.names.reader.kept;
        kept.send_if_modified(|all| all.extract_if(.., |number, _| has_left(*number)).count() > 0);
    }
}
