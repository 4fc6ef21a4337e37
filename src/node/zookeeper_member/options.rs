//! What `zoo.cfg` says about a server.

use std::path::PathBuf;

use super::line::{Endpoint, Lines};
use super::quorum_tls::QuorumTls;
use crate::replica;

/// The options of a server.
pub(crate) struct Options {
    pub(crate) id: u64,
    /// All servers, including this one.
    pub(crate) lines: Lines,
    pub(crate) is_standalone: bool,
    /// Whether this server may form an ensemble only if it has the marker, which is the file `initialize`.
    pub(crate) needs_marker: bool,
    pub(crate) data_dir: PathBuf,
    pub(crate) log_dir: PathBuf,
    /// Where this server listens for the others. Empty if the file has no lines.
    pub(crate) peer_ports: Vec<Endpoint>,
    pub(crate) client_ports: Vec<ClientPort>,
    /// How many connections may wait at a port.
    pub(crate) backlog: i32,
    pub(crate) quorum_tls: Option<QuorumTls>,
    pub(crate) snapshot_every: u64,
    pub(crate) sync: replica::Sync,
    pub(crate) api: zookeeper_api::Options,
}

/// A port for clients.
pub(crate) struct ClientPort {
    /// `clientPort` or `secureClientPort`.
    pub(crate) key: &'static str,
    pub(crate) endpoint: Endpoint,
    pub(crate) tls: Option<zookeeper_api::Tls>,
}
