//! What `zoo.cfg` says about a server.

use std::path::PathBuf;

use server::replica;

use super::line::{Endpoint, Lines};
use super::quorum_tls::QuorumTls;

/// The options of a server.
pub struct Options {
    pub id: u64,
    /// All servers, including this one.
    pub lines: Lines,
    pub is_standalone: bool,
    /// Whether this server may form an ensemble only if it has the marker, which is the file `initialize`.
    pub needs_marker: bool,
    pub data_dir: PathBuf,
    pub log_dir: PathBuf,
    /// Where this server listens for the others. Empty if the file has no lines.
    pub peer_ports: Vec<Endpoint>,
    pub client_ports: Vec<ClientPort>,
    /// How many connections may wait at a port.
    pub backlog: i32,
    pub quorum_tls: Option<QuorumTls>,
    /// How long a leader may be silent at least, if the file has `syncLimit`.
    pub sync_limit: Option<std::time::Duration>,
    pub snapshot_every: u64,
    pub sync: replica::Sync,
    pub api: zookeeper_api::Options,
    /// Present if clients may change the servers.
    pub reconfiguration: Option<Reconfiguration>,
    pub local_reads: LocalReads,
    pub web_ports: Vec<WebPort>,
}

/// The options of `reconfig`.
pub struct Reconfiguration {
    /// The file that gets the new lines.
    pub file: Option<PathBuf>,
    pub participants_min: usize,
}

/// When a server answers reads without asking the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LocalReads {
    Never,
    AsObserver,
    Always,
}

/// A port for HTTP.
pub struct WebPort {
    pub endpoint: Endpoint,
    pub pages: Pages,
}

#[derive(Clone)]
pub enum Pages {
    /// The commands of the `AdminServer`, below this path.
    Commands(String),
    Metrics,
}

/// A port for clients.
pub struct ClientPort {
    /// `clientPort` or `secureClientPort`.
    pub key: &'static str,
    pub endpoint: Endpoint,
    pub tls: Option<zookeeper_api::Tls>,
}
