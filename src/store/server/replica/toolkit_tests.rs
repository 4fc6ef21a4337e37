//! Tests of the toolkit in the crate `client`, against a real server.

use std::sync::Arc;
use std::time::Duration;

use base::codec;
use base::model::{
    Answer, Backup, Command, Consistency, Feature, Index, Member, Node, Query, RESERVED_PREFIX,
    ReadOptions, Registration, SERVER_VERSION, Space, SpaceOperation, Unavailable, VERSION_TAG,
};
use base::space::Replicated as _;
use client::{
    Backend, Change, Client, Collection, Lease, LeaseError, LeaseOptions, Operation, Outcome, Raw,
    Request, Response, StoreError, Watcher,
};
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::tests::{Alone, LIMIT};
use super::{Replica, gate};

/// For how long a test watches that nothing happens.
const MOMENT: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counter {
    count: u32,
}

struct Fixture {
    server: Alone,
    client: Client,
    counters: Collection<Counter>,
}

impl Fixture {
    /// A server that announces this version.
    async fn start(version: u32) -> Self {
        let server = Alone::start().await;
        let mut member = Member::clone(&server.members.borrow()[0]);
        member.tags.insert(VERSION_TAG.to_owned(), version.to_string());
        server.members.send_replace([Arc::new(member)].into());
        let client = Client::local(server.replica.clone());
        let node = Node { name: "n1".into(), address: "127.0.0.1".into(), ..Node::default() };
        let registration = Registration { node, ..Registration::default() };
        client.write(Command::Register(Box::new(registration))).await.unwrap();
        Self { counters: Collection::new(&client, "counter/"), server, client }
    }

    async fn apply(&self, operation: Operation) -> Index {
        match self.client.transact([operation]).await.unwrap() {
            Outcome::Applied(index) => index,
            Outcome::Refused => panic!("the store refuses it"),
        }
    }

    async fn is_refused(&self, operation: Operation) -> bool {
        self.client.transact([operation]).await.unwrap() == Outcome::Refused
    }

    async fn set(&self, name: &str, count: u32) -> Index {
        self.apply(self.counters.set(name, &Counter { count })).await
    }

    async fn set_text(&self, name: &str, text: &'static str) {
        self.apply(Collection::new(&self.client, "counter/").set(name, &Raw(text.into()))).await;
    }

    async fn lease(&self) -> Lease {
        let options = LeaseOptions { purpose: "a test", node: "n1", ttl: LIMIT };
        Lease::create(&self.client, options).await.unwrap()
    }

    async fn read(&self, query: Query) -> Answer {
        Answer::clone(&self.client.read(query, ReadOptions::default()).await.unwrap().answer)
    }

    async fn backup(&self) -> Backup {
        let Answer::Backup(backup) = self.read(Query::Backup).await else { panic!("no backup") };
        *backup
    }
}

/// The next changes, each as `NAME BEFORE AFTER`.
async fn next(watcher: &mut Watcher<Counter>) -> Vec<String> {
    let count = |it: Option<Counter>| it.map_or("-".to_owned(), |it| it.count.to_string());
    let show =
        |Change { name, before, after }| format!("{name} {} {}", count(before), count(after));
    timeout(LIMIT, watcher.next()).await.expect("a change").into_iter().map(show).collect()
}

