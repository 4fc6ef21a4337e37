//! Removes from an answer what a token may not read (pure). Source: Consul 1.8.7.
//!
//! An answer that loses nothing is not copied, so identical reads still share it and its encoding.
#![deny(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;

use base::model::{
    Answer, Check, Execution, Instance, NodeServices, PreparedQuery, Query, TxnResult,
};

use super::records::HIDDEN;
use super::rights::{Denied, Rights};
use super::rules::{Level, Resource};

/// The query whose answer [`filter`] needs in the place of that of `query`. A folder of keys is listed only if
/// the token may read a key in it, so the names must not be cut off before.
pub fn unabridged(rights: &Rights, query: &Query) -> Option<Query> {
    let Query::KvKeys { prefix, separator } = query else { return None };
    (!separator.is_empty() && !rights.allows_all(Resource::Key, Level::Read))
        .then(|| Query::KvKeys { prefix: prefix.clone(), separator: String::new() })
}

/// The answer to `query` as the token may see it; `None` if that is all of it. A prepared query that has a token
/// of its own needs the rights of that one.
///
/// # Errors
///
/// If the token may not see the prepared query that it has asked for.
pub fn filter(rights: &Rights, query: &Query, answer: &Answer) -> Result<Option<Answer>, Denied> {
    let reads = |resource, name: &str| rights.allows(resource, name, Level::Read);
    let all = |resource| rights.allows_all(resource, Level::Read);
    let sees_catalog = || all(Resource::Node) && all(Resource::Service);
    Ok(match answer {
        Answer::Kv(_) if matches!(query, Query::Kv(_)) || all(Resource::Key) => None,
        Answer::Kv(entries) => kept(entries, |it| reads(Resource::Key, &it.key)).map(Answer::Kv),
        Answer::Names(names) => keys(rights, query, names).map(Answer::Names),
        Answer::Sessions(all) => {
            kept(all, |it| reads(Resource::Session, &it.spec.node)).map(Answer::Sessions)
        }
        Answer::Nodes(_) | Answer::ServiceTags(_) | Answer::Instances(_) | Answer::Checks(_)
            if sees_catalog() =>
        {
            None
        }
        Answer::Nodes(nodes) => {
            kept(nodes, |it| reads(Resource::Node, &it.name)).map(Answer::Nodes)
        }
        Answer::ServiceTags(services) => {
            let mut shown = services.clone();
            shown.retain(|name, _| reads(Resource::Service, name));
            (shown.len() < services.len()).then_some(Answer::ServiceTags(shown))
        }
        Answer::Instances(all) => {
            let is_hidden =
                matches!(query, Query::ConnectService(it) if !reads(Resource::Service, it));
            kept(all, |it| !is_hidden && rights.sees_instance(it)).map(Answer::Instances)
        }
        Answer::NodeServices(Some(found)) if !reads(Resource::Node, &found.node.name) => {
            Some(Answer::NodeServices(None))
        }
        Answer::NodeServices(Some(NodeServices { node, services })) => {
            let services = kept(services, |it| reads(Resource::Service, &it.name));
            services.map(|services| {
                Answer::NodeServices(Some(NodeServices { node: Arc::clone(node), services }))
            })
        }
        Answer::Checks(checks) => kept(checks, |it| rights.sees_check(it)).map(Answer::Checks),
        Answer::Txn(Ok(results)) => {
            kept(results, |it| rights.sees_result(it)).map(|it| Answer::Txn(Ok(it)))
        }
        Answer::Prepared(_) | Answer::Resolved(_)
            if rights.allows(Resource::Acl, "", Level::Write) =>
        {
            None
        }
        Answer::Prepared(found) => definitions(rights, query, found)?.map(Answer::Prepared),
        Answer::Resolved(Ok(found)) => explained(rights, found)?.map(|it| Answer::Resolved(Ok(it))),
        Answer::Executed(Ok(found)) => {
            execution(rights, found).map(|it| Answer::Executed(Ok(Box::new(it))))
        }
        Answer::Coordinates(all) => {
            kept(all, |it| reads(Resource::Node, &it.node)).map(Answer::Coordinates)
        }
        // These have no data, or `check` has decided about them.
        Answer::NodeServices(None)
        | Answer::Txn(Err(_))
        | Answer::Resolved(Err(_))
        | Answer::Executed(Err(_))
        | Answer::Backup(_)
        | Answer::Autopilot(_)
        | Answer::KvChanges { .. } => None,
    })
}

/// An answer without the tokens of its prepared queries; `None` if it has none.
pub fn without_tokens(answer: &Answer) -> Option<Answer> {
    if let Answer::Resolved(Ok(found)) = answer {
        return without_token(found).map(|it| Answer::Resolved(Ok(it)));
    }
    let Answer::Prepared(found) = answer else { return None };
    redacted(found).map(Answer::Prepared)
}

