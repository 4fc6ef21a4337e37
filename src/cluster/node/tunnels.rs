//! Lets a server reach the Docker Engine, the volumes and the containers' ports of every host.
//!
//! Hosts have no port for this. The server writes a call into the store, which only the called host can
//! read. That host connects to the server's port with its certificate, and then connects each stream of
//! [`engines::tunnel`] on this connection to its Engine. A call is held by a lease, so it also ends if
//! the server crashes. New streams use the connection for a minute, and it is closed after its last one.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use access::{Identity, Stage};
use base::lifecycle::Tasks;
use base::model::{MemberStatus, host_port};
use client::{Client, Collection, Lease, LeaseOptions, ServerClientOptions};
use config::environment;
use engines::Engines;
use engines::starts::StartGate;
use engines::tunnel::{Link, Pings, Purpose, Relay, Socket, engine_client};
use futures::future::{BoxFuture, Shared};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use gossip::Gossip;
use host::volumes::Keeper;
use host::{FileKeeper, LogKeeper};
use host_data::pool::Pool;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use server::replica::{Replica, ServerClient};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::local::LocalNode;
use super::options;
use super::start::Core;

/// The folder with the files of projects, in the data folder.
pub(super) const FILES: &str = "compose";

/// How long a server waits for a called host, including its own writes to the store.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection gets new streams. A command's requests then share one call.
const REUSE_TIME: Duration = Duration::from_mins(1);

/// Maximum number of streams that a server passes on for all administrators, and that a host accepts from
/// all servers. Each can hold a mebibyte while its reader stalls.
const SERVER_STREAMS_MAX: usize = 1000;
const HOST_STREAMS_MAX: usize = 500;

/// Maximum number of connections that a host has open for calls.
const CALLBACKS_MAX: usize = 256;

/// The record `sched/call/HOST/LEASE`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Call {
    /// The `host:port` of the server that calls.
    address: String,
}

fn calls(client: &Client, host: &str) -> Collection<Call> {
    Collection::new(client, &format!("sched/call/{host}/"))
}

/// Why an Engine can't be reached.
#[derive(Clone, Debug, thiserror::Error)]
enum Unreachable {
    #[error("this needs a secure cluster; \"portolan secure\" converts this one")]
    NotSecure,
    #[error("the cluster has no host {0:?}; \"portolan node ls\" lists the hosts")]
    Unknown(String),
    #[error("the host {0} is down")]
    Down(String),
    #[error("the agent of {0} runs without --docker")]
    NoDocker(String),
    #[error("the Docker Engine of {host} does not answer: {why}")]
    NoEngine { host: String, why: String },
    #[error("the host {host} can't be called: {why}")]
    NotCalled { host: String, why: String },
    #[error(
        "the host {0} does not answer the server. It must be up and approved, and run this version \
         with --docker; \"portolan status\" there shows what is wrong"
    )]
    Silent(String),
}

/// The connection to a host. All tasks that need it share this future.
type Calling = Shared<oneshot::Receiver<Result<Link, Unreachable>>>;

/// The ways of this node to the Engines. Only those of a server lead to other hosts. Cheap to clone.
#[derive(Clone)]
pub(super) struct Tunnels(Arc<Inner>);

struct Inner {
    name: String,
    /// The address of this server's port.
    address: String,
    has_docker: bool,
    is_dev: bool,
    identity: Identity,
    replica: Option<Replica>,
    client: Client,
    gossip: Gossip,
    tasks: Tasks,
    keeper: Keeper,
    files: FileKeeper,
    logs: LogKeeper,
    pool: Pool,
    links: Mutex<BTreeMap<String, Calling>>,
}

