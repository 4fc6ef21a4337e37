//! The data that every handler can use: the settings of the HTTP API, the modules that do the work,
//! and the state that all requests of a listener share.

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use access::Identity;
use agent::Agent;
use base::lifecycle::{Shutdown, Tasks};
use base::limits::{ARCHIVES_MAX, HTTP_REQUESTS_MAX};
use base::telemetry::{LogMonitor, Metrics};
use client::Client;
use gossip::Gossip;
use overlay::Directory;
use server::replica::Replica;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::cache::Cache;
use super::head::Access;
use super::load::large::LargeQueries;
use super::project_store::Gate;
use super::response::Encodings;

/// The settings of the HTTP API, and the facts about its node that it shows.
#[derive(Clone, Debug)]
pub struct Options {
    /// The data center of this node.
    pub datacenter: String,
    /// This node's name.
    pub node_name: String,
    /// This node's id, a UUID as text.
    pub node_id: String,
    /// The IP address at which other members reach this node.
    pub advertise: String,
    /// The port on which servers talk to each other; 0 if this agent is not a server.
    pub server_port: u16,
    /// The port of the gossip protocol.
    pub serf_port: u16,
    /// Maximum length of a key's value, in bytes. Consul: `limits.kv_max_value_size`.
    pub value_bytes_max: usize,
    /// Maximum length of the body of a transaction, in bytes. Consul: `limits.txn_max_req_len`.
    pub txn_bytes_max: usize,
    /// Maximum number of connections of one client address. The number may change while the API
    /// runs. Consul: `limits.http_max_conns_per_client`.
    pub connections_a_client: Arc<AtomicUsize>,
    /// Maximum time that [`Client`] holds a request while there is no leader. The HTTP API only
    /// shows this value.
    pub leader_hold: Duration,
    /// How long a blocking read waits if the request does not set a time. Consul:
    /// `default_query_time`.
    pub wait_default: Duration,
    /// Maximum time that a blocking read may wait. Consul: `max_query_time`.
    pub wait_max: Duration,
    /// The data folder. `/v1/agent/host` shows its disk.
    pub data_dir: PathBuf,
    /// The object `DebugConfig` of `/v1/agent/self`. Fields that clients need are added to it.
    pub settings: serde_json::Value,
    /// Maximum age of the data in answers of the catalog and health endpoints, if the request
    /// doesn't choose a consistency. With `None`, these answers have current data. Consul:
    /// `discovery_max_stale`.
    pub discovery_max_stale: Option<Duration>,
    /// Minimum TTL of a session. Consul: `session_ttl_min`.
    pub session_ttl_min: Duration,
    /// Blocked paths, and networks that may write. Consul: `http_config.block_endpoints` and
    /// `allow_write_http_from`.
    pub access: Access,
    /// Headers that are added to every answer of a route. Consul: `http_config.response_headers`.
    pub response_headers: Vec<(String, String)>,
    /// Whether `?cached` has an effect. Consul: `http_config.use_cache`.
    pub use_cache: bool,
    /// Whether paths may contain unprintable characters. Consul:
    /// `disable_http_unprintable_char_filter`.
    pub unprintable_paths: bool,
    /// Whether `/v1/agent/metrics` offers the text format of Prometheus. Consul: a
    /// `telemetry.prometheus_retention_time` above zero.
    pub prometheus: bool,
    /// The prefix of metric names. Consul: `telemetry.metrics_prefix`.
    pub metrics_prefix: String,
    /// The host name that the names of gauges contain. With `None` they contain no host name.
    pub gauge_host: Option<String>,
    /// The port for gossip between data centers. The HTTP API only shows this value.
    pub serf_wan_port: Option<u16>,
}

