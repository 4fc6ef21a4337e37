//! What etcd's flags say about a member.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use etcd_api::{Settings, Url};
use http_server::GrpcOptions;
use server::replica;

/// The options of a member.
pub struct Options {
    pub name: String,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    /// The advertised URLs for other members. They count only at the first start.
    pub peer_urls: Vec<Url>,
    /// The advertised URLs for clients.
    pub client_urls: Vec<Url>,
    /// The peer URLs of all members by name. They count only at the first start.
    pub initial_cluster: BTreeMap<String, Vec<Url>>,
    pub cluster_token: String,
    /// Whether a member without data joins a running cluster.
    pub joins: bool,
    pub forces_new_cluster: bool,
    pub is_strict: bool,
    pub learners_max: usize,
    pub listen: Listen,
    pub client_security: Security,
    pub peer_security: Security,
    pub raft: RaftOptions,
    pub hash_checks: HashChecks,
    pub api: Settings,
}

/// When a member compares its data with that of the others.
pub struct HashChecks {
    pub at_start: bool,
    /// The pause between two comparisons by the leader.
    pub periodic: Option<Duration>,
    /// How often the leader looks for a compaction after which it has not compared yet.
    pub after_compaction: Option<Duration>,
}

/// The ports of a member.
pub struct Listen {
    pub peers: Vec<Url>,
    pub clients: Vec<Url>,
    /// If there are any, `clients` serves only gRPC.
    pub http: Vec<Url>,
    pub metrics: Vec<Url>,
    pub reuses_ports: bool,
    pub grpc: GrpcOptions,
}

/// TLS for clients or for other members.
pub struct Security {
    pub files: tls::Settings,
    /// Another certificate and its key, for the connections that this member opens.
    pub outgoing: Option<(PathBuf, PathBuf)>,
    /// If the member makes a certificate for itself, for how many years that is valid.
    pub self_signed_years: Option<u16>,
    /// Whether another member must connect from an address that its certificate names.
    pub checks_address: bool,
}

/// The options of the same names in [`replica::Options`].
pub struct RaftOptions {
    pub heartbeat: Duration,
    pub election: (Duration, Duration),
    pub snapshot_every: u64,
    pub keep_behind: u64,
    pub sync: replica::Sync,
}
