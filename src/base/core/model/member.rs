//! The members of the cluster, as the gossip layer reports them, and the servers in Raft's
//! membership.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The version of Consul that this program behaves like. Clients receive this version, because some
/// clients compare versions.
pub const CONSUL_VERSION: &str = "1.8.7";
/// The check of a node in the catalog that says whether the node's agent is alive, as in Consul.
pub const AGENT_CHECK: &str = "serfHealth";
/// The id and the name of the service in the catalog whose instances are the servers, as in Consul.
pub const SERVER_SERVICE: &str = "consul";
/// The tag with the id of the cluster. Only servers have it, as soon as the cluster has an id.
pub const CLUSTER_TAG: &str = "cluster";
/// The tag with the number of commands that a server can read ([`COMMANDS`](super::COMMANDS)).
/// Servers of the first release don't have it.
pub const COMMANDS_TAG: &str = "commands";
/// The tag of a server that offers etcd's or ZooKeeper's API. Other agents can't see their data.
pub const KEYSPACES_TAG: &str = "keyspaces";

/// The state of a member. The numbers are the same as in Serf, because clients see them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStatus {
    /// The member answers.
    Alive = 1,
    /// The member announced that it is leaving.
    Leaving = 2,
    /// The member left, after announcing that it was leaving.
    Left = 3,
    /// The member does not answer.
    Failed = 4,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its UUID as text.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its IP address.
    pub address: String,
    /// The port for gossip.
    pub port: u16,
    /// The port for the protocol between servers, or 0 if the agent is not a server.
    pub server_port: u16,
    /// Its data center.
    pub datacenter: String,
    /// How many servers this server waits for before the first election. 0 if no number is
    /// configured.
    pub expect: u32,
    /// Whether this server has a Raft log.
    pub bootstrapped: bool,
    /// Further tags by name, as `/v1/agent/members` shows them.
    pub tags: BTreeMap<String, String>,
    /// The state of the member.
    pub status: MemberStatus,
    /// A number that increases with each start of the member. Of two reports about the same member,
    /// the report with the higher number is used.
    pub generation: u64,
    /// The server's Raft id. It is stored on the server's disk, so a server whose disk was wiped
    /// gets a new id. 0 if the agent is not a server.
    pub raft: u64,
}

impl Member {
    /// Whether this member is a server with a Raft log.
    pub fn is_server(&self) -> bool {
        self.server_port != 0 && self.raft != 0
    }

    /// The id of the cluster to which this server belongs, if the server announces one.
    pub fn cluster(&self) -> Option<Uuid> {
        self.tags.get(CLUSTER_TAG).and_then(|id| Uuid::parse_str(id).ok())
    }

    /// Whether this server can read the first `count` commands of [`Command`](super::Command).
    pub fn reads_commands(&self, count: usize) -> bool {
        let announced = self.tags.get(COMMANDS_TAG).and_then(|number| number.parse().ok());
        announced.is_some_and(|number: usize| number >= count)
    }
}

/// All known members, ordered by name.
pub type MemberList = Arc<[Arc<Member>]>;

/// Formats `host:port`, with brackets around an IPv6 address.
pub fn host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Splits `host:port`, as [`host_port`] formats it. The port is empty if there is none.
pub fn split_host_port(address: &str) -> (&str, &str) {
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (address, ""),
    };
    (host.trim_matches(['[', ']']), port)
}

/// A server in Raft's membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its UUID as text.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its `host:port` for the protocol between servers.
    pub address: String,
    /// Whether it is the leader, as far as the reporting server knows.
    pub leader: bool,
    /// Whether it votes. A learner does not vote.
    pub voter: bool,
}
