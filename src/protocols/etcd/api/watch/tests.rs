//! Drives the hub and the streams step by step, so that each test chooses what overtakes what.

use std::sync::Arc;

use base::model::ClusterTime;
use base::space::{Machine as _, Pending, Progress, Replicated};
use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, WatchCreateRequest};
use etcd_v3::auth::Identity;
use etcd_v3::{KeyRange, Keyspace, Operation, Origin, Version};
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use tokio::sync::watch;

use super::{Hub, Notice, Subscription};

/// A keyspace that notifies no task.
#[derive(Default)]
struct Store(RwLock<Keyspace>);

impl Replicated<Keyspace> for Store {
    fn write(&self, operation: Bytes) -> Pending<'_, Bytes> {
        Box::pin(std::future::ready(Ok(self.apply(&operation))))
    }

    fn barrier(&self) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn catch_up(&self) -> Pending<'_, ()> {
        self.barrier()
    }

    fn read(&self) -> MappedRwLockReadGuard<'_, Keyspace> {
        RwLockReadGuard::map(self.0.read(), |keyspace| keyspace)
    }

    fn subscribe(&self) -> watch::Receiver<Progress> {
        watch::Sender::default().subscribe()
    }

    fn now(&self) -> ClusterTime {
        ClusterTime(0)
    }
}

impl Store {
    fn apply(&self, operation: &Bytes) -> Bytes {
        self.0.write().apply(operation, self.now(), &mut Vec::new())
    }

    fn change(&self, request: Request) {
        let origin = Origin { member: 1, quota_bytes: 1 << 30 };
        self.apply(
            &Operation::Write(Identity::default(), origin, RequestOp { request: Some(request) })
                .encode(),
        );
    }

    fn put(&self, key: impl Into<Bytes>, bytes: usize) {
        self.change(Request::RequestPut(PutRequest {
            key: key.into(),
            value: vec![0; bytes].into(),
            ..PutRequest::default()
        }));
    }

    /// Compacts all history, and removes it.
    fn compact(&self) {
        let revision = self.read().revision();
        self.apply(&Operation::Compact(revision).encode());
        self.apply(&Operation::Maintain.encode());
        assert_eq!(self.read().swept(), revision);
    }

    fn copy(&self) -> Keyspace {
        let mut copy = Keyspace::default();
        self.read().rows().for_each(|(name, value)| copy.load(&name, &value).unwrap());
        copy
    }
}

fn start() -> (Arc<Store>, Arc<Hub>) {
    let store = Arc::new(Store::default());
    (Arc::clone(&store), Hub::new(store))
}

/// Opens a stream with one watch for each prefix of one letter and start revision.
fn subscribe(hub: &Arc<Hub>, watches: &[(u8, i64)]) -> Subscription {
    let mut subscription = Subscription::new(hub);
    for &(letter, start_revision) in watches {
        let (key, range_end) = (vec![letter].into(), vec![letter + 1].into());
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: true,
            ..WatchCreateRequest::default()
        };
        subscription.create(&request).unwrap();
    }
    subscription
}

/// All that a stream has to send, except for its confirmations of new watches.
fn notices(hub: &Hub, subscription: &mut Subscription) -> Vec<Notice> {
    while !hub.lock().advance() {}
    subscription.refill();
    while subscription.counts()[1] > 0 {
        subscription.refill();
    }
    std::iter::from_fn(|| subscription.pop())
        .filter(|notice| !matches!(notice, Notice::Created { .. }))
        .collect()
}

fn received(hub: &Hub, subscription: &mut Subscription) -> Vec<String> {
    let describe = |notice| match notice {
        Notice::Events(events) => {
            let revisions: Vec<_> =
                events.changes().map(|change| change.version.revision()).collect();
            format!(
                "{}: {} of {}..={}",
                events.options.id,
                revisions.len(),
                revisions[0],
                events.revision
            )
        }
        Notice::Progress { id, revision } => format!("{id}: progress {revision}"),
        Notice::Compacted { id, revision } => format!("{id}: compacted {revision}"),
        _ => panic!("the test has not asked for this"),
    };
    notices(hub, subscription).into_iter().map(describe).collect()
}

#[test]
fn each_range_gets_exactly_its_keys() {
    let (store, hub) = start();
    let keys =
        [&b"\0"[..], b"a", b"a\0", b"a\x01", b"aa", b"ab", b"a\xff", b"a\xffa", b"b", b"ba", b"c"]
            .map(Bytes::from_static);
    let (mut subscription, mut ranges) = (Subscription::new(&hub), Vec::new());
    for key in &keys {
        for end in keys.iter().chain([&Bytes::new()]) {
            let request = WatchCreateRequest {
                key: key.clone(),
                range_end: end.clone(),
                ..WatchCreateRequest::default()
            };
            ranges.extend(subscription.create(&request).ok().map(|()| request));
        }
    }
    assert_eq!(ranges.len(), 77);
    for (revision, key) in (2..).zip(&keys) {
        store.put(key.clone(), 0);
        let watching = ranges
            .iter()
            .enumerate()
            .filter(|(_, range)| KeyRange::new(&range.key, &range.range_end).contains(key));
        let mut expected: Vec<_> =
            watching.map(|(id, _)| format!("{id}: 1 of {revision}..={revision}")).collect();
        let mut actual = received(&hub, &mut subscription);
        expected.sort();
        actual.sort();
        assert_eq!(actual, expected, "{key:?}");
    }
}

