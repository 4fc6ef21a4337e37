//! Compares the local registrations with the catalog (pure), and sends the differences.
//!
//! A client may change this node through `/v1/catalog/register` or `/v1/catalog/deregister`. The next comparison undoes that, so the
//! answer to such a request has the header `X-Portolan-Warning`. The ids of services and checks are compared without regard to letter
//! case.
//!
//! In a small cluster, the agent undoes such a change within about a minute.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use base::model::{
    AGENT_CHECK, Answer, Check, Node, NodeServices, Query, ReadOptions, Refusal, Reply,
    SERVER_SERVICE, Service, Unavailable,
};
use base::time;
use client::Client;
use futures::StreamExt;
use futures::stream;

use super::bounds;
use super::push::{Push, PushContent};
use super::registry::Registry;
use super::state::LocalState;

/// What the catalog has for this host.
#[derive(Debug, Default)]
pub(super) struct CatalogState {
    /// The node with its services; `None` if the catalog does not contain the node.
    pub(super) here: Option<NodeServices>,
    pub(super) checks: Vec<Arc<Check>>,
}

/// What must be done so that the catalog matches the local registrations.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Diff {
    /// Register the node.
    node: bool,
    /// Register these services.
    services: BTreeSet<String>,
    /// Register these checks.
    checks: BTreeSet<String>,
    /// Update the status and output of these checks.
    results: BTreeSet<String>,
    /// Deregister these services.
    removed_services: BTreeSet<String>,
    /// Deregister these checks, each with the id of its service.
    removed_checks: BTreeMap<String, String>,
    /// Copy these tags from the catalog, because the service has `EnableTagOverride`.
    tags: BTreeMap<String, Vec<String>>,
}

/// Compares the registry with the catalog.
pub(super) fn diff(registry: &Registry, seen: &CatalogState) -> Diff {
    let node = seen.here.as_ref().is_none_or(|here| !same_node(&registry.node, &here.node));
    let mut diff = Diff { node, ..Diff::default() };
    let services = seen.here.iter().flat_map(|here| &here.services);
    let services: BTreeMap<&str, &Service> =
        services.map(|service| (service.id.as_str(), service.as_ref())).collect();
    let checks: BTreeMap<&str, &Check> =
        seen.checks.iter().map(|check| (check.id.as_str(), check.as_ref())).collect();
    diff.compare_services(registry, &services);
    diff.compare_checks(registry, &checks);
    diff
}

impl Diff {
    fn compare_services(&mut self, registry: &Registry, seen: &BTreeMap<&str, &Service>) {
        for (id, entry) in &registry.services {
            let mine = &entry.shown;
            let Some(other) = seen.get(id.as_str()) else {
                self.services.insert(id.clone());
                continue;
            };
            let catalog_wins = mine.enable_tag_override;
            if catalog_wins && mine.tags != other.tags {
                self.tags.insert(id.clone(), other.tags.clone());
            }
            if !same_service(mine, other) || (!catalog_wins && mine.tags != other.tags) {
                self.services.insert(id.clone());
            }
        }
        let own = Ids::of(&registry.services);
        let foreign = seen.keys().filter(|id| !own.has(id));
        let foreign = foreign.filter(|id| **id != SERVER_SERVICE);
        self.removed_services = foreign.map(|id| (*id).to_owned()).collect();
    }

    fn compare_checks(&mut self, registry: &Registry, seen: &BTreeMap<&str, &Check>) {
        for (id, entry) in &registry.checks {
            let mine = &entry.shown;
            match seen.get(id.as_str()) {
                None => {
                    self.checks.insert(id.clone());
                }
                Some(other) if !same_check(mine, other) => {
                    self.checks.insert(id.clone());
                }
                Some(other) => {
                    let new_output = entry.output_due.is_none() && mine.output != other.output;
                    if mine.status != other.status || new_output {
                        self.results.insert(id.clone());
                    }
                }
            }
        }
        let own = Ids::of(&registry.checks);
        let foreign = seen.values().filter(|check| !own.has(&check.id));
        let foreign = foreign.filter(|check| check.id != AGENT_CHECK);
        let pair = |check: &&Check| (check.id.clone(), check.service_id.clone());
        self.removed_checks = foreign.map(pair).collect();
    }
}

