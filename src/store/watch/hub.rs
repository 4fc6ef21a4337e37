//! The hub: subscriptions by topic, and the notification of their waiting tasks.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use base::limits;
use base::model::Topic;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Notifies waiting tasks when a topic changes. All clones share one state.
#[derive(Clone, Debug, Default)]
pub struct Hub {
    inner: Arc<Inner>,
}

/// The hub has the maximum number of waiting tasks, [`limits::WAITERS_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("blocking reads (the limit is {})", limits::WAITERS_MAX)]
pub struct TooManyWaiters;

/// A subscription to some topics. All readers of the same data share one subscription. Dropping the
/// value ends the subscription.
#[derive(Debug)]
pub struct Subscription {
    hub: Arc<Inner>,
    topics: Vec<Topic>,
    id: u64,
    signal: Arc<Signal>,
}

/// One task that waits for a subscription's topics to change.
#[derive(Debug)]
pub struct Waiter {
    hub: Arc<Inner>,
    signal: Arc<Signal>,
}

/// How many waiters a publication woke, by the kind of their topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Woken(BTreeMap<&'static str, usize>);

/// What a subscription shares with its waiters.
#[derive(Debug, Default)]
struct Signal {
    /// The number of the last publication that changed one of the subscription's topics.
    last_publication: AtomicU64,
    waiters: AtomicUsize,
    notify: Notify,
}

#[derive(Debug, Default)]
struct Inner {
    /// The number of waiting tasks.
    waiting: AtomicUsize,
    /// The id of the next subscription.
    next: AtomicU64,
    subscriptions: Mutex<Subscriptions>,
}

type Signals = BTreeMap<u64, Arc<Signal>>;

#[derive(Debug, Default)]
struct Subscriptions {
    topics: BTreeMap<Topic, Signals>,
    /// The number of subscribed prefixes by length. So a changed key needs only one look-up for
    /// each length in use, not one for each prefix.
    prefix_lengths: BTreeMap<usize, usize>,
    /// The number of publications so far.
    publications: u64,
}

impl Hub {
    /// Creates a hub without subscriptions.
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of waiting tasks.
    pub fn waiting(&self) -> usize {
        self.inner.waiting.load(Ordering::Relaxed)
    }

    /// Subscribes to any change of `topics`, and to [`Topic::All`].
    ///
    /// To miss no change, subscribe before reading the data, and wait after reading it.
    ///
    /// # Panics
    ///
    /// If there are more than [`limits::TOPICS_MAX`] topics: no query has so many.
    pub fn subscribe(&self, topics: Vec<Topic>) -> Subscription {
        assert!(topics.len() <= limits::TOPICS_MAX, "a read waits for {} topics", topics.len());
        let id = self.inner.next.fetch_add(1, Ordering::Relaxed);
        let signal = Arc::new(Signal::default());
        let mut subscriptions = self.inner.subscriptions.lock();
        for topic in &topics {
            subscriptions.add(topic, id, &signal);
        }
        drop(subscriptions);
        Subscription { hub: Arc::clone(&self.inner), topics, id, signal }
    }

    /// Wakes every waiter whose topics were changed by `changes`, and returns how many were woken.
    /// Each waiter wakes only once, even if several of its topics changed. This call does not wait
    /// for the woken tasks to run.
    pub fn publish(&self, changes: &[Topic]) -> Woken {
        let mut notified = Notified::default();
        if self.inner.waiting.load(Ordering::SeqCst) == 0 {
            return notified.woken;
        }
        let mut subscriptions = self.inner.subscriptions.lock();
        subscriptions.publications += 1;
        for change in changes {
            subscriptions.wake(change, &mut notified);
        }
        drop(subscriptions);
        for signal in notified.signals {
            signal.notify.notify_waiters();
        }
        notified.woken
    }
}

impl Subscription {
    /// Adds a waiting task.
    ///
    /// # Errors
    ///
    /// [`TooManyWaiters`] if the hub has the maximum number of waiting tasks. The caller should
    /// then ask its client to try again later.
    pub fn add_waiter(&self) -> Result<Waiter, TooManyWaiters> {
        if self.hub.waiting.fetch_add(1, Ordering::SeqCst) >= limits::WAITERS_MAX {
            self.hub.waiting.fetch_sub(1, Ordering::SeqCst);
            return Err(TooManyWaiters);
        }
        self.signal.waiters.fetch_add(1, Ordering::Relaxed);
        Ok(Waiter { hub: Arc::clone(&self.hub), signal: Arc::clone(&self.signal) })
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut subscriptions = self.hub.subscriptions.lock();
        for topic in &self.topics {
            subscriptions.remove(topic, self.id);
        }
    }
}

