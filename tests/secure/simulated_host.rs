//! Hosts that are tasks of the test's process. Each joins with the join line, has its own certificate and
//! TLS connection, and runs the scheduler's real `HostAgent` over a simulated Engine. None takes part in
//! gossip, or has networks or a catalog.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::{Follower, Identity, Options};
use base::codec;
use base::lifecycle::Tasks;
use base::model::{
    self, Answer, Command, Consistency, Feature, Index, KvOp, KvVerb, MemberList, MemberStatus,
    Query, Reply, SCHEDULER_PREFIX, TxnOp, Unavailable, Written,
};
use base::seal::{Keyring, Streams};
use client::{Backend, Client, Remote, RemoteOptions, Request, Response};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use host::HostAgent;
use host::simulated::Engine;
use parking_lot::Mutex;
use server::replica::ServerClient;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use super::fleet::{LIMIT, Member, gossip_key};
use crate::harness::until;

/// How long the Engine takes to pull an image, and to create or start a container.
const ENGINE_LATENCY: Duration = Duration::from_millis(20);

/// What the hosts have exchanged with the servers.
#[derive(Clone, Default)]
pub(super) struct Traffic(Arc<Mutex<Counts>>);

/// Numbers of containers by project, and then by the key of a host's record.
type Tally = BTreeMap<String, BTreeMap<String, usize>>;

#[derive(Default)]
struct Counts {
    writes: usize,
    renewals: usize,
    leases: usize,
    /// The longest wait for the answer to a renewal.
    slowest_renewal: Duration,
    assigned: Tally,
    running: Tally,
    /// For each project: its newest assignment, and when the first host has read one of that index.
    newest: BTreeMap<String, (Index, Instant)>,
}

impl Counts {
    fn note_status(&mut self, key: &str, value: &[u8]) {
        tally(&mut self.running, "status/", (key, value), r#""phase":"running""#);
    }
}

impl Traffic {
    pub(super) fn writes(&self) -> usize {
        self.0.lock().writes
    }

    pub(super) fn renewals(&self) -> usize {
        self.0.lock().renewals
    }

    /// How many leases the hosts have got. A host needs a new one after its last has ended.
    pub(super) fn leases(&self) -> usize {
        self.0.lock().leases
    }

    /// The longest wait for the answer to a renewal since the last call.
    pub(super) fn take_slowest_renewal(&self) -> Duration {
        std::mem::take(&mut self.0.lock().slowest_renewal)
    }

    /// The containers whose orders have reached their hosts.
    pub(super) fn assigned(&self, project: &str) -> usize {
        self.0.lock().assigned.get(project).map_or(0, |all| all.values().sum())
    }

    /// A time at which the store had all assignments that hosts have read so far.
    pub(super) fn stored_at(&self, project: &str) -> Instant {
        self.0.lock().newest[project].1
    }

    /// The containers that run according to the reports that the store has acknowledged.
    pub(super) fn running(&self, project: &str) -> usize {
        self.0.lock().running.get(project).map_or(0, |all| all.values().sum())
    }

    fn note(&self, request: &Request, response: &Response, took: Duration) {
        match (request, response) {
            (Request::Renew(_), _) => {
                let mut counts = self.0.lock();
                counts.renewals += 1;
                counts.slowest_renewal = counts.slowest_renewal.max(took);
            }
            (_, Response::Written(Written { reply: Reply::Session(_), .. })) => {
                self.0.lock().leases += 1;
            }
            (Request::Write(command), _) => {
                let mut counts = self.0.lock();
                counts.writes += 1;
                let Ok(Command::Txn(operations)) = codec::decode(command) else { return };
                for operation in operations {
                    if let TxnOp::Kv(KvOp { key, verb: KvVerb::Set { value, .. } }) = operation {
                        counts.note_status(&key, &value);
                    }
                }
            }
            (_, Response::Read(read)) => {
                // After a write without an answer, a host reads its reports and doesn't repeat those that it finds.
                if let Answer::Kv(entries) = &*read.answer {
                    for entry in entries {
                        self.0.lock().note_status(&entry.key, &entry.value);
                    }
                }
                let Answer::KvChanges { written, .. } = &*read.answer else { return };
                for entry in written {
                    let record = (&*entry.key, &*entry.value);
                    let mut counts = self.0.lock();
                    tally(&mut counts.assigned, "assign/", record, r#""wanted":"#);
                    let project = entry.key.rsplit('/').next().unwrap().to_owned();
                    let seen = (entry.modify, Instant::now());
                    let newest = counts.newest.entry(project).or_insert(seen);
                    *newest = if newest.0 < seen.0 { seen } else { *newest };
                }
            }
            _ => {}
        }
    }
}

/// Counts a text in a record of this kind. To decode the record would take time from the hosts.
fn tally(tally: &mut Tally, kind: &str, (key, value): (&str, &[u8]), text: &str) {
    let name = key.strip_prefix(SCHEDULER_PREFIX).and_then(|key| key.strip_prefix(kind));
    if let Some((host, project)) = name.and_then(|name| name.rsplit_once('/')) {
        let count = String::from_utf8_lossy(value).matches(text).count();
        tally.entry(project.to_owned()).or_default().insert(host.to_owned(), count);
    }
}

/// A host's connections, with a count of what passes.
struct Counted(Remote<ServerClient>, Traffic);

impl Backend for Counted {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        async move {
            let sent = Instant::now();
            let response = self.0.send(request.clone()).await?;
            self.1.note(&request, &response, sent.elapsed());
            Ok(response)
        }
        .boxed()
    }