#[test]
fn synced_watchers_survive_compactions_that_overtake_the_hub() {
    let (store, hub) = start();
    let mut subscription = subscribe(&hub, &[(b'a', 0), (b'b', 0)]);
    for _ in 0..2 {
        store.put("a", 0);
        store.put("a", 0);
        store.compact();
    }
    let previous = |notice| {
        let Notice::Events(events) = notice else { panic!("a watch has ended") };
        events.shared[0].previous.as_ref().map(Version::revision)
    };
    let previous: Vec<_> = notices(&hub, &mut subscription).into_iter().map(previous).collect();
    assert_eq!(previous, [None, Some(2), Some(3), Some(4)]);
    store.put("b", 0);
    assert_eq!(received(&hub, &mut subscription), ["1: 1 of 6..=6"]);
}

#[test]
fn slow_watcher_continues_from_the_history_until_that_is_compacted() {
    let (store, hub) = start();
    let [mut fast, mut slow, mut stalled] =
        [(); 3].map(|()| subscribe(&hub, &[(b'a', 0), (b'b', 0)]));
    for _ in 0..12 {
        store.put("a", 1 << 20);
        assert_eq!(received(&hub, &mut fast).len(), 1);
    }
    assert_eq!(received(&hub, &mut slow)[8..], ["0: 1 of 10..=10", "0: 3 of 11..=13"]);
    store.compact();
    assert_eq!(received(&hub, &mut stalled)[8..], ["0: 1 of 10..=10", "0: compacted 13"]);
    store.put("b", 0);
    assert_eq!(received(&hub, &mut stalled), ["1: 1 of 14..=14"], "its idle neighbour goes on");
}

#[test]
fn large_revision_is_one_message_and_progress_waits_for_the_history() {
    let (store, hub) = start();
    (0..1500).for_each(|number| store.put(format!("a{number}"), 0));
    let mut synced = subscribe(&hub, &[(b'a', 0)]);
    store.change(Request::RequestDeleteRange(DeleteRangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        prev_kv: false,
    }));
    assert!(!hub.lock().advance(), "the hub is within the revision");
    let mut late = subscribe(&hub, &[(b'a', 1), (b'a', 1502)]);
    late.request_progress();
    assert_eq!(received(&hub, &mut synced), ["0: 1500 of 1502..=1502"]);
    let expected = [
        "0: 1000 of 2..=1001",
        "0: 2000 of 1002..=1502",
        "1: 1500 of 1502..=1502",
        "-1: progress 1502",
    ];
    assert_eq!(received(&hub, &mut late), expected);
}

#[test]
fn watcher_that_has_overtaken_the_hub_gets_no_event_twice() {
    let (store, hub) = start();
    let _synced = subscribe(&hub, &[(b'a', 0)]);
    store.put("a", 0);
    let mut late = subscribe(&hub, &[(b'a', 1)]);
    late.refill();
    store.put("a", 0);
    assert_eq!(received(&hub, &mut late), ["0: 1 of 2..=2", "0: 1 of 3..=3"]);
}

#[test]
fn periodic_progress_skips_active_and_future_watchers() {
    let (store, hub) = start();
    let mut subscription = subscribe(&hub, &[(b'a', 0), (b'b', 0), (b'a', 9)]);
    store.put("a", 0);
    assert_eq!(received(&hub, &mut subscription), ["0: 1 of 2..=2"]);
    subscription.notify_idle();
    assert_eq!(received(&hub, &mut subscription), ["1: progress 2"]);
    subscription.notify_idle();
    assert_eq!(received(&hub, &mut subscription), ["0: progress 2", "1: progress 2"]);
}

#[test]
fn installed_snapshot_ends_only_the_watches_whose_history_it_lacks() {
    let ((store, hub), leader) = (start(), Store::default());
    let mut subscription = subscribe(&hub, &[(b'a', 0), (b'a', 4)]);
    leader.put("a", 0);
    *store.0.write() = leader.copy();
    assert_eq!(received(&hub, &mut subscription), ["0: 1 of 2..=2"]);
    leader.put("a", 0);
    leader.put("a", 0);
    leader.compact();
    *store.0.write() = leader.copy();
    assert_eq!(received(&hub, &mut subscription), ["0: compacted 4", "1: 1 of 4..=4"]);
}

#[test]
fn restore_ends_a_synced_watch_as_compacted() {
    let (store, hub) = start();
    let mut backup = store.copy();
    store.put("a", 0);
    let mut subscription = subscribe(&hub, &[(b'a', 0)]);
    backup.restore(&store.read(), store.now(), &mut Vec::new());
    let expected = format!("0: compacted {}", backup.revision());
    *store.0.write() = backup;
    assert_eq!(received(&hub, &mut subscription), [expected]);
}