impl Rights {
    fn sees_instance(&self, instance: &Instance) -> bool {
        self.allows(Resource::Node, &instance.node.name, Level::Read)
            && self.allows(Resource::Service, &instance.service.name, Level::Read)
    }

    fn sees_check(&self, check: &Check) -> bool {
        self.allows(Resource::Node, &check.node, Level::Read)
            && (check.service_id.is_empty() || self.sees_own_check(check))
    }

    /// Whether the token may read the service of a check, or its node if it has no service.
    pub fn sees_own_check(&self, check: &Check) -> bool {
        if check.service_id.is_empty() {
            self.allows(Resource::Node, &check.node, Level::Read)
        } else {
            self.allows(Resource::Service, &check.service_name, Level::Read)
        }
    }

    /// Whether the token may read a result of a transaction.
    pub fn sees_result(&self, result: &TxnResult) -> bool {
        match result {
            TxnResult::Kv { entry, .. } => self.allows(Resource::Key, &entry.key, Level::Read),
            TxnResult::Node(node) => self.allows(Resource::Node, &node.name, Level::Read),
            TxnResult::Service(service) => {
                self.allows(Resource::Service, &service.name, Level::Read)
            }
            TxnResult::Check(check) => self.sees_own_check(check),
        }
    }
}

/// The items to keep; `None` if these are all.
fn kept<T: Clone>(items: &[T], keeps: impl Fn(&T) -> bool) -> Option<Vec<T>> {
    let first = items.iter().position(|item| !keeps(item))?;
    let (before, after) = (&items[..first], &items[first + 1..]);
    Some(before.iter().chain(after.iter().filter(|item| keeps(item))).cloned().collect())
}

/// `names` are whole if [`unabridged`] has asked for that.
fn keys(rights: &Rights, query: &Query, names: &[String]) -> Option<Vec<String>> {
    let Query::KvKeys { prefix, separator } = query else { return Some(Vec::new()) };
    let shown = kept(names, |name| rights.allows(Resource::Key, name, Level::Read));
    if separator.is_empty() {
        return shown;
    }
    let cut = |name: &String| {
        let end = name.get(prefix.len()..).and_then(|rest| rest.find(separator.as_str()));
        end.and_then(|at| name.get(..prefix.len() + at + separator.len()))
            .unwrap_or(name)
            .to_owned()
    };
    let mut shown: Vec<_> = shown.as_deref().unwrap_or(names).iter().map(cut).collect();
    shown.dedup();
    (shown != names).then_some(shown)
}

/// A query without a name is not listed, because its id is the secret that leads to it.
fn definitions(
    rights: &Rights,
    query: &Query,
    found: &[Arc<PreparedQuery>],
) -> Result<Option<Vec<Arc<PreparedQuery>>>, Denied> {
    if matches!(query, Query::Prepared(_)) {
        let mut named = found.iter().filter(|it| is_named(it));
        named.try_for_each(|it| rights.require(Resource::Query, &it.name, Level::Read))?;
        return Ok(redacted(found));
    }
    let shown =
        kept(found, |it| is_named(it) && rights.allows(Resource::Query, &it.name, Level::Read));
    Ok(redacted(shown.as_deref().unwrap_or(found)).or(shown))
}

fn explained(rights: &Rights, found: &PreparedQuery) -> Result<Option<Arc<PreparedQuery>>, Denied> {
    let (resource, level) = if is_named(found) {
        (Resource::Query, Level::Read)
    } else {
        (Resource::Acl, Level::Write)
    };
    rights.require(resource, &found.name, level).map(|()| without_token(found))
}

fn is_named(query: &PreparedQuery) -> bool {
    !query.name.is_empty() || query.is_template()
}

fn without_token(query: &PreparedQuery) -> Option<Arc<PreparedQuery>> {
    (!query.token.is_empty())
        .then(|| Arc::new(PreparedQuery { token: HIDDEN.to_owned(), ..query.clone() }))
}

fn redacted(all: &[Arc<PreparedQuery>]) -> Option<Vec<Arc<PreparedQuery>>> {
    let shown = |it: &Arc<PreparedQuery>| without_token(it).unwrap_or_else(|| Arc::clone(it));
    all.iter().any(|it| !it.token.is_empty()).then(|| all.iter().map(shown).collect())
}

fn execution(rights: &Rights, Execution { query, instances }: &Execution) -> Option<Execution> {
    match (without_token(query), kept(instances, |it| rights.sees_instance(it))) {
        (None, None) => None,
        (redacted, shown) => Some(Execution {
            query: redacted.unwrap_or_else(|| Arc::clone(query)),
            instances: shown.unwrap_or_else(|| instances.clone()),
        }),
    }
}
