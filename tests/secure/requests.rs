//! Every request between nodes, with every kind of certificate.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::Duration;

use access::Denied;
use base::codec;
use base::model::{
    Answer, Backup, Behavior, Command, Consistency, Deregistration, Index, KvEntry, KvOp, KvVerb,
    PreparedId, PreparedQuery, PreparedService, PreparedTemplate, Query, ReadOptions, SessionId,
    SessionSpec, Space, SpaceOperation, TxnOp,
};
use bytes::Bytes;
use client::{Credential, Forwarded, LinkCall, Request, Response};
use portolan::lifecycle::Tasks;
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use uuid::Uuid;

use super::engines::link_to_engines;
use super::fleet::{LIMIT, Member, gossip_key};
use super::peer::Peer;
use crate::harness::{command, is_consul, until};

/// The kinds of callers. Each one may do all that those before it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// It has no key of this cluster.
    Stranger,
    Removed,
    /// It has the gossip key.
    Guest,
    Host,
    /// The host `a1`, whose records the requests name.
    Owner,
    /// No caller over the network, but for the request that servers send to each other.
    Nobody,
}
use Rank::{Guest, Host, Nobody, Owner, Removed, Stranger};

/// The purposes of connections are replication, control, snapshot, that of agents, and that of callbacks.
const RAFT_PURPOSES: u32 = 3;
pub(super) const CALLBACK: u32 = 4;
const AUTHORITY: &str = "\0access/cluster";

