//! Turns the changes that the catalog does not have yet into commands.
//!
//! A push is taken out of [`Pending`], sent, and put back if it fails. Whatever changes while the
//! push is sent becomes pending again.

use std::collections::{BTreeMap, BTreeSet};

use base::limits;
use base::model::{Check, CheckUpdate, Command, Deregistration, Registration, Service};
use tokio::time::Instant;

use super::bounds;
use super::registry::Registry;

/// The ids of everything that is known to differ from the catalog.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The node itself.
    pub(super) node: bool,
    /// Services to register, with all of their checks.
    pub(super) services: BTreeSet<String>,
    /// Checks to register.
    pub(super) checks: BTreeSet<String>,
    /// Checks whose status and output must be updated.
    pub(super) results: BTreeSet<String>,
    /// Services to deregister.
    pub(super) removed_services: BTreeSet<String>,
    /// Checks to deregister, each with the id of its service, which may be empty.
    pub(super) removed_checks: BTreeMap<String, String>,
}

/// Commands to send one after the other. If one of the commands fails, `content` becomes pending
/// again.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Push {
    pub(super) commands: Vec<Command>,
    pub(super) content: PushContent,
}

/// What a push contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PushContent {
    Node,
    Service(String),
    Checks(Vec<String>),
    Results(Vec<String>),
    RemovedService(String),
    RemovedCheck(String, String),
}

impl Pending {
    /// Records that a service was removed. If too many removed services are pending, this does
    /// nothing, and the next comparison with the catalog finds the service.
    pub(super) fn add_removed_service(&mut self, id: &str) {
        if self.removed_services.len() < limits::AGENT_REGISTRATIONS_MAX {
            self.removed_services.insert(id.to_owned());
        }
    }

    /// Records that a check was removed. If too many removed checks are pending, this does nothing,
    /// and the next comparison with the catalog finds the check.
    pub(super) fn add_removed_check(&mut self, id: &str, service: String) {
        if self.removed_checks.len() < limits::AGENT_REGISTRATIONS_MAX {
            self.removed_checks.insert(id.to_owned(), service);
        }
    }
}

impl Registry {
    /// Removes up to `max` pushes from the pending changes and returns them.
    pub(super) fn take_pushes(&mut self, now: Instant, max: usize) -> Vec<Push> {
        self.outputs_fall_due(now);
        let mut pushes = Vec::new();
        let gone = self.take_removed_checks(max);
        while pushes.len() < max {
            let Some(id) = self.pending.removed_services.pop_first() else { break };
            let service = Some(id.clone());
            pushes.push(self.deregister(service, None, PushContent::RemovedService(id)));
        }
        for (id, service) in gone {
            pushes.push(self.deregister(
                None,
                Some(id.clone()),
                PushContent::RemovedCheck(id, service),
            ));
        }
        while pushes.len() < max {
            let Some(push) = self.take_registration() else { break };
            pushes.push(push);
        }
        while pushes.len() < max && !self.pending.results.is_empty() {
            pushes.extend(self.take_results());
        }
        pushes
    }

    /// Marks new outputs as pending if they have waited long enough.
    fn outputs_fall_due(&mut self, now: Instant) {
        while self.outputs_due.first().is_some_and(|(due, _)| *due <= now) {
            let (_, id) = self.outputs_due.pop_first().expect("there is a first one");
            let entry = self.checks.get_mut(&id).expect("outputs_due only has registered checks");
            entry.output_due = None;
            self.pending.results.insert(id);
            self.generation += 1;
        }
    }

    /// Takes the removed checks whose service stays registered. The other removed checks are
    /// deregistered together with their service.
    fn take_removed_checks(&mut self, max: usize) -> Vec<(String, String)> {
        let pending = &mut self.pending;
        let services = &pending.removed_services;
        pending.removed_checks.retain(|_, service| !services.contains(service));
        let mut gone = Vec::new();
        while gone.len() < max.saturating_sub(services.len()) {
            let Some(check) = pending.removed_checks.pop_first() else { break };
            gone.push(check);
        }
        gone
    }

