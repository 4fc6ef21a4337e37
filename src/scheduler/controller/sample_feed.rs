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
use fleet_types::{Measurement, SAMPLE_INTERVAL, Sample};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

/// The time between two reads of the board.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// How long a read may take. After that, its samples would be outdated.
const FETCH_MAX: Duration = Duration::from_secs(4);
/// Maximum number of disks of a host that a reader accepts.
const DISKS_MAX: usize = 4;

#[derive(Default)]
struct Inbox {
    /// The new sample of each host, with the end of its validity.
    waiting: Mutex<BTreeMap<String, (Sample, Instant)>>,
    filled: Notify,
}

/// The reader's end of the way.
#[derive(Default)]
pub(crate) struct SampleFeed {
    inbox: Arc<Inbox>,
    /// Until when the sample of each host in the state is valid.
    valid_until: BTreeMap<String, Instant>,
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
                    let new = answer.posts.into_iter().filter_map(|post| read(post, asked));
                    inbox.waiting.lock().extend(new);
                    inbox.filled.notify_one();
                }
                sleep_until(asked + FETCH_INTERVAL).await;
            }
        }
    }

    /// Waits until [`Self::take`] may have something new. Cancel safe.
    pub(crate) async fn arrived(&self) {
        self.inbox.filled.notified().await;
    }

    /// Adds the new samples to `all`, and removes the outdated ones. Returns whether that has changed any.
    pub(crate) fn take(&mut self, all: &mut BTreeMap<String, Sample>) -> bool {
        let new = std::mem::take(&mut *self.inbox.waiting.lock());
        let (mut has_changed, now) = (!new.is_empty(), time::now());
        for (host, (sample, until)) in new {
            self.valid_until.insert(host.clone(), until);
            all.insert(host, sample);
        }
        self.valid_until.retain(|host, until| {
            has_changed |= *until <= now && all.remove(host).is_some();
            *until > now
        });
        has_changed
    }
}

/// The host and the sample of a post, with the end of its validity.
fn read(post: Post, asked: Instant) -> Option<(String, (Sample, Instant))> {
    let (measurement, validity) = decode(&post)?;
    Some((post.host, (measurement.ok()?, asked + validity)))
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

    #[tokio::test(start_paused = true)]
    async fn the_sample_of_a_silent_host_leaves_the_state() {
        let (mut samples, mut all) = (SampleFeed::default(), BTreeMap::new());
        let new = (Sample::default(), time::now() + FETCH_MAX);
        samples.inbox.waiting.lock().insert("h1".to_owned(), new);
        assert!(samples.take(&mut all) && all.contains_key("h1"));
        assert!(!samples.take(&mut all));
        tokio::time::advance(FETCH_MAX).await;
        assert!(samples.take(&mut all) && all.is_empty());
    }
}