#[tokio::test]
async fn updates_at_the_same_time_all_count_and_keep_unknown_fields() {
    let it = Fixture::start(2).await;
    it.set_text("a", r#"{"count":0,"later":[1]}"#).await;
    let add = |counter: &mut Counter| {
        counter.count += 1;
        Ok::<_, StoreError>(())
    };
    for result in join_all((0..10).map(|_| it.counters.update("a", &[], add))).await {
        result.unwrap();
    }
    let raw = Collection::<Raw>::new(&it.client, "counter/").get("a").await.unwrap().unwrap();
    assert_eq!(raw.value.0, r#"{"count":10,"later":[1]}"#);

    it.set_text("a", r#"{"count":"many"}"#).await;
    let refused = it.counters.update("a", &[], add).await;
    assert!(matches!(refused, Err(StoreError::Unknown(_))), "{refused:?}");
    assert_eq!(
        it.read(Query::KvTree(String::new())).await,
        Answer::Kv(Vec::new()),
        "they are reserved"
    );
    it.server.end().await;
}

#[tokio::test]
async fn a_transaction_with_a_stale_record_changes_nothing() {
    let it = Fixture::start(2).await;
    it.set("a", 1).await;
    let (read, counters) = (it.counters.get("a").await.unwrap().unwrap(), &it.counters);
    it.apply(counters.set("a", &read.value).with_new_version()).await;
    for stale in [
        counters.save("a", Some(&read), &read.value),
        counters.save("a", None, &read.value),
        counters.expect("a", Some(&read)),
        counters.expect("a", None),
        counters.remove_unchanged("a", &read),
    ] {
        let outcome = it.client.transact([counters.set("b", &read.value), stale.clone()]).await;
        assert_eq!(outcome, Ok(Outcome::Refused), "{stale:?}");
    }
    assert_eq!(counters.list().await.unwrap().into_keys().collect::<Vec<_>>(), ["a"]);
    it.server.end().await;
}

/// Servers of version 1 send all records each time.
#[tokio::test]
async fn a_watcher_reports_only_differences_also_after_a_gap_or_a_restore() {
    for version in [1, 2] {
        let it = Fixture::start(version).await;
        let mut watcher = it.counters.watch();
        assert_eq!(next(&mut watcher).await, [""; 0]);
        for name in ["a", "b", "c"] {
            it.set(name, 1).await;
        }
        assert_eq!(next(&mut watcher).await, ["a - 1", "b - 1", "c - 1"]);
        let backup = it.backup().await;
        it.apply(Collection::new(&it.client, "other/").set("a", &Raw::default())).await;
        timeout(MOMENT, watcher.next()).await.expect_err("another collection has changed");

        it.set("a", 2).await;
        it.apply(it.counters.remove("b")).await;
        assert_eq!(next(&mut watcher).await, ["a 1 2", "b 1 -"]);

        let removed = it.apply(it.counters.remove("c")).await;
        it.client.write(Command::TombstoneReap(removed)).await.unwrap();
        assert_eq!(next(&mut watcher).await, ["c 1 -"], "version {version}");

        it.set("d", 1).await;
        assert_eq!(next(&mut watcher).await, ["d - 1"]);
        it.client.restore(vec![backup]).await.unwrap();
        assert_eq!(next(&mut watcher).await, ["a 2 1", "b - 1", "c - 1", "d 1 -"]);

        it.set_text("a", "later").await;
        it.set("b", 3).await;
        assert_eq!(next(&mut watcher).await, ["b 1 3"]);
        assert!(watcher.is_unreadable("a") && watcher.records().contains_key("a"));
        it.apply(it.counters.clear()).await;
        assert_eq!(next(&mut watcher).await, ["a 1 -", "b 3 -", "c 1 -"]);
        it.server.end().await;
    }
}

#[tokio::test]
async fn the_answer_to_a_watcher_has_only_what_has_changed() {
    let it = Fixture::start(2).await;
    let mut since = Index(0);
    for number in 0..20 {
        since = it.set(&number.to_string(), 1).await;
    }
    it.set("3", 2).await;
    it.apply(it.counters.remove("4")).await;
    let prefix = format!("{RESERVED_PREFIX}counter/");
    for (since, expected) in
        [(since, (1, Some(1))), (Index(0), (19, None)), (Index(9999), (19, None))]
    {
        let answer = it.read(Query::KvChanges { prefix: prefix.clone(), since }).await;
        let Answer::KvChanges { written, deleted, .. } = answer else { panic!("{answer:?}") };
        assert_eq!((written.len(), deleted.map(|keys| keys.len())), expected, "{since:?}");
    }
    it.server.end().await;
}

#[tokio::test]
async fn posts_do_not_reach_the_log() {
    let it = Fixture::start(Feature::Identities.version()).await;
    let before = it.server.replica.status().last_log;
    for number in 0..100_u8 {
        it.client.post("n1", vec![number].into()).await.unwrap();
    }
    assert_eq!(it.client.posts(0).await.unwrap().posts[0].content, [99][..]);
    // The leader's own duties may write a few entries.
    assert!(it.server.replica.status().last_log < before + 10);
    it.server.end().await;
}

/// Sends each request to the server that is current, as after the data folder was replaced.
struct Switch(Arc<Mutex<Replica>>);

impl Backend for Switch {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        let replica = self.0.lock().clone();
        Box::pin(async move { replica.answer(request).await })
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn supports(&self, _: Feature) -> bool {
        true
    }
}

#[tokio::test]
async fn a_watcher_notices_another_history_whose_index_is_lower_or_higher() {
    let (long, short) = (Fixture::start(2).await, Fixture::start(2).await);
    let current = Arc::new(Mutex::new(long.server.replica.clone()));
    let client = Client::local(Switch(Arc::clone(&current)));
    let mut watcher = Collection::new(&client, "counter/").watch();
    long.set("a", 1).await;
    for count in 1..=20 {
        long.set("b", count).await;
    }
    short.set("c", 1).await;
    assert_eq!(next(&mut watcher).await, ["a - 1", "b - 20"]);
    *current.lock() = short.server.replica.clone();
    assert_eq!(next(&mut watcher).await, ["a 1 -", "b 20 -", "c - 1"]);
    *current.lock() = long.server.replica.clone();
    assert_eq!(next(&mut watcher).await, ["a - 1", "b - 20", "c 1 -"]);
    tokio::join!(long.server.end(), short.server.end());
}

#[tokio::test]
async fn a_leader_of_a_later_version_counts_as_one() {
    let it = Fixture::start(2).await;
    let (one, later, value) = (it.lease().await, it.lease().await, Counter::default());
    let first = it.counters.lead("leader", &value, &one).await.unwrap();
    let mut lost = Box::pin(first.lost());
    assert!(timeout(MOMENT, &mut lost).await.is_err());
    let raw = Collection::new(&it.client, "counter/");
    let take_over = [raw.remove("leader"), raw.hold("leader", &Raw("later".into()), later.id())];
    assert!(it.client.transact(take_over).await.unwrap().is_applied());
    timeout(LIMIT, lost).await.unwrap();
    let mut waiting = Box::pin(it.counters.lead("leader", &value, &one));
    assert!(timeout(MOMENT, &mut waiting).await.is_err());
    later.end().await.unwrap();
    assert!(timeout(LIMIT, waiting).await.unwrap().unwrap().fence() > first.fence());
    it.server.end().await;
}

#[tokio::test]
async fn records_end_with_their_lease() {
    let it = Fixture::start(2).await;
    let (lease, other) = (it.lease().await, it.lease().await);
    it.apply(it.counters.hold("a", &Counter::default(), lease.id())).await;
    assert!(it.is_refused(it.counters.hold("a", &Counter::default(), other.id())).await);
    let options = LeaseOptions { purpose: "", node: "n1", ttl: LIMIT };
    let resume = async || Lease::resume(&it.client, Some(lease.id()), options).await.unwrap().id();
    assert_eq!(resume().await, lease.id());
    lease.clone().end().await.unwrap();
    assert_eq!(it.counters.get("a").await.unwrap(), None);
    assert!(matches!(lease.renew().await, Err(LeaseError::Ended)));
    assert_ne!(resume().await, lease.id());
    let unknown = Lease::create(&it.client, LeaseOptions { node: "n2", ..options }).await;
    assert!(matches!(unknown, Err(LeaseError::Refused(_))));
    it.server.end().await;
}

#[tokio::test]
async fn the_fence_rises_with_each_leader_and_after_a_restore() {
    let it = Fixture::start(2).await;
    let (one, two, value) = (it.lease().await, it.lease().await, Counter::default());
    let first = it.counters.lead("leader", &value, &one).await.unwrap();
    let backup = it.backup().await;
    let mut waiting = Box::pin(it.counters.lead("leader", &value, &two));
    assert!(timeout(MOMENT, &mut waiting).await.is_err(), "the first one leads");
    timeout(MOMENT, first.lost()).await.expect_err("the first one leads");
    it.apply(first.guard()).await;

    one.clone().end().await.unwrap();
    let second = timeout(LIMIT, waiting).await.unwrap().unwrap();
    assert!(second.fence() > first.fence());
    assert!(it.is_refused(first.guard()).await);
    timeout(LIMIT, first.lost()).await.unwrap();

    it.client.restore(vec![backup]).await.unwrap();
    timeout(LIMIT, second.lost()).await.unwrap();
    let third = it.counters.lead("leader", &value, &one).await.unwrap();
    assert!(third.fence() > second.fence());
    assert!(it.is_refused(first.guard()).await && it.is_refused(second.guard()).await);

    third.resign().await.unwrap();
    one.clone().end().await.unwrap();
    assert!(matches!(it.counters.lead("leader", &value, &one).await, Err(LeaseError::Ended)));
    it.server.end().await;
}

#[tokio::test]
async fn an_older_server_does_not_count_as_one_in_a_linked_cluster() {
    let version = Feature::Datacenters.version();
    let fixture = Fixture::start(version).await;
    let key = Collection::new(&fixture.client, "datacenters/").set("key", &Counter::default());
    fixture.apply(key).await;
    let own = Arc::clone(&fixture.server.members.borrow()[0]);
    let (id, name) = ("old".to_owned(), "old".to_owned());
    let mut old = Member { id, name, raft: own.raft + 1, ..Member::clone(&own) };
    old.tags.insert(VERSION_TAG.to_owned(), (version - 1).to_string());
    fixture.server.members.send_replace([own, Arc::new(old)].into());
    let members = fixture.server.replica.inner.members();
    assert_eq!(members.iter().map(|member| member.is_server()).collect::<Vec<_>>(), [true, false]);
    assert!(fixture.client.supports(Feature::Datacenters));
    fixture.server.end().await;
}

#[tokio::test]
async fn a_command_with_an_added_field_waits_for_all_servers() {
    /// [`Command`] in a release that has added a field to its first variant.
    #[derive(Serialize)]
    enum GrownCommand {
        Tick {
            #[serde(with = "codec::Added::<SERVER_VERSION>")]
            reason: u8,
        },
    }

    // With upgraded servers, the command passes the gate for versions. It fails later, because the real `Command`
    // lacks the field.
    for (version, refusal) in
        [(SERVER_VERSION - 1, gate::not_upgraded()), (SERVER_VERSION, gate::unreadable())]
    {
        let fixture = Fixture::start(version).await;
        let inner = &fixture.server.replica.inner;

        let unset = codec::to_bytes(&GrownCommand::Tick { reason: 0 });
        inner.write_encoded(unset).await.unwrap();

        let set = codec::to_bytes(&GrownCommand::Tick { reason: 1 });
        assert_eq!(inner.write_encoded(set).await, Err(refusal));
        fixture.server.end().await;
    }
}

/// The gate doesn't decode the command of a keyspace, and this one would stop every server.
#[tokio::test]
async fn a_command_in_an_encoding_of_a_later_version_is_refused() {
    let fixture = Fixture::start(SERVER_VERSION + 1).await;
    let operation = SpaceOperation::Discard { id: 0 };
    let mut command = codec::encode(&Command::Space { space: Space::ETCD, version: 1, operation });
    command[0] = u8::try_from(SERVER_VERSION + 1).unwrap();

    let written = fixture.server.replica.inner.write_encoded(command.into()).await;
    assert_eq!(written, Err(gate::unreadable()));
    fixture.server.end().await;
}

#[tokio::test]
async fn a_large_command_needs_servers_that_can_read_it() {
    for (feature, is_read) in [(Feature::ZooKeeper, false), (Feature::LargeEntries, true)] {
        let fixture = Fixture::start(feature.version()).await;
        let tree = fixture.server.replica.space::<zookeeper_tree::Tree>();
        let keys = fixture.server.replica.space::<etcd_v3::Keyspace>();
        keys.write(vec![0; 3 << 20].into()).await.unwrap();
        assert_eq!(tree.write(vec![0; 3 << 20].into()).await.is_ok(), is_read);
        assert_eq!(keys.write(vec![0; 4 << 20].into()).await.is_ok(), is_read);
        drop((tree, keys));
        fixture.server.end().await;
    }
}

#[tokio::test]
async fn renewals_of_a_lease_share_entries_of_the_log() {
    let fixture = Fixture::start(Feature::SlowServers.version()).await;
    let options = LeaseOptions { purpose: "a test", node: "n1", ttl: Duration::from_secs(9) };
    let lease = Lease::create(&fixture.client, options).await.unwrap();
    let entries = || fixture.server.replica.status().last_log;

    let before = entries();
    for _ in 0..200 {
        lease.renew().await.unwrap();
    }
    assert!(entries() - before < 100, "{} entries", entries() - before);
    fixture.server.end().await;
}

#[tokio::test]
async fn a_lease_does_not_end_while_its_renewal_waits_at_the_leader() {
    let fixture = Fixture::start(Feature::SlowServers.version()).await;
    let inner = &fixture.server.replica.inner;
    let options = LeaseOptions { purpose: "a test", node: "n1", ttl: Duration::from_secs(1) };
    let waiting = Lease::create(&fixture.client, options).await.unwrap();

    // Nothing polls this renewal after its arrival.
    let mut renewal = Box::pin(waiting.renew());
    assert!(futures::poll!(&mut renewal).is_pending());

    // This lease has the later deadline.
    let silent = Lease::create(&fixture.client, options).await.unwrap();
    let ends = async {
        while inner.view.session(silent.id()).is_some() {
            tokio::time::sleep(MOMENT).await;
        }
    };
    timeout(LIMIT, ends).await.unwrap();
    assert!(inner.view.session(waiting.id()).is_some());
    fixture.server.end().await;
}