    fn deregister(
        &self,
        service: Option<String>,
        check: Option<String>,
        content: PushContent,
    ) -> Push {
        let node = self.node.name.clone();
        let commands = vec![Command::Deregister(Deregistration { node, service, check })];
        Push { commands, content }
    }

    /// Takes the next registration: a service, a group of checks, or the node alone.
    fn take_registration(&mut self) -> Option<Push> {
        let push = if let Some(id) = self.pending.services.pop_first() {
            self.service_push(id)
        } else if let Some(id) = self.pending.checks.pop_first() {
            self.checks_push(id)
        } else if self.pending.node {
            Push { commands: vec![self.register(None, Vec::new())], content: PushContent::Node }
        } else {
            return None;
        };
        self.pending.node = false; // every registration contains the node
        Some(push)
    }

    /// Registers a service with all its checks, in one command unless there are too many checks for
    /// it.
    fn service_push(&mut self, id: String) -> Push {
        let entry = self.services.get(&id).expect("pending only has registered services");
        let service = Service::clone(&entry.shown);
        let ids: Vec<String> = self.checks_of(&id).cloned().collect();
        let checks = ids.iter().map(|id| self.take_check(id)).collect();
        Push {
            commands: self.registrations(Some(service), checks),
            content: PushContent::Service(id),
        }
    }

    /// Registers the check `first` together with all pending checks of the same service. If `first`
    /// has no service, these are the pending checks of the node.
    fn checks_push(&mut self, first: String) -> Push {
        let service = self.checks[&first].shown.service_id.clone();
        let siblings: Vec<String> = if service.is_empty() {
            let of_node = |id: &&String| self.checks[*id].shown.service_id.is_empty();
            self.pending.checks.iter().filter(of_node).cloned().collect()
        } else {
            let waits = |id: &&String| self.pending.checks.contains(*id);
            self.checks_of(&service).filter(waits).cloned().collect()
        };
        let ids: Vec<String> = std::iter::once(first).chain(siblings).collect();
        let checks = ids.iter().map(|id| self.take_check(id)).collect();
        Push { commands: self.registrations(None, checks), content: PushContent::Checks(ids) }
    }

    /// Returns the present state of a check, and removes the check from the pending changes.
    fn take_check(&mut self, id: &str) -> Check {
        self.pending.checks.remove(id);
        self.pending.results.remove(id);
        let entry = self.checks.get_mut(id).expect("pending only has registered checks");
        if let Some(due) = entry.output_due.take() {
            self.outputs_due.remove(&(due, id.to_owned()));
        }
        Check::clone(&entry.shown)
    }

    fn registrations(&self, service: Option<Service>, mut checks: Vec<Check>) -> Vec<Command> {
        let rest = checks.split_off(checks.len().min(bounds::CHECKS_A_COMMAND_MAX));
        let rest = rest.chunks(bounds::CHECKS_A_COMMAND_MAX);
        let rest = rest.map(|chunk| self.register(None, chunk.to_vec()));
        std::iter::once(self.register(service, checks)).chain(rest).collect()
    }

    fn register(&self, service: Option<Service>, checks: Vec<Check>) -> Command {
        let node = base::model::Node::clone(&self.node);
        let skip_node_update = false;
        Command::Register(Box::new(Registration { node, skip_node_update, service, checks }))
    }

    /// Takes as many pending results as one command may contain.
    fn take_results(&mut self) -> Option<Push> {
        let mut updates = Vec::new();
        let mut ids = Vec::new();
        while updates.len() < bounds::CHECKS_A_COMMAND_MAX {
            let Some(id) = self.pending.results.pop_first() else { break };
            if !self.checks.contains_key(&id) {
                continue;
            }
            let Check { node, id: check, status, output, .. } = self.take_check(&id);
            updates.push(CheckUpdate { node, check, status, output });
            ids.push(id);
        }
        let commands = vec![Command::CheckUpdate(updates)];
        (!ids.is_empty()).then_some(Push { commands, content: PushContent::Results(ids) })
    }

