//! Brings the hosts' samples from the board into a state: the leader's, and the one for pages.
//!
//! They are fetched beside the reader's work, and wait here until it takes them. So a slow answer never delays
//! a plan, and a leader that is busy still gets them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::{codec, time};
use client::{Client, Post};
use fleet_types::standby::Lags;
use fleet_types::{Measurement, SAMPLE_INTERVAL, Sample, State};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

/// The time between two reads of the board.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// How long a read may take. After that, its samples would be outdated.
const FETCH_MAX: Duration = Duration::from_secs(4);
/// Maximum number of disks of a host that a reader accepts.
const DISKS_MAX: usize = 4;
/// Maximum size of the lags of a host that a reader accepts. That is enough for 500 projects.
const LAGS_BYTES_MAX: usize = 64 << 10;

/// What each host has posted last, with the end of its validity.
#[derive(Default)]
struct Waiting {
    samples: BTreeMap<String, (Sample, Instant)>,
    lags: BTreeMap<String, (Lags, Instant)>,
}

#[derive(Default)]
struct Inbox {
    waiting: Mutex<Waiting>,
    filled: Notify,
}

/// The reader's end of the way.
#[derive(Default)]
pub(crate) struct SampleFeed {
    inbox: Arc<Inbox>,
    /// Until when the sample of each host in the state is valid.
    valid_until: BTreeMap<String, Instant>,
    /// The same for its lags.
    lags_valid_until: BTreeMap<String, Instant>,
}

impl SampleFeed {
    /// Reads the board again and again.
    pub(crate) fn fetch(&self, client: Client) -> impl Future<Output = Infallible> + use<> {
        let (inbox, mut cursor) = (Arc::clone(&self.inbox), 0);
        async move {
            loop {
                let asked = time::now();
                if let Ok(Ok(answer)) = timeout(FETCH_MAX, client.posts(cursor)).await {
                    cursor = answer.cursor;
                    inbox.fill(answer.posts, asked);
                }
                sleep_until(asked + FETCH_INTERVAL).await;
            }
        }
    }

    /// Waits until [`Self::take`] may have something new. Cancel safe.
    pub(crate) async fn arrived(&self) {
        self.inbox.filled.notified().await;
    }

    /// Adds the new samples and lags to the state, and removes the outdated ones. Returns whether that has changed any.
    pub(crate) fn take(&mut self, state: &mut State) -> bool {
        let Waiting { samples, lags } = std::mem::take(&mut *self.inbox.waiting.lock());
        let has_new_lags = refresh(&mut state.lags, lags, &mut self.lags_valid_until);
        refresh(&mut state.samples, samples, &mut self.valid_until) || has_new_lags
    }
}

impl Inbox {
    fn fill(&self, posts: Vec<Post>, asked: Instant) {
        for post in posts {
            self.waiting.lock().add(post, asked);
        }
        self.filled.notify_one();
    }
}

impl Waiting {
    fn add(&mut self, post: Post, asked: Instant) {
        let Some((measurement, validity)) = decode(&post) else { return };

        // A host that can't measure its containers still knows its lags.
        self.lags.insert(post.host.clone(), (lags(&post), asked + validity));
        if let Ok(sample) = measurement {
            self.samples.insert(post.host, (sample, asked + validity));
        }
    }
}

/// Adds the new values of hosts to `all`, and removes the outdated ones. Returns whether that has changed any.
fn refresh<T>(
    all: &mut BTreeMap<String, T>,
    new: BTreeMap<String, (T, Instant)>,
    valid_until: &mut BTreeMap<String, Instant>,
) -> bool {
    let mut has_changed = !new.is_empty();
    for (host, (value, until)) in new {
        valid_until.insert(host.clone(), until);
        all.insert(host, value);
    }

    let now = time::now();
    valid_until.retain(|host, until| {
        has_changed |= *until <= now && all.remove(host).is_some();
        *until > now
    });
    has_changed
}

/// The lags of standbys in a post. It has none if its second part is missing, too large or unreadable.
pub(crate) fn lags(post: &Post) -> Lags {
    let parts = codec::decode::<Vec<&[u8]>>(&post.content).unwrap_or_default();
    let part = parts.get(1).filter(|part| part.len() <= LAGS_BYTES_MAX);
    part.and_then(|part| serde_json::from_slice(part).ok()).unwrap_or_default()
}

/// The measurement in a post, and for how much longer it is valid. `None` if it is outdated.
pub(crate) fn decode(post: &Post) -> Option<(Measurement, Duration)> {
    let parts = codec::decode::<Vec<&[u8]>>(&post.content).unwrap_or_default();
    let read = parts.first().and_then(|part| codec::decode::<Measurement>(part).ok());
    let mut measurement = read.unwrap_or_else(|| Err("its samples can't be read".to_owned()));
    if let Ok(sample) = &mut measurement {
        sample.host.disks.truncate(DISKS_MAX);
    }
    let interval = measurement.as_ref().map_or(SAMPLE_INTERVAL, Sample::interval);
    Some((measurement, (interval * 3).checked_sub(post.age)?))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fleet_types::ContainerUse;

    use super::*;

    fn post(content: Bytes, seconds: u64) -> Post {
        Post { host: "h1".to_owned(), age: Duration::from_secs(seconds), content }
    }

    /// Hosts of other releases post these bytes.
    #[test]
    fn the_format_does_not_change_and_can_grow() {
        let mut sample = Sample { at: 9, ..Sample::default() };
        sample.add("p", "c", ContainerUse { millicpus: 7, memory: 8, ..ContainerUse::default() });
        let part = [1, 0, 9, 0, 0, 0, 0, 1, 1, b'p', 1, 1, b'c', 7, 8, 0, 0, 0, 0, 0, 0];
        let later = codec::to_bytes(&vec![Bytes::copy_from_slice(&part), Bytes::from("new")]);
        assert_eq!(decode(&post(later.clone(), 5)), Some((Ok(sample), Duration::from_secs(1))));
        assert_eq!(decode(&post(later, 7)), None);
        assert!(decode(&post(Bytes::from("x"), 0)).unwrap().0.is_err());
    }

    fn post_with_lags(measurement: &Measurement, lags: &str) -> Post {
        let parts = vec![codec::to_bytes(measurement), Bytes::from(lags.to_owned())];
        post(codec::to_bytes(&parts), 0)
    }

    #[test]
    fn lags_that_are_unreadable_or_too_large_are_ignored() {
        let valid = r#"{"p":{"behind_ms":7,"later":1}}"#;
        let large = format!("{valid}{}", " ".repeat(LAGS_BYTES_MAX));
        for (text, count) in [(valid, 1), ("", 0), (r#"{"p":{"behind_ms":-1}}"#, 0), (&large, 0)] {
            assert_eq!(lags(&post_with_lags(&Ok(Sample::default()), text)).len(), count);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_sample_and_the_lags_of_a_silent_host_leave_the_state() {
        for (measurement, samples) in [(Ok(Sample::default()), 1), (Err("no".to_owned()), 0)] {
            let (mut feed, mut state) = (SampleFeed::default(), State::default());
            let post = post_with_lags(&measurement, r#"{"p":{"behind_ms":7}}"#);
            feed.inbox.waiting.lock().add(post, time::now());
            assert!(feed.take(&mut state));
            assert_eq!((state.samples.len(), state.lags["h1"]["p"].behind_ms), (samples, Some(7)));
            assert!(!feed.take(&mut state));

            tokio::time::advance(SAMPLE_INTERVAL * 3).await;
            assert!(feed.take(&mut state) && state.samples.is_empty() && state.lags.is_empty());
        }
    }
}
