//! The catalog: nodes, the service instances on them, and the checks that decide whether an
//! instance is healthy.
//!
//! These records are stored by position. [`growth`](super::growth) says how to add a field.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::ids::Index;

/// A host. Source: Consul HTTP API, "Catalog".
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Node {
    /// A UUID as text. Empty if the client that registered the node gave none.
    pub id: String,
    /// Its name, compared case-insensitively.
    pub name: String,
    /// An IP address or a host name.
    pub address: String,
    /// Its data center.
    pub datacenter: String,
    /// More addresses by purpose (`lan`, `wan`, …).
    pub tagged_addresses: BTreeMap<String, String>,
    /// Key-value pairs that the operator has chosen.
    pub meta: BTreeMap<String, String>,
    /// The index of the command that created it.
    pub create: Index,
    /// The index of the command that last changed it.
    pub modify: Index,
}

/// An address of a service instance for one purpose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceAddress {
    /// An IP address or a host name.
    pub address: String,
    /// A port, or 0 if there is none.
    pub port: u16,
}

/// The share of traffic that an instance takes, depending on its health. Each weight is 0 to
/// 65,535, and `passing` is above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Weights {
    /// The weight while all checks pass.
    pub passing: u16,
    /// The weight while a check warns.
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// Identifies a service instance in the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceKey {
    /// The node.
    pub node: String,
    /// The instance's id, unique on its node.
    pub id: String,
}

/// The metadata of a service that names the container to which it belongs.
pub const CONTAINER_META: &str = "docker-container";
/// The key of a service's metadata with the deployed project in whose Compose file it has its name. Other projects may use the
/// same name for something else.
pub const NAMED_IN_META: &str = "named-in-project";

/// How the keys of a node's metadata begin under which its agent reports a problem of its host.
pub const PROBLEM_META: &str = "portolan-problem-";
/// The kind of problem that is a warning about a port which needs no token.
pub const PORT_PROBLEM: &str = "open-port";

/// An instance of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Service {
    /// The node where it is registered.
    pub node: String,
    /// An id that is unique on the node.
    pub id: String,
    /// The service's name, compared case-insensitively.
    pub name: String,
    /// Its tags in the order in which they were given.
    pub tags: Vec<String>,
    /// Its own address. If it is empty, clients use the node's address.
    pub address: String,
    /// More addresses by purpose.
    pub tagged_addresses: BTreeMap<String, ServiceAddress>,
    /// Key-value pairs of the service's owner.
    pub meta: BTreeMap<String, String>,
    /// Its port, or 0 if there is none.
    pub port: u16,
    /// Its weights in DNS answers.
    pub weights: Weights,
    /// Whether tags that were changed in the catalog take precedence over the tags that the agent
    /// registers.
    pub enable_tag_override: bool,
    /// The kind of proxy. Empty for an ordinary service.
    pub kind: String,
    /// Proxy settings as JSON text. They are stored and returned, but have no effect. Empty if
    /// there are none.
    pub proxy: String,
    /// Service mesh settings as JSON text. They are stored and returned, but have no effect. Empty
    /// if there are none.
    pub connect: String,
    /// The service that clients in the mesh reach through this instance: the destination of a
    /// proxy, or the instance's own service if the instance itself speaks the mesh's protocol.
    /// Empty for all other instances. Agents keep it in files under the name `lets_in_to`.
    #[serde(rename = "lets_in_to")]
    pub connect_service: String,
    /// The index of the command that created it.
    pub create: Index,
    /// The index of the command that last changed it.
    pub modify: Index,
}

/// The status of a check, ordered from best to worst. So the worst of several statuses is their
/// maximum.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CheckStatus {
    /// The check passes.
    Passing,
    /// The check passes with a warning.
    Warning,
    /// A status that this program does not know. Consul stores such a text unchanged.
    Other(String),
    /// The check fails.
    #[default]
    Critical,
}

impl CheckStatus {
    /// The status as clients spell it.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Other(word) => word,
            Self::Critical => "critical",
        }
    }

    /// Parses a status. An unknown text is kept, and an empty text means critical.
    pub fn from_word(word: &str) -> Self {
        match word {
            "passing" => Self::Passing,
            "warning" => Self::Warning,
            "critical" | "" => Self::Critical,
            other => Self::Other(other.to_owned()),
        }
    }
}

/// How an agent runs a check. Clients see the name of the variant in lower case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckKind {
    /// No agent runs the check: it is registered in the catalog only.
    #[default]
    None,
    /// The service reports the status itself. The check is critical if the report is late.
    Ttl,
    /// An HTTP request. The status code of the response determines the status of the check.
    Http,
    /// A TCP connection.
    Tcp,
    /// Maintenance mode, which sets the check to critical.
    Maintenance,
    /// A program on this host.
    Script,
    /// A program in a container.
    Docker,
    /// A UDP datagram.
    Udp,
    /// A call to the gRPC health service.
    Grpc,
    /// An HTTP/2 ping.
    H2ping,
    /// A copy of the status of another instance or node.
    Alias,
    /// Follows the sessions of its node that have [a name](Check::session_name). The servers set its status.
    Session,
}