    /// Marks the content of a failed push as pending again. Leaves out what was removed or
    /// registered again while the push was sent.
    pub(super) fn put_back(&mut self, content: PushContent) {
        match content {
            PushContent::Node => self.pending.node = true,
            PushContent::Service(id) => {
                let there = Some(id).filter(|id| self.services.contains_key(id));
                self.pending.services.extend(there);
            }
            PushContent::Checks(ids) => {
                let there = ids.into_iter().filter(|id| self.checks.contains_key(id));
                self.pending.checks.extend(there);
            }
            PushContent::Results(ids) => {
                let there = ids.into_iter().filter(|id| self.checks.contains_key(id));
                self.pending.results.extend(there);
            }
            PushContent::RemovedService(id) => {
                if !self.services.contains_key(&id) {
                    self.pending.add_removed_service(&id);
                }
            }
            PushContent::RemovedCheck(id, service) => {
                if !self.checks.contains_key(&id) {
                    self.pending.add_removed_check(&id, service);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use base::model::{CheckKind, CheckStatus, Node};
    use base::time;

    use super::super::changes::ReplaceChecks;
    use super::super::disk::CheckResult;
    use super::super::error::AgentError;
    use super::super::results::{ResultChange, When};
    use super::super::spec::CheckSpec;
    use super::super::test_catalog::TestCatalog;
    use super::*;

    fn empty() -> Registry {
        Registry::new(Node { name: "n1".to_owned(), ..Node::default() }, Duration::from_mins(5))
    }

    fn register(registry: &mut Registry, service: &str, checks: usize) {
        let service = Service { name: service.to_owned(), ..Service::default() };
        let mut check = CheckSpec::default();
        check.check.kind = CheckKind::Ttl;
        let plan = registry.plan_service(service, vec![check; checks], ReplaceChecks::Yes);
        registry.commit(plan.unwrap(), time::now());
    }

    fn take(registry: &mut Registry) -> Vec<Push> {
        registry.take_pushes(time::now(), 100)
    }

    fn contents(pushes: Vec<Push>) -> Vec<PushContent> {
        pushes.into_iter().map(|push| push.content).collect()
    }

    fn pass(registry: &mut Registry, id: &str) {
        let result = CheckResult { status: CheckStatus::Passing, output: String::new() };
        registry.set_ttl_status(id, result, When { now: time::now(), chance: 0 }).unwrap();
    }

    #[test]
    fn a_service_is_pushed_with_its_checks_and_results_together() {
        let mut registry = empty();
        register(&mut registry, "web", 2);
        register(&mut registry, "db", 1);
        let pushes = take(&mut registry);
        assert_eq!(pushes.iter().map(|push| push.commands.len()).collect::<Vec<_>>(), [1, 1]);
        let Command::Register(web) = &pushes[1].commands[0] else { panic!("{pushes:?}") };
        assert_eq!((web.checks.len(), web.skip_node_update), (2, false));
        assert_eq!(take(&mut registry), []);
        for id in ["service:web:1", "service:db"] {
            pass(&mut registry, id);
        }
        let ids = vec!["service:db".to_owned(), "service:web:1".to_owned()];
        assert_eq!(contents(take(&mut registry)), [PushContent::Results(ids)]);
    }

    #[test]
    fn a_new_result_is_part_of_a_pending_registration() {
        let mut registry = empty();
        register(&mut registry, "web", 1);
        pass(&mut registry, "service:web");
        let pushes = take(&mut registry);
        assert_eq!(pushes.len(), 1);
        let mut catalog = TestCatalog::default();
        catalog.take(pushes);
        assert_eq!(catalog.checks["service:web"].status, CheckStatus::Passing);
    }

    #[test]
    fn very_many_checks_are_split_into_several_commands() {
        let mut registry = empty();
        register(&mut registry, "web", 2 * bounds::CHECKS_A_COMMAND_MAX + 1);
        let pushes = take(&mut registry);
        assert_eq!((pushes.len(), pushes[0].commands.len()), (1, 3));
        let mut catalog = TestCatalog::default();
        catalog.take(pushes);
        assert_eq!(catalog.checks, registry.shown_checks().into_iter().map(own).collect());
    }

    fn own((id, check): (String, std::sync::Arc<Check>)) -> (String, Check) {
        (id, Check::clone(&check))
    }

    #[test]
    fn a_round_takes_at_most_its_maximum_and_loses_nothing() {
        let mut registry = empty();
        for name in ["a", "b", "c", "d", "e"] {
            register(&mut registry, name, 1);
        }
        let mut catalog = TestCatalog::default();
        let mut rounds = 0;
        while catalog.take(registry.take_pushes(time::now(), 2)) > 0 {
            rounds += 1;
        }
        assert_eq!((rounds, catalog.services.len(), catalog.checks.len()), (3, 5, 5));
        for name in ["a", "b", "c"] {
            registry.remove_service(name);
        }
        registry.drop_check("service:d");
        while catalog.take(registry.take_pushes(time::now(), 1)) > 0 {}
        assert_eq!((catalog.services.len(), catalog.checks.len()), (2, 1));
    }

    #[test]
    fn a_failed_push_is_pending_again_as_far_as_it_still_applies() {
        let mut registry = empty();
        register(&mut registry, "web", 1);
        register(&mut registry, "db", 1);
        let failed = contents(take(&mut registry));
        registry.remove_service("db");
        for content in failed {
            registry.put_back(content);
        }
        let gone = PushContent::RemovedService("db".to_owned());
        let pushes = contents(take(&mut registry));
        assert_eq!(pushes, [gone.clone(), PushContent::Service("web".to_owned())]);

        register(&mut registry, "db", 1);
        registry.put_back(gone);
        assert_eq!(contents(take(&mut registry)), [PushContent::Service("db".to_owned())]);
    }

    #[test]
    fn checks_are_removed_only_if_the_registration_replaces_them() {
        let mut registry = empty();
        register(&mut registry, "web", 2);
        take(&mut registry);
        let service = Service { name: "web".to_owned(), ..Service::default() };
        let plan = registry.plan_service(service, Vec::new(), ReplaceChecks::No).unwrap();
        registry.commit(plan, time::now());
        assert_eq!(take(&mut registry), [], "it is as it was");
        register(&mut registry, "web", 1);
        let first = PushContent::RemovedCheck("service:web:1".to_owned(), "web".to_owned());
        let second = PushContent::RemovedCheck("service:web:2".to_owned(), "web".to_owned());
        let new = PushContent::Checks(vec!["service:web".to_owned()]);
        assert_eq!(contents(take(&mut registry)), [first, second, new]);
    }

    #[test]
    fn a_result_of_an_earlier_run_is_ignored() {
        let mut registry = empty();
        let mut run = |interval_ms| {
            let mut spec = CheckSpec::default();
            spec.check.name = "up".to_owned();
            (spec.check.kind, spec.check.definition.interval_ms) = (CheckKind::Tcp, interval_ms);
            let plan = registry.plan_check(spec).unwrap();
            registry.commit(plan, time::now()).pop().unwrap().run
        };
        let (older, newer) = (run(1000), run(2000));
        let when = When { now: time::now(), chance: 0 };
        let passing = || CheckResult { status: CheckStatus::Passing, output: String::new() };
        assert_eq!(registry.report(("up", older), passing(), when), ResultChange::Same);
        assert_eq!(registry.report(("up", newer), passing(), when), ResultChange::Status);
        assert_eq!(registry.report(("up", newer), passing(), when), ResultChange::Same);
    }

    #[test]
    fn too_many_registrations_are_refused() {
        let max = limits::AGENT_REGISTRATIONS_MAX;
        let checks = vec![CheckSpec::default(); max];
        let plan = empty().plan_service(Service::default(), checks, ReplaceChecks::No);
        assert_eq!(plan.unwrap_err(), AgentError::TooMany(max));
    }
}
