//! Prepared queries: stored searches for the instances of a service, which clients run by name.
//!
//! Source: Consul HTTP API, "Prepared Queries".

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::catalog::{CheckStatus, Instance};
use super::ids::{Index, SessionId};

/// A prepared query's id. It is chosen before the query's creation is proposed, because every
/// replica must store the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PreparedId(pub Uuid);

impl std::fmt::Display for PreparedId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A prepared query. Its texts together have at most [`crate::limits::PREPARED_BYTES_MAX`] bytes,
/// which the HTTP API enforces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedQuery {
    /// The id.
    pub id: PreparedId,
    /// The name, compared case-insensitively. Only a template or a query that is bound to a session
    /// may have an empty name. A template with an empty name matches every name that no other query
    /// matches.
    pub name: String,
    /// The session that the query is bound to. The query is deleted when the session ends.
    pub session: Option<SessionId>,
    /// The token to run the query with. It is stored and returned, but has no effect without access
    /// control.
    pub token: String,
    /// Whether the query is a template, and of which kind.
    pub template: PreparedTemplate,
    /// The instances to search for.
    pub service: PreparedService,
    /// The TTL of DNS answers, as the client wrote it. Empty if the query sets none.
    pub dns_ttl: String,
    /// The same TTL in milliseconds.
    pub dns_ttl_ms: Option<u64>,
    /// The index of the command that created the query.
    pub create: Index,
    /// The index of the command that last changed the query.
    pub modify: Index,
}

/// The settings of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedTemplate {
    /// Which kind of template.
    pub kind: TemplateKind,
    /// A regular expression whose groups extract parts of the requested name. Empty for none.
    pub regexp: String,
    /// Whether to remove tags that are empty after the template was filled in.
    pub remove_empty_tags: bool,
}

/// The kind of a template.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TemplateKind {
    /// The query is no template.
    #[default]
    None,
    /// The template matches all names that begin with the template's name. If several templates
    /// match, the template with the longest name is used.
    NamePrefixMatch,
}

/// Which instances a query searches for. Lists and maps that the client did not give are `None`,
/// because answers show them differently from empty ones. In a template, all texts may contain
/// `${…}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreparedService {
    /// The service's name.
    pub service: String,
    /// Where to search if this data center has no matching instance.
    pub failover: Failover,
    /// Whether an instance with a warning check counts as unhealthy.
    pub only_passing: bool,
    /// Ids of checks that are ignored.
    pub ignore_check_ids: Option<Vec<String>>,
    /// The node from which distances are measured. `_agent` means the node of the agent that
    /// receives the request, and `_ip` means the node that has the client's address.
    pub near: String,
    /// Tags that the instance must have, or must not have if they begin with `!`.
    pub tags: Option<Vec<String>>,
    /// Key-value pairs that the instance's node must have.
    pub node_meta: Option<BTreeMap<String, String>>,
    /// Key-value pairs that the instance must have.
    pub service_meta: Option<BTreeMap<String, String>>,
    /// Whether only mesh instances match.
    pub connect: bool,
}

/// Where to search if this data center has no matching instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// How many of the nearest data centers to ask first.
    pub nearest: u64,
    /// The data centers to ask after the nearest ones.
    pub datacenters: Option<Vec<String>>,
}

impl PreparedQuery {
    /// Whether it is a template.
    pub fn is_template(&self) -> bool {
        self.template.kind != TemplateKind::None
    }

    /// The length of all its texts in bytes.
    pub fn text_bytes(&self) -> usize {
        let service = &self.service;
        let list = |list: &Option<Vec<String>>| list.iter().flatten().map(String::len).sum();
        let map = |map: &Option<BTreeMap<String, String>>| {
            map.iter().flatten().map(|(key, value)| key.len() + value.len()).sum()
        };
        let lists: [usize; 5] = [
            list(&service.tags),
            list(&service.ignore_check_ids),
            list(&service.failover.datacenters),
            map(&service.node_meta),
            map(&service.service_meta),
        ];
        let texts = [
            &self.name,
            &self.token,
            &self.template.regexp,
            &self.dns_ttl,
            &service.service,
            &service.near,
        ];
        lists.iter().sum::<usize>() + texts.iter().map(|text| text.len()).sum::<usize>()
    }
}

impl PreparedService {
    /// Whether the query searches for this instance.
    pub fn matches(&self, instance: &Instance) -> bool {
        self.is_healthy(instance)
            && has_pairs(&instance.node.meta, self.node_meta.as_ref())
            && has_pairs(&instance.service.meta, self.service_meta.as_ref())
            && self.has_tags(&instance.service.tags)
    }