impl Waiter {
    /// The subscription's mark: a number that changes when one of the topics changes. Call this
    /// before reading the data.
    pub fn mark(&self) -> u64 {
        self.signal.last_publication.load(Ordering::SeqCst)
    }

    /// Waits until the mark differs from `seen`. No change is lost if this future is dropped before
    /// it is ready.
    pub async fn changed(&self, seen: u64) {
        loop {
            // Create the future before checking the mark, so that no notification is lost in
            // between.
            let notified = self.signal.notify.notified();
            if self.mark() != seen {
                return;
            }
            notified.await;
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.signal.waiters.fetch_sub(1, Ordering::Relaxed);
        self.hub.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Woken {
    /// Each kind of topic with the number of waiters that were woken.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, usize)> {
        self.0.iter().map(|(kind, waiters)| (*kind, *waiters))
    }
}

/// The subscriptions that one publication must notify, and the number of their waiters.
#[derive(Default)]
struct Notified {
    signals: Vec<Arc<Signal>>,
    woken: Woken,
}

impl Subscriptions {
    fn add(&mut self, topic: &Topic, id: u64, signal: &Arc<Signal>) {
        let signals = self.topics.entry(topic.clone()).or_default();
        let first = signals.is_empty();
        signals.insert(id, Arc::clone(signal));
        if let (true, Topic::Prefix(prefix)) = (first, topic) {
            *self.prefix_lengths.entry(prefix.len()).or_default() += 1;
        }
    }

    fn remove(&mut self, topic: &Topic, id: u64) {
        let Some(signals) = self.topics.get_mut(topic) else { return };
        signals.remove(&id);
        if !signals.is_empty() {
            return;
        }
        self.topics.remove(topic);
        if let Topic::Prefix(prefix) = topic
            && let Some(count) = self.prefix_lengths.get_mut(&prefix.len())
        {
            *count -= 1;
            if *count == 0 {
                self.prefix_lengths.remove(&prefix.len());
            }
        }
    }

    fn wake(&self, change: &Topic, notified: &mut Notified) {
        match change {
            Topic::All => {
                for (topic, signals) in &self.topics {
                    self.mark_notified(topic, signals, notified);
                }
            }
            Topic::Key(key) => {
                self.wake_topic(change, notified);
                self.wake_prefixes_of(key, notified);
            }
            Topic::Prefix(prefix) => {
                self.wake_prefixes_of(prefix, notified);
                self.wake_below(prefix, |name| Topic::Key(name.into()), notified);
                self.wake_below(prefix, |name| Topic::Prefix(name.into()), notified);
            }
            _ => self.wake_topic(change, notified),
        }
    }

    fn wake_topic(&self, topic: &Topic, notified: &mut Notified) {
        if let Some(signals) = self.topics.get(topic) {
            self.mark_notified(topic, signals, notified);
        }
    }

    fn wake_prefixes_of(&self, key: &str, notified: &mut Notified) {
        for length in self.prefix_lengths.keys().take_while(|length| **length <= key.len()) {
            if let Some(prefix) = key.get(..*length) {
                self.wake_topic(&Topic::Prefix(prefix.into()), notified);
            }
        }
    }

    /// Wakes the waiters for keys (or prefixes) that begin with `prefix`.
    fn wake_below(&self, prefix: &str, kind: fn(&str) -> Topic, notified: &mut Notified) {
        let from = Bound::Included(kind(prefix));
        for (topic, signals) in self.topics.range((from, Bound::Unbounded)) {
            match topic {
                Topic::Key(name) | Topic::Prefix(name)
                    if name.starts_with(prefix) && *topic == kind(name) =>
                {
                    self.mark_notified(topic, signals, notified);
                }
                _ => return,
            }
        }
    }

    /// Changes the marks of a topic's subscriptions, and lists these subscriptions for
    /// notification. Skips subscriptions that the current publication has already listed.
    fn mark_notified(&self, topic: &Topic, signals: &Signals, notified: &mut Notified) {
        for signal in signals.values() {
            if signal.last_publication.swap(self.publications, Ordering::SeqCst)
                != self.publications
            {
                notified.signals.push(Arc::clone(signal));
                let waiters = signal.waiters.load(Ordering::Relaxed);
                *notified.woken.0.entry(topic.kind()).or_default() += waiters;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn woken(topics: &[Topic], changes: &[Topic]) -> bool {
        let hub = Hub::new();
        let subscription = hub.subscribe(topics.to_vec());
        let waiter = subscription.add_waiter().expect("room for one");
        let seen = waiter.mark();
        let woken = hub.publish(changes);
        let mut changed = Box::pin(waiter.changed(seen));
        let waker = std::task::Waker::noop();
        let mut context = std::task::Context::from_waker(waker);
        let ready = Future::poll(changed.as_mut(), &mut context).is_ready();
        assert_eq!(woken.iter().map(|(_, waiters)| waiters).sum::<usize>(), usize::from(ready));
        ready
    }

    fn key(name: &str) -> Topic {
        Topic::Key(name.into())
    }

    fn prefix(name: &str) -> Topic {
        Topic::Prefix(name.into())
    }

    #[test]
    fn a_change_wakes_only_readers_of_its_topics() {
        let service = |name: &str| Topic::Service(name.to_owned());
        for (waits, change, expected) in [
            (key("a"), key("a"), true),
            (key("a"), key("ab"), false),
            (prefix("a"), key("ab"), true),
            (prefix(""), key("ab"), true),
            (prefix("ab"), key("a"), false),
            (prefix("ä"), key("äb"), true),
            (key("a/b"), prefix("a/"), true),
            (key("b"), prefix("a"), false),
            (prefix("a/b/"), prefix("a/"), true),
            (prefix("a/"), prefix("a/b/"), true),
            (prefix("b/"), prefix("a/"), false),
            (service("web"), service("web"), true),
            (service("web"), service("db"), false),
            (service("web"), Topic::All, true),
            (prefix("x"), Topic::Services, false),
        ] {
            assert_eq!(
                woken(std::slice::from_ref(&waits), std::slice::from_ref(&change)),
                expected,
                "{waits:?} at {change:?}"
            );
        }
    }

    #[test]
    fn one_publication_wakes_all_waiters_of_a_subscription_once() {
        let hub = Hub::new();
        let subscription = hub.subscribe(vec![prefix("a")]);
        let waiters: Vec<_> = (0..3).map(|_| subscription.add_waiter().expect("room")).collect();
        let woken = hub.publish(&[key("ab"), key("ac"), Topic::Nodes]);
        assert_eq!(woken.iter().collect::<Vec<_>>(), [("prefix", 3)]);
        drop(waiters);
        assert_eq!(hub.publish(&[key("ab")]), Woken::default());
    }

    #[tokio::test]
    async fn one_publication_wakes_every_subscription() {
        let hub = Hub::new();
        let names: Vec<String> = (0..100).map(|number| format!("k{number}")).collect();
        let subscribed: Vec<_> = names.iter().map(|name| hub.subscribe(vec![key(name)])).collect();
        let waiters: Vec<_> = subscribed
            .iter()
            .map(|subscription| subscription.add_waiter().expect("room"))
            .collect();
        let seen: Vec<_> = waiters.iter().map(Waiter::mark).collect();
        let waiting = waiters.iter().zip(seen).map(|(waiter, seen)| waiter.changed(seen));
        let mut all = std::pin::pin!(futures::future::join_all(waiting));
        assert!(futures::poll!(all.as_mut()).is_pending(), "nothing has changed yet");
        hub.publish(&names.iter().map(|name| key(name)).collect::<Vec<_>>());
        assert!(futures::poll!(all).is_ready(), "every subscription is notified");
    }

    #[tokio::test]
    async fn a_change_between_mark_and_wait_is_not_lost() {
        let hub = Hub::new();
        let subscription = hub.subscribe(vec![key("a")]);
        let waiter = subscription.add_waiter().expect("room");
        let seen = waiter.mark();
        hub.publish(&[key("a")]);
        waiter.changed(seen).await;
        assert_ne!(waiter.mark(), seen);
    }

    #[test]
    fn dropped_subscriptions_leave_nothing_behind() {
        let hub = Hub::new();
        let first = hub.subscribe(vec![prefix("a"), key("a")]);
        let second = hub.subscribe(vec![prefix("a")]);
        let waiter = second.add_waiter().expect("room");
        drop(first);
        assert_eq!(hub.waiting(), 1);
        drop(waiter);
        assert_eq!(hub.waiting(), 0);
        drop(second);
        let subscriptions = hub.inner.subscriptions.lock();
        assert!(subscriptions.topics.is_empty() && subscriptions.prefix_lengths.is_empty());
    }
}