/// The settings for requests that not every client may send.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Guards {
    /// Further names by which a browser may call a loopback address.
    pub allowed_hosts: Vec<String>,
    /// The socket of the Docker Engine. Its users may attach containers; without one, only root may.
    pub engine_socket: Option<PathBuf>,
    /// Whether only administrators can connect to the listener.
    pub is_admin_socket: bool,
    /// Whether the listener serves HTTPS.
    pub is_tls: bool,
    /// Whether each client of HTTPS needs a certificate.
    pub verifies_clients: bool,
    /// The warning about what other machines may do at this agent's ports without a token.
    pub exposure: Arc<parking_lot::Mutex<Option<String>>>,
    /// What etcd's keyspaces use, on a server of a cluster that has them.
    pub etcd: Arc<parking_lot::Mutex<Option<fleet_types::etcd::EtcdUsage>>>,
    /// What ZooKeeper's tree uses, on a server that has its port or a tree.
    pub zookeeper: Arc<parking_lot::Mutex<Option<fleet_types::zookeeper::ZooKeeperUsage>>>,
    /// The certificates of this agent, whose warnings it shows.
    pub certificates: Vec<tls::Credentials>,
    /// The replica of this process, on a server.
    pub replica: Option<Replica>,
    /// The identity of this host.
    pub identity: Option<Identity>,
    /// Finds the rights of tokens. Without it, tokens never count.
    pub acl: Option<acl::Resolver>,
    /// Whether this is `agent -dev`, which runs Compose projects although it is not secure.
    pub is_dev: bool,
    /// Carries out the commands for Compose projects, on a server.
    pub scheduler: Option<controller::Admin>,
    /// Carries out the commands for backups, on a server.
    pub backups: Option<controller::backups::Backups>,
    /// Connects administrators to the Docker Engines of all hosts.
    pub engines: Option<engines::tunnel::Relay>,
    /// Gives short answers about projects and hosts, on a server.
    pub mirror: Option<controller::overview::Mirror>,
    /// The web interface, if this agent serves it.
    pub ui: Option<ui::Ui>,
    /// Whether nodes and services of other datacenters are shown with their address of the tag `wan`.
    pub translates_addresses: bool,
    /// The links to other datacenters, on a server.
    pub datacenters: Option<datacenters::Datacenters>,
}

/// The modules that do the work of the handlers. Cheap to clone.
#[derive(Clone)]
pub struct Backends {
    /// Reads and writes the cluster's data.
    pub client: Client,
    /// The networks that containers on all hosts share.
    pub networks: Directory,
    /// The services and checks that are registered at this agent.
    pub agent: Agent,
    /// The cluster membership.
    pub gossip: Gossip,
    /// The metrics of this process.
    pub metrics: Metrics,
    /// A request in this channel makes this node leave the cluster and stop.
    pub leave: mpsc::Sender<LeaveRequest>,
    /// A request in this channel makes this node reload its configuration.
    pub reload: mpsc::Sender<ReloadRequest>,
    /// The shutdown signal of the listeners. At this signal blocking reads are answered at once.
    pub stopping: Shutdown,
    /// The cached answers for `?cached`.
    pub cache: Cache,
    /// For work that goes on if the client hangs up.
    pub tasks: Tasks,
    /// Streams the log of this process.
    pub monitor: LogMonitor,
    /// One permit for each client that may stream metrics.
    pub streams: Arc<Semaphore>,
}

/// A request to leave the cluster. This node sends the answer when it has left.
pub type LeaveRequest = oneshot::Sender<()>;

/// A request to reload the configuration. The answer contains the reason if the reload fails.
pub type ReloadRequest = oneshot::Sender<Result<(), String>>;

impl fmt::Debug for Backends {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backends").finish_non_exhaustive()
    }
}

/// What all requests of a listener share.
#[derive(Debug)]
pub(super) struct ListenerState {
    /// One permit for each request in progress. A request that waits for a change or for the rest
    /// of its body holds no permit.
    pub requests: Arc<Semaphore>,
    /// The same for requests that another datacenter carries out.
    pub remote_requests: Arc<Semaphore>,
    /// One permit for the archive of another datacenter.
    pub remote_archives: Arc<Semaphore>,
    /// One permit for each archive that is packed and sent.
    pub archives: Arc<Semaphore>,
    /// One permit for each archive that is received and restored.
    pub restores: Arc<Semaphore>,
    /// The progress of the newest restore, while that runs.
    pub restore_meter: parking_lot::Mutex<Weak<snapshot::Meter>>,
    /// The encoded answers that identical blocking reads share.
    pub encodings: Encodings,
    /// The queries whose last answer was large.
    pub large_queries: LargeQueries,
    /// One permit for the request whose caller is being looked up, which may search all processes.
    pub callers: Arc<Semaphore>,
    /// The settings for requests that not every client may send.
    pub guards: Guards,
    /// The path of the listener, if it is a Unix socket.
    pub socket: Option<PathBuf>,
    /// Admits the requests, if the listener is in a container with `x-store`.
    pub container: Option<Gate>,
}

impl ListenerState {
    pub(super) fn new(guards: Guards) -> Self {
        Self {
            requests: Arc::new(Semaphore::new(HTTP_REQUESTS_MAX)),
            remote_requests: Arc::new(Semaphore::new(HTTP_REQUESTS_MAX)),
            remote_archives: Arc::new(Semaphore::new(1)),
            archives: Arc::new(Semaphore::new(ARCHIVES_MAX)),
            restores: Arc::new(Semaphore::new(ARCHIVES_MAX)),
            restore_meter: parking_lot::Mutex::default(),
            encodings: Encodings::default(),
            large_queries: LargeQueries::default(),
            callers: Arc::new(Semaphore::new(1)),
            guards,
            socket: None,
            container: None,
        }
    }
}