/// The registered ids in lower case. The catalog ignores the case of ids, so deregistering `WEB`
/// there would also remove the local service `web`.
struct Ids(HashSet<String>);

impl Ids {
    fn of<T>(registered: &BTreeMap<String, T>) -> Self {
        Self(registered.keys().map(|id| id.to_lowercase()).collect())
    }

    fn has(&self, id: &str) -> bool {
        self.0.contains(&id.to_lowercase())
    }
}

impl Registry {
    /// Marks the differences as pending, and copies tags from the catalog where the catalog wins.
    pub(super) fn apply_diff(&mut self, diff: Diff) {
        if !diff.tags.is_empty() {
            self.notify_services();
        }
        for (id, tags) in diff.tags {
            if let Some(entry) = self.services.get_mut(&id) {
                Arc::make_mut(&mut entry.shown).tags = tags;
            }
        }
        let pending = &mut self.pending;
        pending.node |= diff.node;
        pending.services.extend(diff.services);
        pending.checks.extend(diff.checks);
        pending.results.extend(diff.results);
        pending.removed_services.extend(diff.removed_services);
        pending.removed_checks.extend(diff.removed_checks);
    }
}

fn same_node(mine: &Node, other: &Node) -> bool {
    let parts = |node: &Node| {
        (node.id.clone(), node.address.clone(), node.tagged_addresses.clone(), node.meta.clone())
    };
    mine.name.eq_ignore_ascii_case(&other.name)
        && mine.datacenter == other.datacenter
        && parts(mine) == parts(other)
}

/// Whether two services are equal except for their tags.
fn same_service(mine: &Service, other: &Service) -> bool {
    let aligned = Service {
        node: mine.node.clone(),
        tags: mine.tags.clone(),
        create: mine.create,
        modify: mine.modify,
        ..other.clone()
    };
    *mine == aligned
}

/// Whether two checks are equal except for their result and what they copy from their service.
fn same_check(mine: &Check, other: &Check) -> bool {
    (&mine.name, &mine.notes, &mine.service_id, mine.kind, &mine.definition)
        == (&other.name, &other.notes, &other.service_id, other.kind, &other.definition)
}

/// Reads what the catalog has for `node`.
///
/// # Errors
///
/// See [`Client::read`].
pub(super) async fn read_catalog(client: &Client, node: &str) -> Result<CatalogState, Unavailable> {
    let ask = |query| client.read(query, ReadOptions::default());
    let services = ask(Query::NodeServices(node.to_owned()));
    let checks = ask(Query::NodeChecks(node.to_owned()));
    let (services, checks) = futures::future::try_join(services, checks).await?;
    match (services.answer.as_ref(), checks.answer.as_ref()) {
        (Answer::NodeServices(here), Answer::Checks(checks)) => {
            Ok(CatalogState { here: here.clone(), checks: checks.clone() })
        }
        other => unreachable!("the answer does not match the query: {other:?}"),
    }
}

/// Sends everything that is pending. Pushes that fail become pending again.
///
/// # Errors
///
/// The reason why a push has failed. If several pushes have failed, this is one of the reasons.
pub(super) async fn push(client: &Client, state: &LocalState) -> Result<(), String> {
    let mut failed = Vec::new();
    let mut generation = 0;
    while failed.is_empty() {
        let pushes = {
            let mut registry = state.registry();
            generation = registry.generation;
            registry.take_pushes(time::now(), bounds::PUSHES_A_ROUND_MAX)
        };
        if pushes.is_empty() {
            break;
        }
        let sent = stream::iter(pushes).map(|push| send(client, push));
        let sent = sent.buffer_unordered(bounds::PUSHES_IN_FLIGHT_MAX);
        let results: Vec<_> = sent.collect().await;
        failed.extend(results.into_iter().filter_map(Result::err));
    }
    // If there are several reasons, always return the same one, so that the log does not alternate
    // between them.
    let reason = failed.iter().map(|(_, why)| why).min().cloned();
    let mut registry = state.registry();
    for (content, _) in failed {
        registry.put_back(content);
    }
    drop(registry);
    state.push_attempted(generation);
    reason.map_or(Ok(()), Err)
}

