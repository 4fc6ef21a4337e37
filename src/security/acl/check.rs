//! Decides whether a token may send a request for the cluster's data (pure). Source: Consul 1.8.7.
//!
//! Most reads need no right, because `filter` removes what the token may not see. The matches have no wildcard,
//! so that a new action, command or query does not compile until it is decided here.
#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::HashSet;
use std::sync::Arc;

use base::codec;
use base::model::{ACL_PREFIX, Answer, Check, Command, Deregistration, KvOp, KvVerb, Node};
use base::model::{PreparedId, PreparedQuery, Query, RecordVerb, Refusal, Registration, Service};
use base::model::{SessionId, TxnError, TxnOp, TxnResult};
use client::Action;

use super::rights::{Denied, Rights};
use super::rules::Level::{List, Read, Write};
use super::rules::Resource;

/// What a decision may look up in the store. It is asked only if the token's rules make that necessary.
pub type Facts<'a> = &'a dyn Fn(&Query) -> Arc<Answer>;

type Decision = Result<(), Denied>;

/// Decides about one action. The list has the operations of a transaction that are refused; such a transaction
/// fails as if the store had refused them.
///
/// # Errors
///
/// Why the token may not send it.
pub fn check(rights: &Rights, action: &Action, facts: Facts<'_>) -> Result<Vec<TxnError>, Denied> {
    let checker = Checker { rights, facts };
    match action {
        Action::Write(command) => {
            let unknown =
                |_| Denied("Permission denied: the servers run an older version".to_owned());
            let command = codec::decode(command).map_err(unknown)?;
            if let Command::Txn(operations) = &command {
                return Ok(checker.transaction(operations));
            }
            checker.command(&command)?;
        }
        Action::Read(Query::Txn(operations), _) => return Ok(checker.transaction(operations)),
        Action::Read(query, _) => checker.query(query)?,
        Action::Renew(id) => checker.session(*id)?,
        Action::RemoveServer(_) | Action::Transfer(_) => {
            rights.require(Resource::Operator, "", Write)?;
        }
        Action::Health => rights.require(Resource::Operator, "", Read)?,
        // `look_up` and `plan` decide about the first two. A prepared query is checked as the read that it makes.
        Action::Ask(..) | Action::Manage(_) | Action::Execute(_) => {}
    }
    Ok(Vec::new())
}

/// Whether a host needs this action for its own work, and so may do it without a token. `host` is the name in
/// its identity. In a cluster that is not secure there is none, and each member may act for any node.
///
/// Reserved keys and leases count here, because the crate `access` has decided about them before.
pub fn is_hosts_own(host: Option<&str>, action: &Action) -> bool {
    let is_own = |node: &str| host.is_none_or(|host| host.eq_ignore_ascii_case(node));
    let is_lease = |id: &SessionId| id.is_lease() || host.is_none();
    let is_reserved = |key: &str| key.starts_with(base::model::RESERVED_PREFIX);
    let all_reserved =
        |all: &[TxnOp]| all.iter().all(|it| matches!(it, TxnOp::Kv(it) if is_reserved(&it.key)));
    #[expect(clippy::wildcard_enum_match_arm, reason = "all else needs a token")]
    match action {
        Action::Write(command) => codec::decode(command).is_ok_and(|command| match command {
            Command::Kv(operation) => is_reserved(&operation.key),
            Command::Txn(operations) => all_reserved(&operations),
            Command::SessionCreate(spec) => is_lease(&spec.id),
            Command::SessionDestroy(id) => is_lease(&id),
            Command::Register(it) => {
                is_own(&it.node.name)
                    && it.checks.iter().all(|it| it.node.is_empty() || is_own(&it.node))
            }
            Command::Deregister(it) => is_own(&it.node),
            Command::CheckUpdate(all) => all.iter().all(|it| is_own(&it.node)),
            Command::CoordinateUpdate(all) => all.iter().all(|it| is_own(&it.node)),
            _ => false,
        }),
        Action::Read(query, _) => match query {
            Query::Kv(key)
            | Query::KvTree(key)
            | Query::KvKeys { prefix: key, .. }
            | Query::KvChanges { prefix: key, .. } => is_reserved(key),
            Query::Txn(operations) => all_reserved(operations),
            Query::Nodes
            | Query::Services
            | Query::CatalogService(_)
            | Query::HealthService(_)
            | Query::NodeServices(_)
            | Query::NodeChecks(_)
            | Query::ServiceChecks(_)
            | Query::ChecksInState(_)
            | Query::NodesByAddress(_)
            | Query::InstancesByAddress(_)
            | Query::ConnectService(_)
            | Query::Coordinates
            | Query::NodeCoordinates(_)
            | Query::CoordinatesOf(_)
            | Query::Autopilot => true,
            _ => false,
        },
        Action::Renew(id) => is_lease(id),
        Action::Health => true,
        _ => false,
    }
}