impl CheckKind {
    /// Consul's name for this kind.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Ttl => "ttl",
            Self::Http => "http",
            Self::Tcp => "tcp",
            Self::Maintenance => "maintenance",
            Self::Script => "script",
            Self::Docker => "docker",
            Self::Udp => "udp",
            Self::Grpc => "grpc",
            Self::H2ping => "h2ping",
            Self::Alias => "alias",
            Self::Session => "session",
        }
    }
}

/// How a check is run, as far as the catalog shows it. Durations are in milliseconds, and 0 means
/// unset.
///
/// Agents register only the interval and the time-out of their checks, because the headers may hold
/// secrets. Consul 1.8 does not show the interval and the time-out, later versions do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckDefinition {
    /// The URL of an HTTP check.
    pub http: String,
    /// The HTTP method. Empty means GET.
    pub method: String,
    /// The HTTP headers, each with its values.
    pub header: BTreeMap<String, Vec<String>>,
    /// The HTTP request's body. For a session check, see [`Check::session_name`].
    pub body: String,
    /// Whether the check accepts any TLS certificate.
    pub tls_skip_verify: bool,
    /// `host:port` of a TCP check.
    pub tcp: String,
    /// The time between two runs.
    pub interval_ms: u64,
    /// Maximum duration of a run.
    pub timeout_ms: u64,
    /// The TTL of a TTL check.
    pub ttl_ms: u64,
    /// How long the check must be critical before its service instance is deregistered.
    pub deregister_after_ms: u64,
}

/// A check of a node or of one instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Check {
    /// The node where it is registered.
    pub node: String,
    /// An id that is unique on the node.
    pub id: String,
    /// A name for people.
    pub name: String,
    /// Its status.
    pub status: CheckStatus,
    /// Notes for people.
    pub notes: String,
    /// The output of the last run, at most [`crate::limits::CHECK_OUTPUT_BYTES_MAX`] bytes. If only
    /// the output changes, no index changes and no blocking read wakes.
    pub output: String,
    /// The id of the instance that it belongs to. Empty for a check of the node itself.
    pub service_id: String,
    /// The name of that instance's service.
    pub service_name: String,
    /// The tags of that instance.
    pub service_tags: Vec<String>,
    /// How the agent runs it.
    pub kind: CheckKind,
    /// The parts of its definition that the catalog shows.
    pub definition: CheckDefinition,
    /// The index of the command that created it.
    pub create: Index,
    /// The index of the command that last changed it.
    pub modify: Index,
}

impl Check {
    /// The name of the session that this check follows, if it is a session check.
    ///
    /// Releases have stored it in [`CheckDefinition::body`], so it stays there, and only this method and the next two
    /// know that. Don't copy this for a new value: [`growth`](super::growth) says how to add a field.
    pub fn session_name(&self) -> Option<&str> {
        (self.kind == CheckKind::Session).then_some(self.definition.body.as_str())
    }

    /// Makes this a session check that follows the sessions with this name.
    pub fn follow_session(&mut self, name: String) {
        self.kind = CheckKind::Session;
        self.definition.body = name;
    }

    /// The body of its HTTP request. A session check has none.
    pub fn http_body(&self) -> &str {
        if self.kind == CheckKind::Session { "" } else { &self.definition.body }
    }
}

/// A service instance with its node and with all checks that decide its health: the checks of the
/// instance and the checks of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Its node.
    pub node: Arc<Node>,
    /// The instance.
    pub service: Arc<Service>,
    /// The checks of the node, then the checks of the instance, both ordered by id.
    pub checks: Vec<Arc<Check>>,
}

impl Instance {
    /// The worst status of all its checks. An instance without checks is passing.
    pub fn status(&self) -> CheckStatus {
        self.checks.iter().map(|check| check.status.clone()).max().unwrap_or(CheckStatus::Passing)
    }

    /// The address that clients connect to: the instance's address, or the node's address if the
    /// instance has none.
    pub fn address(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }
}

/// A node with its instances, ordered by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeServices {
    /// The node.
    pub node: Arc<Node>,
    /// Its instances.
    pub services: Vec<Arc<Service>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_check_stores_its_name_where_releases_read_it() {
        let mut check = Check::default();
        check.definition.body = "ping".to_owned();
        assert_eq!((check.session_name(), check.http_body()), (None, "ping"));

        check.follow_session("leader".to_owned());
        assert_eq!((check.session_name(), check.http_body()), (Some("leader"), ""));
        assert_eq!((check.kind, check.definition.body.as_str()), (CheckKind::Session, "leader"));
    }
}
