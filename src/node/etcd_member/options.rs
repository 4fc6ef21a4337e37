//! What etcd's flags say about a member.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use etcd_api::{Settings, Url};

use crate::http::GrpcOptions;
use crate::replica;

/// The options of a member.
pub(crate) struct Options {
    pub(crate) name: String,
    pub(crate) data_dir: PathBuf,
    pub(crate) wal_dir: Option<PathBuf>,
    /// The advertised URLs for other members. They count only at the first start.
    pub(crate) peer_urls: Vec<Url>,
    /// The advertised URLs for clients.
    pub(crate) client_urls: Vec<Url>,
    /// The peer URLs of all members by name. They count only at the first start.
    pub(crate) initial_cluster: BTreeMap<String, Vec<Url>>,
    pub(crate) cluster_token: String,
    /// Whether a member without data joins a running cluster.
    pub(crate) joins: bool,
    pub(crate) forces_new_cluster: bool,
    pub(crate) is_strict: bool,
    pub(crate) learners_max: usize,
    pub(crate) listen: Listen,
    pub(crate) client_security: Security,
    pub(crate) peer_security: Security,
    pub(crate) raft: RaftOptions,
    pub(crate) hash_checks: HashChecks,
    pub(crate) api: Settings,
}

/// When a member compares its data with that of the others.
pub(crate) struct HashChecks {
    pub(crate) at_start: bool,
    /// The pause between two comparisons by the leader.
    pub(crate) periodic: Option<Duration>,
    /// How often the leader looks for a compaction after which it has not compared yet.
    pub(crate) after_compaction: Option<Duration>,
}

/// The ports of a member.
pub(crate) struct Listen {
    pub(crate) peers: Vec<Url>,
    pub(crate) clients: Vec<Url>,
    /// If there are any, `clients` serves only gRPC.
    pub(crate) http: Vec<Url>,
    pub(crate) metrics: Vec<Url>,
    pub(crate) reuses_ports: bool,
    pub(crate) grpc: GrpcOptions,
}

/// TLS for clients or for other members.
pub(crate) struct Security {
    pub(crate) files: tls::Settings,
    /// Another certificate and its key, for the connections that this member opens.
    pub(crate) outgoing: Option<(PathBuf, PathBuf)>,
    /// If the member makes a certificate for itself, for how many years that is valid.
    pub(crate) self_signed_years: Option<u16>,
    /// Whether another member must connect from an address that its certificate names.
    pub(crate) checks_address: bool,
}

/// The options of the same names in [`replica::Options`].
pub(crate) struct RaftOptions {
    pub(crate) heartbeat: Duration,
    pub(crate) election: (Duration, Duration),
    pub(crate) snapshot_every: u64,
    pub(crate) keep_behind: u64,
    pub(crate) sync: replica::Sync,
}