struct Checker<'a> {
    rights: &'a Rights,
    facts: Facts<'a>,
}

impl Checker<'_> {
    fn write(&self, resource: Resource, name: &str) -> Decision {
        self.rights.require(resource, name, Write)
    }

    fn command(&self, command: &Command) -> Decision {
        match command {
            Command::Kv(operation) => self.key(operation),
            Command::Txn(operations) => operations.iter().try_for_each(|it| self.operation(it)),
            Command::SessionCreate(spec) => self.write(Resource::Session, &spec.node),
            Command::SessionDestroy(id) => self.session(*id),
            Command::Register(registration) => self.register(registration),
            Command::Deregister(what) => self.deregister(what),
            Command::CheckUpdate(all) => {
                all.iter().try_for_each(|it| self.stored_check(&it.node, &it.check))
            }
            Command::CoordinateUpdate(all) => {
                all.iter().try_for_each(|it| self.write(Resource::Node, &it.node))
            }
            Command::PreparedCreate(query) => self.prepared(query),
            Command::PreparedUpdate(query) => {
                self.prepared(query).and_then(|()| self.stored_query(query.id))
            }
            Command::PreparedDelete(id) => self.stored_query(*id),
            Command::Autopilot { .. } => self.write(Resource::Operator, ""),
            Command::Restore(_) | Command::RestorePart { .. } | Command::RestoreParts { .. } => {
                self.write(Resource::Acl, "")
            }
            Command::Tick
            | Command::SessionExpire { .. }
            | Command::TombstoneReap(_)
            | Command::ClusterId(_)
            | Command::Space { .. }
            | Command::RestoreAll { .. } => Err(of_servers()),
        }
    }

    fn query(&self, query: &Query) -> Decision {
        match query {
            Query::Kv(key) => self.rights.require(Resource::Key, key, Read),
            Query::KvTree(prefix) | Query::KvKeys { prefix, .. } if self.rights.has_list_policy => {
                self.rights.require(Resource::Key, prefix, List)
            }
            Query::KvChanges { .. } => Err(of_servers()),
            Query::Backup => self.write(Resource::Acl, ""),
            Query::NodeCoordinates(node) => self.rights.require(Resource::Node, node, Read),
            Query::Autopilot => self.rights.require(Resource::Operator, "", Read),
            Query::KvTree(_)
            | Query::KvKeys { .. }
            | Query::Session(_)
            | Query::NodeSessions(_)
            | Query::Sessions
            | Query::Nodes
            | Query::Services
            | Query::CatalogService(_)
            | Query::HealthService(_)
            | Query::NodeServices(_)
            | Query::NodeChecks(_)
            | Query::ServiceChecks(_)
            | Query::ChecksInState(_)
            | Query::NodesByAddress(_)
            | Query::InstancesByAddress(_)
            | Query::ConnectService(_)
            | Query::Txn(_)
            | Query::Prepared(_)
            | Query::AllPrepared
            | Query::Resolve(_)
            | Query::Execute { .. }
            | Query::Coordinates
            | Query::CoordinatesOf(_) => Ok(()),
        }
    }

    fn transaction(&self, operations: &[TxnOp]) -> Vec<TxnError> {
        // A check may belong to an instance that an earlier operation writes, as in a registration.
        let mut written = HashSet::new();
        let refused = |(op, operation): (usize, &TxnOp)| {
            let decision = match operation {
                TxnOp::Check { verb: RecordVerb::Set | RecordVerb::Cas(_), check }
                    if written.contains(&(check.node.clone(), check.service_id.clone())) =>
                {
                    self.replaced_check(&check.node, &check.id)
                }
                TxnOp::Kv(_)
                | TxnOp::Node { .. }
                | TxnOp::Service { .. }
                | TxnOp::Check { .. }
                | TxnOp::InvalidOperation(_) => self.operation(operation),
            };
            if let TxnOp::Service { verb: RecordVerb::Set | RecordVerb::Cas(_), service } =
                operation
                && !service.id.is_empty()
            {
                written.insert((service.node.clone(), service.id.clone()));
            }
            let Denied(why) = decision.err()?;
            Some(TxnError { op, what: Refusal::InvalidOperation(why) })
        };
        operations.iter().enumerate().filter_map(refused).collect()
    }

    fn operation(&self, operation: &TxnOp) -> Decision {
        match operation {
            TxnOp::Kv(operation) => self.key(operation),
            TxnOp::Node { verb: RecordVerb::Get, .. }
            | TxnOp::Service { verb: RecordVerb::Get, .. }
            | TxnOp::Check { verb: RecordVerb::Get, .. }
            | TxnOp::InvalidOperation(_) => Ok(()),
            TxnOp::Node { node, .. } => self.node(node),
            TxnOp::Service { verb: RecordVerb::Delete | RecordVerb::DeleteCas(_), service } => {
                self.stored_service(&service.node, &service.id)
            }
            TxnOp::Service { service, .. } => self.service(&service.node, service),
            TxnOp::Check { verb: RecordVerb::Delete | RecordVerb::DeleteCas(_), check } => {
                self.stored_check(&check.node, &check.id)
            }
            TxnOp::Check { check, .. } => self.check(&check.node, check),
        }
    }

    fn key(&self, KvOp { key, verb }: &KvOp) -> Decision {
        match verb {
            _ if key.starts_with(ACL_PREFIX) => Err(of_servers()),
            KvVerb::Get | KvVerb::GetOrEmpty | KvVerb::GetTree => Ok(()),
            KvVerb::CheckIndex { .. } | KvVerb::CheckSession { .. } => {
                self.rights.require(Resource::Key, key, Read)
            }
            KvVerb::DeleteTree => self.rights.require_tree(key),
            KvVerb::Set { .. }
            | KvVerb::Cas { .. }
            | KvVerb::Lock { .. }
            | KvVerb::Unlock { .. }
            | KvVerb::Delete
            | KvVerb::DeleteCas { .. }
            | KvVerb::CheckNotExists => self.write(Resource::Key, key),
        }
    }

    fn session(&self, id: SessionId) -> Decision {
        if self.rights.allows_all(Resource::Session, Write) {
            return Ok(());
        }
        let Answer::Sessions(found) = &*(self.facts)(&Query::Session(id)) else { return Ok(()) };
        found.iter().try_for_each(|session| self.write(Resource::Session, &session.spec.node))
    }

    /// A query without a name needs no right, because only its secret id leads to it.
    fn prepared(&self, query: &PreparedQuery) -> Decision {
        let is_named = !query.name.is_empty() || query.is_template();
        if is_named { self.write(Resource::Query, &query.name) } else { Ok(()) }
    }

    fn stored_query(&self, id: PreparedId) -> Decision {
        let Answer::Prepared(found) = &*(self.facts)(&Query::Prepared(id)) else { return Ok(()) };
        found.iter().try_for_each(|query| self.prepared(query))
    }

    fn register(
        &self,
        Registration { node, skip_node_update, service, checks }: &Registration,
    ) -> Decision {
        // A registration that leaves its node as it is needs no right to the node.
        if !self.rights.allows_all(Resource::Node, Write) {
            let is_same = |old: Arc<Node>| {
                *skip_node_update
                    || *old == Node { create: old.create, modify: old.modify, ..node.clone() }
            };
            if !self.find_node(&node.name, "").is_some_and(is_same) {
                self.node(node)?;
            }
        }
        service.iter().try_for_each(|service| self.service(&node.name, service))?;
        checks.iter().try_for_each(|check| {
            let name = if check.node.is_empty() { &node.name } else { &check.node };
            let is_of_this = |it: &Service| it.id == check.service_id && *name == node.name;
            if !service.as_ref().is_some_and(is_of_this) {
                return self.check(name, check);
            }
            self.replaced_check(name, &check.id)
        })
    }

    /// The owner of a node may remove all on it.
    fn deregister(&self, Deregistration { node, service, check }: &Deregistration) -> Decision {
        let of_node = self.node(&Node { name: node.clone(), ..Node::default() });
        match (service, check) {
            _ if of_node.is_ok() => Ok(()),
            (Some(id), _) => self.stored_service(node, id),
            (None, Some(id)) => self.stored_check(node, id),
            (None, None) => of_node,
        }
    }

    /// Names of nodes ignore case, and an id renames its node. So the node that is replaced counts too.
    fn node(&self, node: &Node) -> Decision {
        self.write(Resource::Node, &node.name)?;
        if self.rights.allows_all(Resource::Node, Write) {
            return Ok(());
        }
        let by_id =
            Some(&node.id).filter(|id| !id.is_empty()).and_then(|id| self.find_node("", id));
        let mut replaced = self.find_node(&node.name, "").into_iter().chain(by_id);
        replaced.try_for_each(|old| self.write(Resource::Node, &old.name))
    }

    fn service(&self, node: &str, service: &Service) -> Decision {
        self.write(Resource::Service, &service.name)?;
        if !service.connect_service.is_empty() {
            self.write(Resource::Service, &service.connect_service)?;
        }
        if self.rights.allows_all(Resource::Service, Write) {
            return Ok(());
        }
        self.find_service(node, &service.id)
            .map_or(Ok(()), |old| self.write(Resource::Service, &old.name))
    }

    /// An instance that doesn't exist belongs to its node.
    fn stored_service(&self, node: &str, id: &str) -> Decision {
        if self.rights.allows_all(Resource::Service, Write) {
            return Ok(());
        }
        match self.find_service(node, id) {
            Some(old) => self.write(Resource::Service, &old.name),
            None => self.write(Resource::Node, node),
        }
    }

    fn check(&self, node: &str, check: &Check) -> Decision {
        if check.service_id.is_empty() {
            self.node(&Node { name: node.to_owned(), ..Node::default() })?;
        } else {
            self.stored_service(node, &check.service_id)?;
        }
        self.replaced_check(node, &check.id)
    }

    fn replaced_check(&self, node: &str, id: &str) -> Decision {
        let all = |resource| self.rights.allows_all(resource, Write);
        if all(Resource::Node) && all(Resource::Service) {
            return Ok(());
        }
        self.find_check(node, id).map_or(Ok(()), |old| self.owner_of(&old))
    }

    fn stored_check(&self, node: &str, id: &str) -> Decision {
        self.find_check(node, id)
            .map_or_else(|| self.write(Resource::Node, node), |old| self.owner_of(&old))
    }

    fn owner_of(&self, check: &Check) -> Decision {
        if check.service_id.is_empty() {
            self.write(Resource::Node, &check.node)
        } else {
            self.write(Resource::Service, &check.service_name)
        }
    }

    fn find(&self, get: TxnOp) -> Option<TxnResult> {
        let Answer::Txn(Ok(found)) = &*(self.facts)(&Query::Txn(vec![get])) else { return None };
        found.first().cloned()
    }

    fn find_node(&self, name: &str, id: &str) -> Option<Arc<Node>> {
        let node = Box::new(Node { name: name.to_owned(), id: id.to_owned(), ..Node::default() });
        let TxnResult::Node(node) = self.find(TxnOp::Node { verb: RecordVerb::Get, node })? else {
            return None;
        };
        Some(node)
    }

    fn find_service(&self, node: &str, id: &str) -> Option<Arc<Service>> {
        let service =
            Box::new(Service { node: node.to_owned(), id: id.to_owned(), ..Service::default() });
        let found = self.find(TxnOp::Service { verb: RecordVerb::Get, service })?;
        if let TxnResult::Service(service) = found { Some(service) } else { None }
    }

    fn find_check(&self, node: &str, id: &str) -> Option<Arc<Check>> {
        let check =
            Box::new(Check { node: node.to_owned(), id: id.to_owned(), ..Check::default() });
        let found = self.find(TxnOp::Check { verb: RecordVerb::Get, check })?;
        if let TxnResult::Check(check) = found { Some(check) } else { None }
    }
}

fn of_servers() -> Denied {
    Denied("Permission denied: only a server itself may do this".to_owned())
}
