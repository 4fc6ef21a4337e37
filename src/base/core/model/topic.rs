//! Topics: what a blocking read waits for, and what a command changed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::ids::SessionId;

/// Something in the store that a reader can wait for. Names that are compared case-insensitively
/// are in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Topic {
    /// One key. A change of the key also wakes the readers of all its prefixes.
    Key(Arc<str>),
    /// All keys with this prefix. A command that deletes all these keys reports this topic as
    /// changed. This also wakes the readers of each of these keys.
    Prefix(Arc<str>),
    /// The health of a service: its instances, their checks, and the checks and addresses of their
    /// nodes.
    Service(String),
    /// The instances of a service and their nodes, but not their checks.
    ServiceCatalog(String),
    /// The list of services, and the registration of any instance.
    Services,
    /// The list of nodes and their addresses.
    Nodes,
    /// One node, by its name or its id, and its instances.
    Node(String),
    /// The checks of one node.
    NodeChecks(String),
    /// The checks of one service.
    ServiceChecks(String),
    /// The checks in one status. When a check changes its status, the topics of the old and of the
    /// new status both change.
    State(String),
    /// All sessions.
    Sessions,
    /// All prepared queries.
    Prepared,
    /// The coordinates of all nodes.
    Coordinates,
    /// Autopilot's settings.
    Autopilot,
    /// The whole store, when a backup or a snapshot replaced it. Wakes every reader.
    All,
    /// One session.
    Session(SessionId),
    /// The sessions of one node.
    NodeSessions(String),
}

impl Topic {
    /// The name of the topic's kind, which is a label of metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Key(_) => "key",
            Self::Prefix(_) => "prefix",
            Self::Service(_) => "service",
            Self::ServiceCatalog(_) => "service_catalog",
            Self::Services => "services",
            Self::Nodes => "nodes",
            Self::Node(_) => "node",
            Self::NodeChecks(_) => "node_checks",
            Self::ServiceChecks(_) => "service_checks",
            Self::State(_) => "state",
            Self::Sessions => "sessions",
            Self::Session(_) => "session",
            Self::NodeSessions(_) => "node_sessions",
            Self::Autopilot => "autopilot",
            Self::Prepared => "prepared",
            Self::Coordinates => "coordinates",
            Self::All => "all",
        }
    }
}