#[tokio::test]
async fn each_certificate_gives_only_its_rights() {
    if is_consul() {
        return;
    }
    let (server, foreign) = tokio::join!(Member::create("s1"), Member::create("s1"));
    let line = server.line().await;
    let (owner, other, gone) = tokio::join!(
        Member::join("a1", &line, &[]),
        Member::join("a2", &line, &[]),
        Member::join("a3", &line, &[])
    );
    server.run(&["node", "rm", "a3"]).await;
    let new_line = server.line().await;
    let key = Some(gossip_key(&new_line));
    let peer = |key, host| Peer::new(&server, key, host);
    let guest = peer(key, None).await;
    let is_admitted = || async { guest.send(&Request::Status).await.ok() };
    until("the new key counts", LIMIT, is_admitted).await;
    let wrong_key = command(&["keygen"], &[]).await.1;
    let callers = [
        ("no key", Stranger, peer(None, None).await),
        ("a wrong key", Stranger, peer(Some(wrong_key.trim()), None).await),
        ("the replaced key", Stranger, peer(Some(gossip_key(&line)), None).await),
        ("another cluster's server", Stranger, peer(key, Some(&foreign)).await),
        ("a removed host", Removed, peer(key, Some(&gone)).await),
        ("the gossip key", Guest, guest),
        ("another agent", Host, peer(key, Some(&other)).await),
        ("the agent", Owner, peer(key, Some(&owner)).await),
        ("a server", Host, peer(key, Some(&server)).await),
    ];

    let lease = SessionId::new_lease();
    callers[7].2.send(&write(&Command::SessionCreate(session(lease)))).await.unwrap();
    let mut wrong = Vec::new();
    for (needed, request) in requests(lease) {
        // The owner comes last, because it may end the lease.
        for (name, rank, peer) in callers.iter().filter(|it| it.1 != Owner).chain([&callers[7]]) {
            let answer = peer.send(&request).await;
            let is_between_servers = *name == "a server" && matches!(request, Request::Holder(_));
            if answer.as_ref().is_err_and(|why| is_refusal(why))
                != (*rank < needed && !is_between_servers)
            {
                wrong.push(format!("{name}: {request:?}: {answer:?}"));
            }
            assert!(!format!("{answer:?}").contains("\\0access"), "{name} reads: {answer:?}");
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    for (name, _, peer) in &callers {
        for purpose in 0..RAFT_PURPOSES {
            let opened = peer.open(purpose).await.map(drop);
            assert_eq!(opened.is_ok(), *name == "a server", "{name}, {purpose}: {opened:?}");
        }
    }
    assert!(callers[7].2.open(RAFT_PURPOSES).await.is_ok());
    assert_only_the_called_host_calls_back(&server, &callers).await;
    let unknown = callers[8].2.open(CALLBACK + 1).await.unwrap_err();
    assert!(unknown.starts_with("no connection"), "a purpose is unknown here: {unknown}");
}

/// The agent of the owner runs without `-docker`, so it doesn't answer the call itself.
async fn assert_only_the_called_host_calls_back(server: &Member, callers: &[(&str, Rank, Peer)]) {
    let owner = &callers.iter().find(|it| it.1 == Owner).unwrap().2;
    let calls = Request::Read(Query::KvTree("\0sched/call/a1/".to_owned()), ReadOptions::default());
    let has_calls = async |count| {
        let Ok(Response::Read(read)) = owner.send(&calls).await else { return None };
        matches!(&*read.answer, Answer::Kv(all) if all.len() == count).then_some(())
    };
    assert!(owner.open(CALLBACK).await.is_err(), "accepted without a call");

    let tasks = Tasks::new();
    let link = link_to_engines(&server.socket(), &tasks).await;
    tasks.spawn(async move { drop(link.open("a1").await) });
    until("the host is called", LIMIT, || has_calls(1)).await;
    for (name, _, peer) in callers.iter().filter(|it| it.1 != Owner) {
        assert!(peer.open(CALLBACK).await.is_err(), "accepted from {name}");
    }
    let mut callback = owner.open(CALLBACK).await.unwrap();
    assert!(owner.open(CALLBACK).await.is_err(), "accepted twice");
    until("the call has left the store", LIMIT, || has_calls(0)).await;

    // Without the removal, the server would wait for thirteen seconds before it gave up.
    server.run(&["node", "rm", "a1"]).await;
    let mut received = Vec::new();
    let closed = callback.reader.read_to_end(&mut received);
    assert!(timeout(Duration::from_secs(5), closed).await.is_ok(), "open after a removal");
}

#[tokio::test]
async fn neither_consuls_routes_nor_another_host_end_a_lease() {
    if is_consul() {
        return;
    }
    let server = Member::create("a1").await;
    let host = Peer::new(&server, None, Some(&server)).await;
    let lease = SessionId::new_lease();
    host.send(&write(&Command::SessionCreate(session(lease)))).await.unwrap();
    let lock = KvVerb::Lock { value: Bytes::from("{}"), flags: 0, session: lease };
    host.send(&write(&Command::Kv(operation("\0host/a1", lock)))).await.unwrap();

    // Every host can read the id of a lease.
    let other = Member::join("a2", &server.line().await, &[]).await;
    let other = Peer::new(&server, None, Some(&other)).await;
    let copy = SessionSpec { node: "a2".to_owned(), ..session(lease) };
    drop(other.send(&write(&Command::SessionCreate(copy))).await);
    other.send(&write(&Command::SessionDestroy(lease))).await.unwrap_err();

    let http = server.agent.http();
    for path in ["list", "node/a1", &format!("info/{lease}")] {
        assert_eq!(http.get(&format!("/v1/session/{path}")).await.text(), "[]", "{path}");
    }
    let saved = http.get("/v1/snapshot").await;
    assert!(saved.header("x-portolan-warning").unwrap().contains("only Consul's data"));
    http.put(&format!("/v1/session/destroy/{lease}"), "").await;
    http.put_ok("/v1/catalog/deregister", r#"{"Node": "a1"}"#).await;
    assert_eq!(http.send_bytes("PUT", "/v1/snapshot", saved.body).await.status, 200);

    let record = Request::Read(Query::Kv("\0host/a1".to_owned()), ReadOptions::default());
    let Ok(Response::Read(read)) = host.send(&record).await else { panic!("no answer") };
    let Answer::Kv(entries) = &*read.answer else { panic!("{read:?}") };
    assert_eq!(entries.first().and_then(|entry| entry.session), Some(lease));
    let renewed = host.send(&Request::Renew(lease)).await;
    assert!(matches!(renewed, Ok(Response::Renewed(Some(_)))), "{renewed:?}");
}

fn is_refusal(why: &str) -> bool {
    let all = [Denied::Removed, Denied::NoIdentity, Denied::OfAnotherHost, Denied::OfServers];
    why.starts_with("no connection") || all.iter().any(|denied| denied.to_string() == why)
}

/// Each request, with the lowest rank that may send it.
pub(super) fn requests(lease: SessionId) -> Vec<(Rank, Request)> {
    let (datacenter, credential) = ("dc2".to_owned(), Credential::Anonymous);
    let forwarded = Forwarded { datacenter, credential, call: LinkCall::Status };
    let mut all = vec![
        (Removed, Request::Enrol(Box::default())),
        (Guest, Request::Status),
        (Guest, Request::Health),
        (Guest, Request::Conditions),
        (Guest, Request::Digest),
        (Guest, Request::Findings),
        (Guest, Request::Verify),
        (Guest, Request::AllFindings),
        (Guest, Request::RemoveServer(Uuid::nil().to_string())),
        (Guest, Request::Transfer(Some(Uuid::nil().to_string()))),
        (Guest, Request::Renew(SessionId(Uuid::new_v4()))),
        (Owner, Request::Renew(lease)),
        (Owner, Request::Post("a1".to_owned(), Bytes::new())),
        (Nobody, Request::Posts(0)),
        (Guest, Request::Datacenters),
        (Guest, Request::Forward(Box::new(forwarded))),
        (Nobody, Request::Holder(Bytes::new())),
    ];
    all.extend(complete(commands(lease)).iter().map(|(rank, command)| (*rank, write(command))));
    for (rank, query) in complete(queries()) {
        all.push((rank, Request::Changed(query.clone(), Consistency::default())));
        all.push((rank, Request::Read(query, ReadOptions::default())));
    }
    // A token has the same rights from each host, and none to reserved keys.
    let with_token = all.iter().filter_map(|(rank, request)| {
        let request = request.clone().on_behalf_of(&Credential::Anonymous);
        matches!(request, Request::As(..))
            .then_some((if *rank == Guest { Guest } else { Nobody }, request))
    });
    let with_token: Vec<_> = with_token.collect();
    complete([with_token, all].concat())
}

fn commands(lease: SessionId) -> Vec<(Rank, Command)> {
    let set = |key| operation(key, KvVerb::Set { value: Bytes::from("{}"), flags: 0 });
    let take = KvVerb::Cas { value: Bytes::from("a1"), flags: 0, index: Index(0) };
    let take = operation("\0block/1/1", take);
    let planted = Box::new(Backup { kv: vec![entry(AUTHORITY)], ..Backup::default() });
    let deployment = Backup { kv: vec![entry("\0sched/assign/a1/shop")], ..Backup::default() };
    let ordinary = SessionId(Uuid::new_v4());
    vec![
        (Guest, Command::Kv(set("color"))),
        (Guest, Command::Kv(operation("", KvVerb::DeleteTree))),
        (Host, Command::Kv(set("\0request/a"))),
        (Owner, Command::Kv(set("\0host/a1"))),
        (Owner, Command::Kv(set("\0name/1/web/a1/x"))),
        (Owner, Command::Kv(set("\0name/copy/1/a1/x"))),
        (Owner, Command::Kv(set("\0name/offer/shop:web/a1"))),
        (Nobody, Command::Kv(set("\0name/service/1/a1"))),
        (Nobody, Command::Kv(set("\0name/port/shop:web/a1"))),
        (Owner, Command::Kv(take.clone())),
        (Nobody, Command::Txn(vec![TxnOp::Kv(operation("", KvVerb::DeleteTree)), TxnOp::Kv(take)])),
        (Owner, Command::Kv(operation("\0host/a1", KvVerb::Delete))),
        (Nobody, Command::Kv(operation("\0host/", KvVerb::DeleteTree))),
        (Nobody, Command::Kv(operation("\0", KvVerb::DeleteTree))),
        (Nobody, Command::Kv(set("\0access/host/x"))),
        (Nobody, Command::Kv(set("\0acl/token/x"))),
        (Nobody, Command::Kv(set("\0datacenters/link/x"))),
        (Nobody, Command::Kv(set("\0of-a-later-version"))),
        (Owner, Command::Kv(set("\0sched/status/a1/shop"))),
        (Nobody, Command::Kv(set("\0sched/assign/a1/shop"))),
        (Nobody, Command::Kv(set("\0sched/settings/a1"))),
        (Nobody, Command::Kv(set("\0sched/project/shop"))),
        (Nobody, Command::Kv(operation("\0sched/status/a1/", KvVerb::DeleteTree))),
        (Nobody, Command::Restore(Box::new(deployment))),
        (Owner, Command::Txn(vec![TxnOp::Kv(set("color")), TxnOp::Kv(set("\0host/a1"))])),
        (Nobody, Command::Txn(vec![TxnOp::Kv(operation(AUTHORITY, KvVerb::Get))])),
        (Guest, Command::SessionCreate(session(ordinary))),
        (Guest, Command::SessionDestroy(ordinary)),
        (Owner, Command::SessionCreate(session(SessionId::new_lease()))),
        (Owner, Command::SessionDestroy(lease)),
        (Guest, Command::Register(Box::default())),
        (Guest, Command::Deregister(Deregistration::default())),
        (Guest, Command::CheckUpdate(Vec::new())),
        (Guest, Command::PreparedCreate(prepared())),
        (Guest, Command::PreparedUpdate(prepared())),
        (Guest, Command::PreparedDelete(prepared().id)),
        (Guest, Command::CoordinateUpdate(Vec::new())),
        (Guest, Command::Autopilot { settings: Box::default(), index: None }),
        (Guest, Command::Restore(Box::default())),
        (Guest, Command::RestorePart { id: 1, part: 0, records: Box::default() }),
        (Guest, Command::RestoreParts { id: 1, parts: 1 }),
        (Nobody, Command::Restore(planted.clone())),
        (Nobody, Command::RestorePart { id: 2, part: 0, records: planted }),
        (Nobody, Command::RestoreAll { id: 2, parts: 1 }),
        (
            Nobody,
            Command::Space {
                space: Space::ETCD,
                version: 1,
                operation: SpaceOperation::Discard { id: 2 },
            },
        ),
        (Nobody, Command::Tick),
        (Nobody, Command::SessionExpire { id: lease, sequence: 0 }),
        (Nobody, Command::TombstoneReap(Index(1))),
        (Nobody, Command::ClusterId(Uuid::nil())),
        // The queries that follow meet a key that comes before the reserved ones.
        (Guest, Command::Kv(set(""))),
    ]
}

fn queries() -> Vec<(Rank, Query)> {
    let mut all = Vec::new();
    let keys = [(Guest, "a"), (Host, "\0host/"), (Nobody, "\0"), (Nobody, AUTHORITY)];
    for (rank, key) in keys.into_iter().chain([
        (Nobody, "\0acl/"),
        (Nobody, "\0datacenters/key"),
        (Nobody, "\0sched/"),
        (Nobody, "\0sched/project/shop"),
        (Guest, ""),
    ]) {
        let prefix = || key.to_owned();
        all.push((rank, Query::Kv(prefix())));
        all.push((rank, Query::KvTree(prefix())));
        all.push((rank, Query::KvKeys { prefix: prefix(), separator: String::new() }));
        all.push((rank, Query::Txn(vec![TxnOp::Kv(operation(key, KvVerb::GetTree))])));
        let rank = if key.is_empty() { Nobody } else { rank };
        all.push((rank, Query::KvChanges { prefix: prefix(), since: Index(0) }));
    }
    // A host reads a description with secrets only by its full key.
    let blobs = || "\0sched/blob/shop/".to_owned();
    all.extend([
        (Host, Query::Kv(blobs() + "0123")),
        (Nobody, Query::KvTree(blobs())),
        (Nobody, Query::KvKeys { prefix: blobs(), separator: String::new() }),
        (Nobody, Query::KvChanges { prefix: blobs(), since: Index(0) }),
        (Nobody, Query::Txn(vec![TxnOp::Kv(operation(&blobs(), KvVerb::GetTree))])),
        (Owner, Query::KvTree("\0sched/assign/a1/".to_owned())),
    ]);
    let by_name = [
        Query::NodeSessions,
        Query::CatalogService,
        Query::HealthService,
        Query::NodeServices,
        Query::NodeChecks,
        Query::ServiceChecks,
        Query::ChecksInState,
        Query::NodesByAddress,
        Query::InstancesByAddress,
        Query::ConnectService,
        Query::Resolve,
        Query::NodeCoordinates,
    ];
    let others = [
        Query::Session(SessionId(Uuid::nil())),
        Query::Sessions,
        Query::Nodes,
        Query::Services,
        Query::Backup,
        Query::Prepared(prepared().id),
        Query::AllPrepared,
        Query::Execute { name: "a".to_owned(), connect: false },
        Query::Coordinates,
        Query::CoordinatesOf(Vec::new()),
        Query::Autopilot,
    ];
    let open = by_name.map(|query| query("a1".to_owned())).into_iter().chain(others);
    all.extend(open.map(|query| (Guest, query)));
    all
}

/// Panics unless the samples have every variant. The error for an unknown variant lists the known ones.
fn complete<T: Debug + DeserializeOwned>(samples: Vec<(Rank, T)>) -> Vec<(Rank, T)> {
    let error = serde_json::from_str::<T>("\"?\"").unwrap_err().to_string();
    let known: BTreeSet<_> = error.split('`').skip(3).step_by(2).map(str::to_owned).collect();
    let name =
        |sample: &T| format!("{sample:?}").chars().take_while(char::is_ascii_alphabetic).collect();
    assert_eq!(samples.iter().map(|(_, sample)| name(sample)).collect::<BTreeSet<String>>(), known);
    samples
}

pub(super) fn write(command: &Command) -> Request {
    Request::Write(codec::to_bytes(command))
}

pub(super) fn operation(key: &str, verb: KvVerb) -> KvOp {
    KvOp { key: key.to_owned(), verb }
}

pub(super) fn entry(key: &str) -> KvEntry {
    let (key, value, index) = (key.into(), Bytes::new(), Index(1));
    KvEntry { key, value, flags: 0, session: None, lock_index: 0, create: index, modify: index }
}

pub(super) fn session(id: SessionId) -> SessionSpec {
    SessionSpec {
        name: "test".to_owned(),
        behavior: Behavior::Delete,
        ttl_ms: Some(600_000),
        ttl_text: "600s".to_owned(),
        ..SessionSpec::new(id, "a1".to_owned())
    }
}

fn prepared() -> Box<PreparedQuery> {
    Box::new(PreparedQuery {
        id: PreparedId(Uuid::nil()),
        name: String::new(),
        session: None,
        token: String::new(),
        template: PreparedTemplate::default(),
        service: PreparedService::default(),
        dns_ttl: String::new(),
        dns_ttl_ms: None,
        create: Index(0),
        modify: Index(0),
    })
}