impl Tunnels {
    /// Also answers the calls of servers from now on, if this host runs containers.
    pub(super) fn start(local: &LocalNode, core: &Core) -> Self {
        let config = &local.config;
        let data_dir =
            std::path::absolute(&local.data_dir).unwrap_or_else(|_| local.data_dir.clone());
        let files = FileKeeper::new(data_dir.join(FILES));
        let logs = LogKeeper::new(data_dir.join("saved-logs"), core.client.clone());
        let pool = Pool::new(files.root(), config.docker.standby_pool.clone());
        let tunnels = Self(Arc::new(Inner {
            name: config.node_name.clone(),
            address: host_port(&local.address, config.ports.server),
            has_docker: config.docker.register,
            is_dev: config.dev,
            identity: local.identity.clone(),
            replica: core.role.replica().cloned(),
            client: core.client.clone(),
            gossip: core.gossip.clone(),
            tasks: core.tasks.clone(),
            keeper: Keeper::new(core.tasks.clone(), files.clone(), logs.clone(), pool.clone()),
            files,
            logs,
            pool: pool.clone(),
            links: Mutex::default(),
        }));
        if config.docker.register {
            super::broken_link::start(local, core, pool);
            let remote = options::remote(local);
            let options = ServerClientOptions {
                number: remote.number,
                datacenter: remote.datacenter,
                patience: CALL_TIMEOUT,
                streams: remote.streams,
            };
            let servers = ServerClient::with_identity(&options, &local.identity);
            core.tasks.spawn_until_shutdown(tunnels.clone().answer_calls(servers));
        }
        tunnels
    }

    /// What keeps the files of projects that arrive on this host.
    pub(super) fn files(&self) -> FileKeeper {
        self.0.files.clone()
    }

    /// What keeps the logs of the containers that this host has removed.
    pub(super) fn logs(&self) -> LogKeeper {
        self.0.logs.clone()
    }

    /// What lets `up` attach to a container before its start.
    pub(super) fn starts(&self) -> StartGate {
        self.0.keeper.starts()
    }

    /// What keeps the data of projects with a standby.
    pub(super) fn pool(&self) -> Pool {
        self.0.pool.clone()
    }

    /// What connects the streams of administrators to the hosts that they name.
    pub(super) fn relay(&self) -> Relay {
        let tunnels = self.clone();
        Relay::new(SERVER_STREAMS_MAX, move |host, purpose| {
            tunnels.clone().open(host, purpose).boxed()
        })
    }

    async fn open(self, host: String, purpose: Purpose) -> io::Result<Box<dyn Socket>> {
        let Inner { identity, is_dev, name, .. } = &*self.0;
        let is_own = host == *name;
        if identity.stage() != Stage::Secure && !(*is_dev && is_own) {
            return Err(io::Error::other(Unreachable::NotSecure));
        }
        if is_own {
            return self.open_own(purpose).await;
        }
        let link = self.link(&host).await.map_err(io::Error::other)?;
        Ok(Box::new(link.open_for(&host, purpose).await?))
    }

    /// Connects to the Engine, the volumes or a container of this host.
    async fn open_own(self, purpose: Purpose) -> io::Result<Box<dyn Socket>> {
        let host = self.0.name.clone();
        if !self.0.has_docker {
            return Err(io::Error::other(Unreachable::NoDocker(host)));
        }
        match purpose {
            Purpose::Engine => {}
            Purpose::Volumes => return Ok(Box::new(self.0.keeper.open())),
            Purpose::Port(port) => return host::connect_to_port(port).await,
        }
        let address = environment().docker_host;
        let connect = async {
            let address = address.as_deref().unwrap_or(base::docker_engine::DEFAULT_ADDRESS);
            let socket: Box<dyn Socket> = match address.split_once("://") {
                Some(("unix", path)) => Box::new(UnixStream::connect(path).await?),
                Some(("tcp" | "http", rest)) => Box::new(TcpStream::connect(rest).await?),
                _ => return Err(io::Error::other("DOCKER_HOST is neither unix:// nor tcp://")),
            };
            Ok(socket)
        };
        let connected =
            timeout(CALL_TIMEOUT, connect).await.unwrap_or_else(|late| Err(late.into()));
        connected
            .map_err(|why| io::Error::other(Unreachable::NoEngine { host, why: why.to_string() }))
    }

    /// Returns the connection to another host, and calls that host if there is none.
    async fn link(&self, host: &str) -> Result<Link, Unreachable> {
        let calling = self.0.links.lock().get(host).filter(|it| is_usable(it)).cloned();
        let calling = if let Some(calling) = calling {
            calling
        } else {
            let members = self.0.gossip.current_members();
            let member = members.iter().find(|member| member.name == host);
            match member.map(|member| member.status) {
                Some(MemberStatus::Alive) => self.start_call(host),
                Some(_) => return Err(Unreachable::Down(host.to_owned())),
                None => return Err(Unreachable::Unknown(host.to_owned())),
            }
        };
        calling.await.unwrap_or_else(|_stopped| Err(Unreachable::Silent(host.to_owned())))
    }

