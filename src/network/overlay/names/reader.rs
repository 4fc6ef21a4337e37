//! Reads what other hosts have published about a name, also while the store can't be reached.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use client::{Raw, Stored};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use crate::directory::Directory;

/// How long the store may take to answer a question for a name. The last known answer then reaches the
/// client before it asks again.
pub(crate) const ANSWER_MAX: Duration = Duration::from_millis(800);
/// For how long after the beginning of an outage a question without a known answer waits for the store.
/// This covers the start of this agent, the restart of a server and an election. Clients with glibc give
/// up after five seconds.
pub(crate) const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of answers that are kept.
const ANSWERS_MAX: usize = 10_000;

type Entries = BTreeMap<String, Stored<Raw>>;

#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The last answers of the store, by prefix.
    answers: Mutex<BTreeMap<String, Entries>>,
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
        loop {
            let began = time::now();
            let read = timeout_at(until, directory.collection(prefix).list()).await;
            if let Ok(Ok(entries)) = read {
                self.store_answers();
                self.remember(prefix, &entries);
                return entries;
            }
            until = *self.outage.lock().get_or_insert(began) + OUTAGE_WAIT_MAX;
            let known = self.answers.lock().get(prefix).cloned();
            if known.is_some() || limit.has_answer || until <= time::now() {
                return known.unwrap_or_default();
            }
            sleep(RETRY_PAUSE).await;
        }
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
