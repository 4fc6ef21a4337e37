//! Projects in one real state machine.

use std::sync::Arc;
use std::time::Duration;

use base::codec;
use base::model::{
    Answer, ClusterTime, Command, Consistency, Deregistration, Envelope, Feature, Index, KvOp,
    KvVerb, Node, Query, Read, ReadOptions, RecordVerb, Refusal, Registration, Renewal, Reply,
    SessionId, TxnError, TxnOp, Unavailable, Written,
};
use bytes::Bytes;
use client::{Backend, Client, Request, Response};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use server::store::{Store, View};
use tempfile::TempDir;

use super::scope::{Result, Scope, out_of_scope};
use super::sessions::{SESSIONS_MAX, Sessions};
use super::usage::{BYTES_MAX, KEYS_MAX};
use crate::session::{AgentSettings, spec};

#[derive(Clone)]
struct Cluster {
    store: Arc<Mutex<Store>>,
    view: View,
    _folder: Arc<TempDir>,
}

impl Cluster {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (store, view) = Store::open(&folder.path().join("state")).unwrap();
        Self { store: Arc::new(Mutex::new(store)), view, _folder: Arc::new(folder) }
    }

    fn project(&self, name: &str) -> Client {
        Client::local(Scope::new(&Client::local(self.clone()), name, ("h1", name)))
    }

    fn apply(&self, at: ClusterTime, renewals: Vec<Renewal>, command: &Command) -> Written {
        let envelope = Envelope { at, renewals, command: codec::to_bytes(command) };
        let applied = self.store.lock().apply(&[codec::to_bytes(&envelope)], "position".into());
        applied.unwrap().replies.remove(0)
    }

    fn pass(&self, seconds: u64) {
        let now = self.view.clock().after(Duration::from_secs(seconds));
        for command in self.view.due(now, 100).iter().chain([&Command::Tick]) {
            self.apply(now, Vec::new(), command);
        }
    }
}

impl Backend for Cluster {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response>> {
        let at = self.view.clock();
        Box::pin(std::future::ready(Ok(match request {
            Request::Write(command) => {
                Response::Written(self.apply(at, Vec::new(), &codec::decode(&command).unwrap()))
            }
            Request::Read(query, _) => {
                let found = self.view.query(&query);
                Response::Read(Read {
                    answer: found.answer,
                    index: found.index,
                    known_leader: true,
                    last_contact: Duration::ZERO,
                })
            }
            Request::Renew(id) => {
                self.apply(at, vec![Renewal { id, at }], &Command::Tick);
                Response::Renewed(self.view.session(id))
            }
            other => panic!("{other:?}"),
        })))
    }