    fn changed_now(&self, query: &Query, consistency: Consistency) -> Option<Index> {
        self.0.changed_now(query, consistency)
    }

    fn last_contact(&self) -> Duration {
        self.0.last_contact()
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        self.0.leader_changed()
    }

    fn supports(&self, feature: Feature) -> bool {
        self.0.supports(feature)
    }
}

/// Starts hosts.
pub(super) struct Hosts {
    pub(super) traffic: Traffic,
    servers: watch::Sender<MemberList>,
    line: String,
    folder: TempDir,
    tasks: Tasks,
}

impl Hosts {
    pub(super) fn new(servers: &[&Member], line: &str, tasks: &Tasks) -> Self {
        Self {
            traffic: Traffic::default(),
            servers: watch::Sender::new(servers.iter().map(|it| Arc::new(as_member(it))).collect()),
            line: line.to_owned(),
            folder: TempDir::with_prefix("portolan-hosts-").unwrap(),
            tasks: tasks.clone(),
        }
    }

    /// Returns when the host has its certificate.
    pub(super) async fn start(&self, number: usize) -> Engine {
        let (name, id) = (format!("h{number}"), Uuid::new_v4());
        let keyring = Keyring::load(Some(gossip_key(&self.line)), None).unwrap();
        let identity = self.identity(&name, id, &keyring);
        let options = RemoteOptions {
            number: id.as_u64_pair().0,
            datacenter: "dc1".to_owned(),
            streams: Streams::new(keyring, "peers"),
            hold: Duration::from_secs(7),
            wait_default: Duration::from_mins(5),
            wait_max: Duration::from_mins(10),
        };
        let connect = |options: &_| ServerClient::with_identity(options, &identity);
        let remote = Remote::connecting(options, self.servers.subscribe(), connect);
        let client = Client::local(Counted(remote.clone(), self.traffic.clone()));
        let client = client.with_identity(identity.flag());
        let follower = Follower { identity, local: None, remote, wake: Arc::default() };
        self.tasks.spawn_until_shutdown(follower.run());
        let is_certified = || async { client.has_identity().then_some(()) };
        until("a host has a certificate", LIMIT, is_certified).await;
        let engine = Engine::new(&name, ENGINE_LATENCY);
        let agent = HostAgent { client, id: id.to_string(), address: name.clone(), name };
        self.tasks.spawn(Box::pin(agent.run(engine.clone(), self.tasks.shutdown())));
        engine
    }

    fn identity(&self, name: &str, id: Uuid, keyring: &Keyring) -> Identity {
        let data_dir = self.folder.path().join(name);
        let join_file = data_dir.join("join");
        std::fs::create_dir(&data_dir).unwrap();
        std::fs::write(&join_file, self.line.rsplit_once('.').unwrap().1).unwrap();
        let identity = Identity::load(Options {
            id: id.to_string(),
            name: name.to_owned(),
            data_dir,
            keyring: keyring.clone(),
            keeps_keys: false,
            is_server: false,
            may_be_server: false,
            has_log: false,
            authority: None,
            join_file: Some(join_file),
            authority_file: None,
        });
        identity.unwrap()
    }
}

/// A server as gossip would report it.
fn as_member(server: &Member) -> model::Member {
    let read = |file| std::fs::read_to_string(server.agent.data_dir().join(file)).unwrap();
    model::Member {
        id: read("node-id").trim().to_owned(),
        name: server.agent.name().to_owned(),
        address: server.agent.address().to_string(),
        port: 8301,
        server_port: 8300,
        datacenter: "dc1".to_owned(),
        expect: 0,
        bootstrapped: true,
        tags: [(model::VERSION_TAG.to_owned(), model::SERVER_VERSION.to_string())].into(),
        status: MemberStatus::Alive,
        generation: 1,
        raft: read("raft-id").trim().parse().unwrap(),
    }
}