    fn is_healthy(&self, instance: &Instance) -> bool {
        let ignored = |id: &String| self.ignore_check_ids.iter().flatten().any(|it| it == id);
        let counting = instance.checks.iter().filter(|check| !ignored(&check.id));
        counting.map(|check| &check.status).all(|status| match status {
            CheckStatus::Passing => true,
            CheckStatus::Warning | CheckStatus::Other(_) => !self.only_passing,
            CheckStatus::Critical => false,
        })
    }

    fn has_tags(&self, tags: &[String]) -> bool {
        let has = |wanted: &str| tags.iter().any(|tag| tag.to_lowercase() == wanted);
        self.tags.iter().flatten().map(|tag| tag.to_lowercase()).all(|tag| {
            match tag.strip_prefix('!') {
                Some(unwanted) => !has(unwanted),
                None => has(&tag),
            }
        })
    }
}

fn has_pairs(own: &BTreeMap<String, String>, wanted: Option<&BTreeMap<String, String>>) -> bool {
    wanted.into_iter().flatten().all(|(key, value)| own.get(key) == Some(value))
}

/// The result of a prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Execution {
    /// The query that ran, with its template filled in.
    pub query: Arc<PreparedQuery>,
    /// The matching instances with their checks, ordered by node and id. The protocol modules
    /// reorder them with [`super::arrange`].
    pub instances: Vec<Instance>,
}

/// Why a name resolves to no prepared query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unresolved {
    /// No query has this name or id, and no template matches it.
    NotFound,
    /// The query is a template and was requested by its id, so there is no name to fill in.
    TemplateById,
    /// The template cannot be filled in, for this reason.
    Template(String),
}

#[cfg(test)]
mod tests {
    use super::CheckStatus::{Critical, Other, Passing, Warning};
    use super::*;
    use crate::model::{Check, Node, Service};

    fn instance(statuses: &[(&str, CheckStatus)]) -> Instance {
        let pairs = |key: &str, value: &str| [(key.to_owned(), value.to_owned())].into();
        let node = Node { meta: pairs("rack", "1"), ..Node::default() };
        let tags = vec!["Blue".to_owned(), "v1".to_owned()];
        let service = Service { meta: pairs("v", "2"), tags, ..Service::default() };
        let check = |(id, status): &(&str, CheckStatus)| {
            let (id, status) = ((*id).to_owned(), status.clone());
            Arc::new(Check { id, status, ..Check::default() })
        };
        let checks = statuses.iter().map(check).collect();
        Instance { node: Arc::new(node), service: Arc::new(service), checks }
    }

    fn texts(list: &[&str]) -> Vec<String> {
        list.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn checks_decide_unless_they_are_ignored() {
        let plain = PreparedService::default();
        let strict = PreparedService { only_passing: true, ..PreparedService::default() };
        let blind = PreparedService { ignore_check_ids: Some(texts(&["b"])), ..strict.clone() };
        for (statuses, want) in [
            (vec![], [true, true, true]),
            (vec![("a", Passing)], [true, true, true]),
            (vec![("a", Passing), ("b", Warning)], [true, false, true]),
            (vec![("b", Critical)], [false, false, true]),
            (vec![("a", Critical), ("b", Passing)], [false, false, false]),
            (vec![("a", Other("odd".into()))], [true, false, false]),
        ] {
            let one = instance(&statuses);
            assert_eq!([plain.matches(&one), strict.matches(&one), blind.matches(&one)], want);
        }
    }

    #[test]
    fn all_tags_and_pairs_must_match() {
        let one = instance(&[]);
        for (tags, want) in [
            (vec!["blue"], true),
            (vec!["BLUE", "V1"], true),
            (vec!["blue", "green"], false),
            (vec!["!green"], true),
            (vec!["v1", "!Blue"], false),
            (vec![""], false),
        ] {
            let query = PreparedService { tags: Some(texts(&tags)), ..PreparedService::default() };
            assert_eq!(query.matches(&one), want, "{tags:?}");
        }
        let pairs = |key: &str, value: &str| Some([(key.to_owned(), value.to_owned())].into());
        for (node, service, want) in [
            (pairs("rack", "1"), pairs("v", "2"), true),
            (pairs("rack", "2"), None, false),
            (None, pairs("rack", "1"), false),
        ] {
            let query = PreparedService {
                node_meta: node,
                service_meta: service,
                ..PreparedService::default()
            };
            assert_eq!(query.matches(&one), want);
        }
    }
}