    /// Calls a host in a task, so that the call is cleaned up even if nobody waits for it any more.
    fn start_call(&self, host: &str) -> Calling {
        let mut links = self.0.links.lock();
        if let Some(calling) = links.get(host).filter(|it| is_usable(it)) {
            return calling.clone();
        }
        let (sender, receiver) = oneshot::channel();
        let calling = receiver.shared();
        links.insert(host.to_owned(), calling.clone());
        let (this, host, own) = (self.clone(), host.to_owned(), calling.clone());
        self.0.tasks.spawn_until_shutdown(async move {
            let mut lease = None;
            let called = timeout(CALL_TIMEOUT, Box::pin(this.call(&host, &mut lease))).await;
            drop(
                sender.send(called.unwrap_or_else(|_late| Err(Unreachable::Silent(host.clone())))),
            );
            let is_connected = matches!(own.clone().await, Ok(Ok(_)));
            if let Some(lease) = lease {
                drop(Box::pin(lease.end()).await); // otherwise it ends by itself
            }
            if is_connected {
                sleep(REUSE_TIME).await;
            }
            this.0.links.lock().retain(|name, it| *name != host || !it.ptr_eq(&own));
        });
        calling
    }

    async fn call(&self, host: &str, lease: &mut Option<Lease>) -> Result<Link, Unreachable> {
        let Inner { name, address, replica, client, tasks, .. } = &*self.0;
        let failed = |why: &dyn std::fmt::Display| Unreachable::NotCalled {
            host: host.to_owned(),
            why: why.to_string(),
        };
        let replica = replica.as_ref().ok_or_else(|| failed(&"only a server calls hosts"))?;
        let callback = replica.expect_callback(host);
        let options = LeaseOptions { purpose: "call of a host", node: name, ttl: CALL_TIMEOUT };
        let id = lease.insert(Lease::create(client, options).await.map_err(|it| failed(&it))?).id();
        let call =
            calls(client, host).hold(&id.to_string(), &Call { address: address.clone() }, id);
        if !client.transact(vec![call]).await.map_err(|it| failed(&it))?.is_applied() {
            return Err(failed(&"the store has refused the call"));
        }
        let socket = callback.await.ok_or_else(|| Unreachable::Silent(host.to_owned()))?;
        Link::over(socket, Pings::On, tasks).await.map_err(|it| failed(&it))
    }

    /// Connects to each server that calls this host.
    async fn answer_calls(self, servers: ServerClient) {
        let Inner { identity, client, name, .. } = &*self.0;
        super::scheduling::certified(identity).await;
        let this = self.clone();
        let relay =
            Relay::new(HOST_STREAMS_MAX, move |_, purpose| this.clone().open_own(purpose).boxed());
        let (mut watcher, mut callbacks) = (calls(client, name).watch(), FuturesUnordered::new());
        loop {
            // The read stays pending while connections end, so that it is sent only once.
            let mut next = Box::pin(watcher.next());
            let changes = loop {
                tokio::select! {
                    changes = &mut next => break changes,
                    Some(()) = callbacks.next() => {}
                }
            };
            let new = changes.into_iter().filter_map(|it| it.after.filter(|_| it.before.is_none()));
            let room = CALLBACKS_MAX - callbacks.len();
            for call in new.take(room) {
                callbacks.push(answer(call, &servers, relay.clone()));
            }
        }
    }
}

async fn answer(Call { address }: Call, servers: &ServerClient, relay: Relay) {
    match servers.call_back(&address).await {
        Ok(socket) => relay.serve(socket, Pings::On).await,
        Err(error) => tracing::warn!(address, %error, "cannot answer the call of a server"),
    }
}

/// Whether a connection is open, or may still come.
fn is_usable(calling: &Calling) -> bool {
    calling.peek().is_none_or(|called| matches!(called, Ok(Ok(link)) if !link.is_closed()))
}

impl Engines for Tunnels {
    fn connect<'a>(
        &'a self,
        host: &'a str,
    ) -> BoxFuture<'a, Result<bollard::Docker, bollard::errors::Error>> {
        let (this, host) = (self.clone(), host.to_owned());
        engine_client(&self.0.tasks, move || this.clone().open(host.clone(), Purpose::Engine))
            .boxed()
    }

    fn volumes<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        self.clone().open(host.to_owned(), Purpose::Volumes).boxed()
    }
}
