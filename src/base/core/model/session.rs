//! Sessions own locks. A session ends when its TTL runs out, when one of its checks is critical, or
//! when its node is removed.
//!
//! These records are stored by position. [`growth`](super::growth) says how to add a field.

use serde::{Deserialize, Serialize};

use super::ids::{ClusterTime, Index, SessionId};

/// What happens to the keys that a session holds when the session ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Behavior {
    /// The keys stay and are unlocked.
    #[default]
    Release,
    /// The keys are deleted.
    Delete,
}

/// The parameters of a new session. Source: Consul HTTP API, "Create Session".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionSpec {
    /// The session's id, a random UUID.
    pub id: SessionId,
    /// A name for people, which may be empty.
    pub name: String,
    /// The node that the session belongs to. It must be registered.
    pub node: String,
    /// The lock delay in milliseconds: how long after the session's end no session can lock the
    /// keys that this session held. The store applies at most [`crate::limits::LOCK_DELAY_MAX`].
    pub lock_delay_ms: u64,
    /// What happens to the session's keys when it ends.
    pub behavior: Behavior,
    /// The TTL in milliseconds, which the HTTP API has validated. A session without a TTL never
    /// expires.
    pub ttl_ms: Option<u64>,
    /// The TTL as the client wrote it, which is returned unchanged.
    pub ttl_text: String,
    /// Checks of the node. The session ends when one of them is critical.
    pub node_checks: Vec<String>,
    /// Checks of services on the node, each as (check id, namespace as the client wrote it). The
    /// session ends when one of them is critical.
    pub service_checks: Option<Vec<(String, String)>>,
    /// The deprecated field `Checks`, if the client used it.
    pub checks: Option<Vec<String>>,
}

impl SessionSpec {
    /// A session without a name, a lock delay, a TTL and checks. Use it as the base of a struct expression, which then
    /// still compiles when a field is added.
    pub fn new(id: SessionId, node: String) -> Self {
        Self {
            id,
            name: String::new(),
            node,
            lock_delay_ms: 0,
            behavior: Behavior::Release,
            ttl_ms: None,
            ttl_text: String::new(),
            node_checks: Vec::new(),
            service_checks: None,
            checks: None,
        }
    }
}

/// A session that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The parameters that the session was created with.
    pub spec: SessionSpec,
    /// How many renewals were applied. The command that expires a session contains this number, and
    /// has no effect if the session was renewed in the meantime.
    pub sequence: u64,
    /// When the session expires: [`crate::limits::SESSION_TTL_FACTOR`] times its TTL after the last
    /// renewal. `None` without a TTL.
    pub deadline: Option<ClusterTime>,
    /// The index of the command that created it.
    pub create: Index,
    /// The index of the command that last changed the session. Renewals do not count as changes.
    pub modify: Index,
}

impl Session {
    /// Every check whose failure ends this session, in the order in which Consul examines them.
    pub fn bound_checks(&self) -> impl Iterator<Item = &str> {
        let spec = &self.spec;
        let services = spec.service_checks.iter().flatten().map(|(id, _)| id.as_str());
        let old = spec.checks.iter().flatten().map(String::as_str);
        old.chain(spec.node_checks.iter().map(String::as_str)).chain(services)
    }
}
