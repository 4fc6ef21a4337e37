//! Tests of the reads of a single server, with a real disk and a real socket.

use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::{
    Autopilot, COMMANDS, COMMANDS_TAG, Command, Consistency, Index, KvOp, KvVerb, Member,
    MemberList, MemberStatus, Query, ReadOptions,
};
use base::telemetry::Metrics;
use base::time;
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::leader::ROUND;
use super::{Options, Replica, start};

/// The timeout of each step of these tests. It is shorter than a blocking read without a change.
pub(super) const LIMIT: Duration = Duration::from_secs(10);
const WAIT: Duration = Duration::from_mins(5);
const ID: &str = "00000000-0000-0000-0000-000000000001";

/// A cluster of one server.
pub(super) struct Alone {
    pub(super) replica: Replica,
    tasks: Tasks,
    pub(super) members: watch::Sender<MemberList>,
    _dismissed: mpsc::Receiver<String>,
    _dir: TempDir,
}

impl Alone {
    pub(super) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (dismiss, dismissed) = mpsc::channel(1);
        let options = Options {
            dir: dir.path().to_owned(),
            number: 1,
            id: ID.to_owned(),
            name: "n1".to_owned(),
            address: format!("127.0.0.1:{port}"),
            datacenter: "dc1".to_owned(),
            expect: 1,
            heartbeat: Duration::from_millis(50),
            election: (Duration::from_millis(200), Duration::from_millis(400)),
            leader_hold: LIMIT,
            wait_default: WAIT,
            wait_max: WAIT,
            snapshot_every: 1_000,
            snapshot_pause: Duration::ZERO,
            keep_behind: 1_000,
            segment_bytes: raft::Options::SEGMENT_BYTES,
            autopilot: Autopilot::default(),
            reconnect_timeout: Duration::from_hours(72),
            dismiss,
            runtime: tokio::runtime::Handle::current(),
            sync: raft::Sync::Always,
            wire: None,
            metrics: Metrics::new(),
        };
        let (members, seen) = watch::channel(MemberList::from([Arc::new(member(port))]));
        let tasks = Tasks::new();
        let replica = start(options, listener.into(), seen, &tasks).await.unwrap();
        Self { replica, tasks, members, _dismissed: dismissed, _dir: dir }
    }

    async fn set(&self, key: &str, value: &str) -> Index {
        let verb = KvVerb::Set { value: Bytes::copy_from_slice(value.as_bytes()), flags: 0 };
        let command = Command::Kv(KvOp { key: key.to_owned(), verb });
        let written = timeout(LIMIT, self.replica.write(&command)).await;
        written.expect("a single server soon leads").expect("it writes").index
    }

    async fn read(&self, key: &str, after: Option<Index>) -> Index {
        let options = ReadOptions { after, ..ReadOptions::default() };
        let read = timeout(LIMIT, self.replica.read(Query::Kv(key.to_owned()), options)).await;
        read.expect("there is a change").expect("it reads").index
    }

    /// Waits until the age of the state is known and is at least `least`.
    async fn ages(&self, least: Duration) {
        let age = || self.replica.inner.state_age.age();
        let aged = async {
            while age() == Duration::MAX || age() < least {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(LIMIT, aged).await.expect("its age becomes known");
    }

    /// Each test calls this, because RocksDB may abort a process that ends while a database is open.
    pub(super) async fn end(self) {
        self.tasks.stop(LIMIT).await;
        self.replica.stop().await;
    }
}

fn member(port: u16) -> Member {
    Member {
        id: ID.to_owned(),
        name: "n1".to_owned(),
        address: "127.0.0.1".to_owned(),
        port: 8301,
        server_port: port,
        datacenter: "dc1".to_owned(),
        expect: 1,
        bootstrapped: false,
        tags: [("role".to_owned(), "consul".to_owned())].into(),
        status: MemberStatus::Alive,
        generation: 1,
        raft: 1,
    }
}

#[tokio::test]
async fn a_blocking_read_that_is_behind_returns_at_once() {
    let server = Alone::start().await;
    server.set("a", "1").await;
    let newest = server.set("a", "2").await;
    for behind in 1..newest.0 {
        assert_eq!(server.read("a", Some(Index(behind))).await, newest, "after {behind}");
    }
    server.end().await;
}

/// The write waits for the election, so it is ahead of the leader's own first commands.
#[tokio::test]
async fn the_first_write_has_a_higher_index_than_the_empty_store() {
    let server = Alone::start().await;
    let first = server.set("a", "1").await;
    assert!(first.shown() > Index(0).shown(), "{first:?}");
    server.end().await;
}

/// As during an upgrade from the first release, whose servers announce no number of commands.
#[tokio::test]
async fn a_cluster_gets_its_id_when_all_servers_can_read_the_command() {
    let server = Alone::start().await;
    server.set("a", "1").await;
    let stored = async || {
        while server.replica.cluster().is_none() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(ROUND * 3, stored()).await.expect_err("a server may not know the command");
    assert!(server.replica.is_forming());
    let mut upgraded = Member::clone(&server.members.borrow()[0]);
    upgraded.tags.insert(COMMANDS_TAG.to_owned(), COMMANDS.to_string());
    server.members.send_replace([Arc::new(upgraded)].into());
    timeout(LIMIT, stored()).await.expect("the leader stores an id");
    assert!(!server.replica.is_forming());
    server.end().await;
}

#[tokio::test]
async fn the_leader_refuses_a_command_that_a_server_cannot_read() {
    let server = Alone::start().await;
    let before = server.set("a", "1").await;
    let too_new = base::codec::to_bytes(&Command::ClusterId(uuid::Uuid::nil()));
    for command in [too_new, Bytes::from_static(&[1, 200])] {
        let answer = server.replica.answer(client::Request::Write(command)).await;
        let is_refused = matches!(&answer, Err(base::model::Unavailable::NotApplied(_)));
        assert!(is_refused, "{answer:?}");
    }
    assert_eq!(server.replica.cluster(), None);
    assert!(server.set("a", "2").await > before, "the server goes on");
    server.end().await;
}

#[tokio::test]
async fn an_answer_has_the_index_of_its_own_last_change() {
    let server = Alone::start().await;
    let first = server.set("a", "1").await;
    let second = server.set("b", "2").await;
    assert!(first < second);
    assert_eq!(server.read("a", None).await, first, "and not that of another key");
    assert_eq!(server.read("b", Some(first)).await, second);
    server.end().await;
}

/// The barriers of the background task are enough.
#[tokio::test]
async fn the_age_of_the_state_becomes_known_without_a_read() {
    let server = Alone::start().await;
    server.set("a", "1").await;
    server.ages(Duration::ZERO).await;
    server.end().await;
}

/// The server leads, so its last contact is zero. That must not count as the age of the state.
#[tokio::test]
async fn a_stale_read_with_a_bound_runs_a_barrier_if_the_state_is_too_old() {
    let server = Alone::start().await;
    server.set("a", "1").await;
    server.ages(Duration::from_millis(50)).await;
    let asked = time::now();
    let consistency = Consistency::StaleWithin(Duration::from_millis(20));
    let options = ReadOptions { consistency, ..ReadOptions::default() };
    server.replica.read(Query::Kv("a".to_owned()), options).await.expect("it reads");
    assert!(server.replica.inner.state_age.age() <= asked.elapsed(), "the read ran a barrier");
    server.end().await;
}
