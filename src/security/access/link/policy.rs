//! The commands and queries that a link carries. The matches have no wildcard, so that a new one does not compile
//! until it is decided here.
#![deny(clippy::wildcard_enum_match_arm)]

use base::model::{
    Backup, Command, KvOp, KvVerb, Query, RESERVED_PREFIX, SessionId, TxnOp, Unavailable,
};

use super::input::{self, InputLimits};

/// Why the request of another datacenter is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LinkDenied {
    /// No token allows this.
    #[error("Permission denied: no other datacenter may do this")]
    StaysInside,
    /// The cluster limits its local users, and the caller has proved no more than these.
    #[error(
        "Permission denied: from another datacenter, this needs a token after \"portolan secure --acl\". Or use sudo there"
    )]
    OfOperators,
    /// The HTTP API of this datacenter would not accept the part with this name.
    #[error("the other datacenter does not accept the {0}")]
    Invalid(&'static str),
}

impl From<LinkDenied> for Unavailable {
    fn from(denied: LinkDenied) -> Self {
        match denied {
            LinkDenied::StaysInside | LinkDenied::OfOperators => Self::Denied(denied.to_string()),
            LinkDenied::Invalid(_) => Self::NotApplied(denied.to_string()),
        }
    }
}

pub(super) type Decision = Result<(), LinkDenied>;

/// What decides about one request of a link.
pub struct LinkPolicy<'a> {
    /// The configured limits of this server.
    pub limits: InputLimits,
    /// Whether the caller counts as a local user who may not use Docker.
    pub is_limited_user: bool,
    /// Whether a session holds a reserved key. In a cluster that is not secure, only this marks a lease.
    pub holds_records: &'a dyn Fn(SessionId) -> bool,
}

impl std::fmt::Debug for LinkPolicy<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LinkPolicy").finish_non_exhaustive()
    }
}

impl LinkPolicy<'_> {
    /// Decides about a write.
    ///
    /// # Errors
    ///
    /// Why a link may not send it.
    pub fn command(&self, command: &Command) -> Decision {
        match command {
            Command::Kv(operation) => self.operation(operation),
            Command::Txn(operations) => self.transaction(operations),
            Command::SessionCreate(spec) => self.session(spec.id).and(self.limits.session(spec)),
            Command::SessionDestroy(id) => self.session(*id),
            Command::Register(registration) => input::registration(registration),
            Command::PreparedCreate(query) | Command::PreparedUpdate(query) => {
                query.session.map_or(Ok(()), |id| self.session(id))?;
                input::prepared(query)
            }
            Command::CoordinateUpdate(updates) => input::coordinates(updates),
            Command::Deregister(_) | Command::PreparedDelete(_) => Ok(()),
            Command::Autopilot { settings, .. } => self.operator().and(input::autopilot(settings)),
            Command::Restore(records) => restore(records).and(self.operator()),
            Command::RestorePart { records, part, .. } => {
                restore(records).and(self.operator()).and(input::part(*part))
            }
            // The first part tells the store to keep the reserved keys, so there must be one.
            Command::RestoreParts { parts, .. } => allow(*parts > 0).and(self.operator()),
            Command::CheckUpdate(_)
            | Command::Tick
            | Command::SessionExpire { .. }
            | Command::TombstoneReap(_)
            | Command::ClusterId(_)
            | Command::Space { .. }
            | Command::RestoreAll { .. } => Err(LinkDenied::StaysInside),
        }
    }

    /// Decides about a read. The caller has to take the reserved keys out of a backup.
    ///
    /// # Errors
    ///
    /// Why a link may not send it.
    pub fn query(&self, query: &Query) -> Decision {
        match query {
            Query::KvChanges { .. } => Err(LinkDenied::StaysInside),
            Query::Kv(name) | Query::KvTree(name) => key(name),
            Query::KvKeys { prefix, separator } => key(prefix).and(input::searched(separator)),
            Query::Txn(operations) => self.transaction(operations),
            Query::NodeSessions(name)
            | Query::CatalogService(name)
            | Query::HealthService(name)
            | Query::NodeServices(name)
            | Query::NodeChecks(name)
            | Query::ServiceChecks(name)
            | Query::ChecksInState(name)
            | Query::NodesByAddress(name)
            | Query::InstancesByAddress(name)
            | Query::ConnectService(name)
            | Query::Resolve(name)
            | Query::Execute { name, .. }
            | Query::NodeCoordinates(name) => input::searched(name),
            Query::CoordinatesOf(nodes) => input::searched_nodes(nodes),
            Query::Session(_)
            | Query::Sessions
            | Query::Backup
            | Query::Nodes
            | Query::Services
            | Query::Prepared(_)
            | Query::AllPrepared
            | Query::Coordinates
            | Query::Autopilot => Ok(()),
        }
    }

    /// Decides about the use of a session.
    ///
    /// # Errors
    ///
    /// If it is the lease of a host.
    pub fn session(&self, id: SessionId) -> Decision {
        allow(!id.is_lease() && !(self.holds_records)(id))
    }

    /// Decides about a change of the servers, of their settings, or of all data.
    ///
    /// # Errors
    ///
    /// If a local user could not make it either.
    pub fn operator(&self) -> Decision {
        if self.is_limited_user { Err(LinkDenied::OfOperators) } else { Ok(()) }
    }

    fn transaction(&self, operations: &[TxnOp]) -> Decision {
        input::transaction(operations)?;
        operations.iter().try_for_each(|operation| match operation {
            TxnOp::Kv(operation) => self.operation(operation),
            TxnOp::Node { .. }
            | TxnOp::Service { .. }
            | TxnOp::Check { .. }
            | TxnOp::InvalidOperation(_) => Ok(()),
        })
    }

    fn operation(&self, operation: &KvOp) -> Decision {
        key(&operation.key)?;
        if let KvVerb::Lock { session, .. } | KvVerb::Unlock { session, .. } = operation.verb {
            self.session(session)?;
        }
        self.limits.operation(operation)
    }
}

/// The store leaves the reserved keys out of the empty prefix.
fn key(key: &str) -> Decision {
    allow(!key.starts_with(RESERVED_PREFIX)).and(input::searched(key))
}

/// As in the HTTP API, the records of a backup may have any size.
fn restore(records: &Backup) -> Decision {
    let sessions = records.sessions.iter().map(|session| session.spec.id);
    let mut named = sessions.chain(records.kv.iter().filter_map(|entry| entry.session));
    allow(!records.has_keys_under(RESERVED_PREFIX) && !named.any(SessionId::is_lease))
}

fn allow(is_allowed: bool) -> Decision {
    if is_allowed { Ok(()) } else { Err(LinkDenied::StaysInside) }
}