/// Sends the commands of a push, until one of them fails.
async fn send(client: &Client, push: Push) -> Result<(), (PushContent, String)> {
    for command in push.commands {
        let why = match client.write(command).await {
            Ok(written) => match written.reply {
                Reply::Refused(refusal) => refusal_text(&refusal),
                _ => continue,
            },
            Err(unavailable) => unavailable.to_string(),
        };
        return Err((push.content, why));
    }
    Ok(())
}

/// Says why the catalog refuses a push.
fn refusal_text(refusal: &Refusal) -> String {
    match refusal {
        Refusal::NodeNameReserved { name, holder, holder_shown, .. } => format!(
            "the name {name:?} belongs to another node, {holder_shown} with the id {holder}. Give \
             this agent another node_name, or stop the other one"
        ),
        Refusal::NodeMissing(node) | Refusal::NodeUnregistered(node) => {
            format!("node {node:?} is not in the catalog yet")
        }
        Refusal::CheckServiceMissing { service, .. } => {
            format!("service {service:?}, which a check belongs to, is not in the catalog yet")
        }
        Refusal::UnknownCommand => "the servers run an older version; upgrade them".to_owned(),
        other => format!("bug: the catalog refuses a registration with {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use base::model::{CheckKind, CheckStatus};

    use super::super::changes::ReplaceChecks;
    use super::super::disk::CheckResult;
    use super::super::results::When;
    use super::super::spec::CheckSpec;
    use super::super::test_catalog::TestCatalog;
    use super::*;

    fn service(id: &str) -> Service {
        Service { id: id.to_owned(), name: "web".to_owned(), port: 80, ..Service::default() }
    }

    fn check(id: &str, service: &str) -> Check {
        let (id, service_id) = (id.to_owned(), service.to_owned());
        Check { id, service_id, kind: CheckKind::Ttl, ..Check::default() }
    }

    #[test]
    fn a_reserved_name_is_explained() {
        let [name, id, holder, holder_shown] = ["h1", "2", "1", "h1 (10.0.0.1)"].map(str::to_owned);
        assert_eq!(
            refusal_text(&Refusal::NodeNameReserved { name, id, holder, holder_shown }),
            "the name \"h1\" belongs to another node, h1 (10.0.0.1) with the id 1. Give this agent \
             another node_name, or stop the other one"
        );
    }

    /// A registry with the service `web`, its check `up`, and the check `load` of the node.
    fn registry() -> Registry {
        let node =
            Node { name: "n1".to_owned(), address: "10.0.0.1".to_owned(), ..Node::default() };
        let mut registry = Registry::new(node, Duration::from_mins(5));
        let spec = |check| CheckSpec { check, ..CheckSpec::default() };
        let now = time::now();
        let checks = vec![spec(check("up", "web"))];
        let plan = registry.plan_service(service("web"), checks, ReplaceChecks::No).unwrap();
        registry.commit(plan, now);
        let plan = registry.plan_check(spec(check("load", ""))).unwrap();
        registry.commit(plan, now);
        registry
    }

    /// Brings the catalog in line with the registry, and returns the number of commands.
    fn settle(registry: &mut Registry, catalog: &mut TestCatalog) -> usize {
        let diff = diff(registry, &catalog.state());
        registry.apply_diff(diff);
        catalog.take(registry.take_pushes(time::now(), 100))
    }

    fn settled() -> (Registry, TestCatalog) {
        let (mut registry, mut catalog) = (registry(), TestCatalog::default());
        assert_eq!(
            settle(&mut registry, &mut catalog),
            2,
            "one for web with its check, one for load"
        );
        (registry, catalog)
    }

    #[test]
    fn every_difference_is_corrected_and_nothing_else() {
        type Damage = fn(&mut TestCatalog);
        let cases: [(&str, Damage, usize); 13] = [
            ("nothing", |_| {}, 0),
            ("all is gone", |catalog| *catalog = TestCatalog::default(), 2),
            ("a service is gone", |catalog| drop(catalog.services.remove("web")), 1),
            ("a port", |catalog| catalog.services.get_mut("web").unwrap().port = 81, 1),
            (
                "tags",
                |catalog| catalog.services.get_mut("web").unwrap().tags = vec![String::new()],
                1,
            ),
            ("a check is gone", |catalog| drop(catalog.checks.remove("up")), 1),
            ("a name", |catalog| catalog.checks.get_mut("up").unwrap().name = "x".to_owned(), 1),
            (
                "two results",
                |catalog| {
                    for check in catalog.checks.values_mut() {
                        check.status = CheckStatus::Passing;
                    }
                },
                1,
            ),
            (
                "an id in another case",
                |catalog| {
                    let mut web = catalog.services.remove("web").unwrap();
                    web.id = "WEB".to_owned();
                    catalog.services.insert("WEB".to_owned(), web);
                },
                1,
            ),
            ("an output", |catalog| catalog.checks.get_mut("load").unwrap().output.push('x'), 1),
            ("the node's address", |catalog| catalog.node.as_mut().unwrap().address.push('1'), 1),
            (
                "a foreign service",
                |catalog| {
                    catalog.services.insert("db".to_owned(), service("db"));
                    catalog.checks.insert("db:1".to_owned(), check("db:1", "db"));
                },
                1,
            ),
            (
                "foreign checks",
                |catalog| {
                    catalog.checks.insert("odd".to_owned(), check("odd", ""));
                    catalog.checks.insert("odder".to_owned(), check("odder", "web"));
                },
                2,
            ),
        ];
        for (name, damage, commands) in cases {
            let (mut registry, mut catalog) = settled();
            damage(&mut catalog);
            assert_eq!(settle(&mut registry, &mut catalog), commands, "{name}");
            assert_eq!(diff(&registry, &catalog.state()), Diff::default(), "{name}");
        }
    }

    #[test]
    fn registrations_of_the_leader_stay() {
        let (mut registry, mut catalog) = settled();
        catalog.services.insert("consul".to_owned(), service("consul"));
        catalog.checks.insert("serfHealth".to_owned(), check("serfHealth", ""));
        assert_eq!(settle(&mut registry, &mut catalog), 0);
    }

    #[test]
    fn indexes_and_copies_of_service_fields_are_no_difference() {
        let (mut registry, mut catalog) = settled();
        catalog.services.get_mut("web").unwrap().modify = base::model::Index(7);
        let up = catalog.checks.get_mut("up").unwrap();
        (up.modify, up.service_tags) = (base::model::Index(7), vec!["x".to_owned()]);
        assert_eq!(settle(&mut registry, &mut catalog), 0);
    }

    #[test]
    fn with_enable_tag_override_the_tags_of_the_catalog_win() {
        let (mut registry, mut catalog) = settled();
        let given = Service { enable_tag_override: true, ..service("web") };
        let plan = |registry: &Registry, service: &Service| {
            registry.plan_service(service.clone(), Vec::new(), ReplaceChecks::No).unwrap()
        };
        let first = plan(&registry, &given);
        registry.commit(first, time::now());
        settle(&mut registry, &mut catalog);
        catalog.services.get_mut("web").unwrap().tags = vec!["theirs".to_owned()];
        assert_eq!(settle(&mut registry, &mut catalog), 0);
        assert_eq!(registry.shown_services()["web"].tags, ["theirs"]);
        assert!(!plan(&registry, &given).service.unwrap().changed, "given as before");
        catalog.services.get_mut("web").unwrap().port = 81;
        assert_eq!(settle(&mut registry, &mut catalog), 1);
        assert_eq!(catalog.services["web"].tags, ["theirs"]);
    }

    #[test]
    fn an_output_that_is_not_due_yet_is_no_difference() {
        let (mut registry, mut catalog) = settled();
        let when = When { now: time::now(), chance: 0 };
        for (output, pushes) in [("the first reason", 1), ("new", 0)] {
            let result = CheckResult { status: CheckStatus::Critical, output: output.to_owned() };
            registry.set_ttl_status("up", result, when).unwrap();
            assert_eq!(settle(&mut registry, &mut catalog), pushes, "{output}");
        }
        let due = registry.next_output_due().unwrap();
        assert_eq!(due, when.now + Duration::from_secs(150));
        assert_eq!(catalog.take(registry.take_pushes(due, 100)), 1);
        assert_eq!(catalog.checks["up"].output, "new");
        assert_eq!(registry.next_output_due(), None);
    }
}