    fn changed_now(&self, _query: &Query, _consistency: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn supports(&self, _feature: Feature) -> bool {
        true
    }
}

fn set(bytes: usize) -> KvVerb {
    KvVerb::Set { value: vec![0; bytes].into(), flags: 0 }
}

fn lock(session: SessionId) -> KvVerb {
    KvVerb::Lock { value: Bytes::new(), flags: 0, session }
}

fn operation(key: &str, verb: KvVerb) -> TxnOp {
    TxnOp::Kv(KvOp { key: key.to_owned(), verb })
}

async fn write(client: &Client, key: &str, verb: KvVerb) -> Result<Reply> {
    Ok(client.write(Command::Kv(KvOp { key: key.to_owned(), verb })).await?.reply)
}

async fn create(client: &Client, body: Value) -> Result<SessionId> {
    let agent = AgentSettings { node: "h1", ttl_min: Duration::ZERO };
    let spec = spec(&body, SessionId(uuid::Uuid::nil()), agent).unwrap();
    let Reply::Session(id) = client.write(Command::SessionCreate(spec)).await?.reply else {
        panic!("no session")
    };
    Ok(id)
}

/// All keys with their holders.
async fn keys(client: &Client) -> Vec<(String, Option<SessionId>)> {
    let read = client.read(Query::KvTree(String::new()), ReadOptions::default()).await.unwrap();
    let Answer::Kv(all) = &*read.answer else { panic!("{read:?}") };
    all.iter().map(|entry| (entry.key.to_string(), entry.session)).collect()
}

async fn sessions(client: &Client) -> Vec<SessionId> {
    let read = client.read(Query::Sessions, ReadOptions::default()).await.unwrap();
    let Answer::Sessions(all) = &*read.answer else { panic!("{read:?}") };
    all.iter().map(|session| session.spec.id).collect()
}

#[tokio::test]
async fn others_reach_neither_the_keys_nor_the_sessions_of_a_project() {
    let cluster = Cluster::new();
    let shop = cluster.project("shop2");
    let id = create(&shop, json!({"TTL": "10s"})).await.unwrap();
    write(&shop, "leader", lock(id)).await.unwrap();
    for other in [cluster.project("shop"), Client::local(cluster.clone())] {
        assert_eq!(keys(&other).await, []);
        assert_eq!(sessions(&other).await, []);
        assert_eq!(other.renew(id).await, Ok(None));
        assert_eq!(
            write(&other, "leader", lock(id)).await,
            Ok(Reply::Refused(Refusal::NoSuchSession(id)))
        );
        other.write(Command::SessionDestroy(id)).await.unwrap();
        write(&other, "", KvVerb::DeleteTree).await.unwrap();
    }
    assert_eq!(keys(&shop).await, [("leader".to_owned(), Some(id))]);
    assert_eq!(sessions(&shop).await, [id]);

    let is_held = operation("leader", KvVerb::CheckSession { session: id.to_string() });
    let written = shop.write(Command::Txn(vec![is_held, operation("none", KvVerb::Get)])).await;
    let error = TxnError { op: 1, what: Refusal::KeyMissing("none".to_owned()) };
    assert_eq!(written.unwrap().reply, Reply::Txn(Err(vec![error])));

    let of_node = vec![TxnOp::Node { verb: RecordVerb::Get, node: Box::default() }];
    assert_eq!(shop.write(Command::Txn(of_node.clone())).await, Err(out_of_scope()));
    for query in [Query::Txn(of_node), Query::Nodes, Query::Backup] {
        assert_eq!(shop.read(query, ReadOptions::default()).await, Err(out_of_scope()));
    }
}

#[tokio::test]
async fn a_session_outlasts_its_node_and_ends_without_renewals() {
    let cluster = Cluster::new();
    let agent = Client::local(cluster.clone());
    let node = Node { name: "h1".into(), address: "127.0.0.1".into(), ..Node::default() };
    agent
        .write(Command::Register(Box::new(Registration { node, ..Registration::default() })))
        .await
        .unwrap();
    let shop = cluster.project("shop");
    for body in [json!({"Checks": ["web"]}), json!({"Node": "h2"})] {
        assert!(matches!(create(&shop, body).await, Err(Unavailable::Denied(_))));
    }
    let with_ttl = create(&shop, json!({"TTL": "20s"})).await.unwrap();
    let without = create(&shop, json!({})).await.unwrap();
    let leave = Deregistration { node: "h1".to_owned(), ..Deregistration::default() };
    agent.write(Command::Deregister(leave)).await.unwrap();
    cluster.pass(30);
    shop.renew(with_ttl).await.unwrap().unwrap();
    cluster.pass(25);
    assert_eq!(sessions(&shop).await.len(), 2);
    for (container, expected) in [("shop", vec![without]), ("another", vec![])] {
        Sessions::new(&agent, "shop", "h1", container).renew_hidden().await.unwrap();
        cluster.pass(35);
        assert_eq!(sessions(&shop).await, expected);
    }
}

#[tokio::test]
async fn the_limits_hold_for_all_containers_together() {
    let cluster = Cluster::new();
    let [one, other] = ["shop"; 2].map(|name| cluster.project(name));
    write(&one, "a", set(BYTES_MAX - 100)).await.unwrap();
    write(&other, "b", set(100)).await.unwrap_err();
    write(&one, "a", KvVerb::Delete).await.unwrap();
    let many = (0..KEYS_MAX).map(|number| operation(&number.to_string(), set(1)));
    other.write(Command::Txn(many.collect())).await.unwrap();
    write(&one, "b", set(1)).await.unwrap_err();
    write(&one, "0", set(2)).await.unwrap();

    for _ in 0..SESSIONS_MAX {
        create(&one, json!({})).await.unwrap();
    }
    create(&other, json!({})).await.unwrap_err();
    other.write(Command::SessionDestroy(sessions(&other).await[0])).await.unwrap();
    create(&other, json!({})).await.unwrap();
}
