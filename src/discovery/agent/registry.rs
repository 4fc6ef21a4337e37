//! The local registrations in memory: services, checks with their status, and what must be pushed
//! to the catalog. Pure: the time and random numbers are arguments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::limits;
use base::model::{Check, CheckKind, CheckStatus, Node, Service};
use tokio::sync::watch;
use tokio::time::Instant;

use super::changes::{ReplaceChecks, is_of_container};
use super::check_log::{Lines, Logged};
use super::checks::Runner;
use super::disk::{CheckResult, Stored};
use super::error::AgentError;
use super::plan::{
    Plan, Planned, copy_service_fields, fill_check, fill_checks, fill_service, shown,
};
use super::push::Pending;
use super::spec::{CheckSpec, TTL_NEVER_MS};

/// The local registrations.
#[derive(Debug)]
pub(super) struct Registry {
    pub(super) node: Arc<Node>,
    /// The average time that a new output waits before it is pushed, if the status is the same.
    pub(super) output_interval: Duration,
    /// Maximum number of bytes of output that a check keeps.
    pub(super) output_max: usize,
    /// Whether outputs are discarded.
    pub(super) discard_output: bool,
    /// Whether the outputs of the programs that check containers are replaced by a hint.
    pub(super) hides_container_output: bool,
    pub(super) services: BTreeMap<String, ServiceEntry>,
    pub(super) checks: BTreeMap<String, CheckEntry>,
    /// The ids of the checks of each service. Contains exactly the checks that have a service.
    pub(super) of_service: BTreeMap<String, BTreeSet<String>>,
    /// The ids of the checks of the node, which have no service.
    pub(super) of_node: BTreeSet<String>,
    /// The ids of the alias checks that follow local services, by the id of the followed service.
    aliases: BTreeMap<String, BTreeSet<String>>,
    pub(super) pending: Pending,
    /// When to push the new outputs of checks whose status is the same. Contains exactly the
    /// `output_due` times in `checks`.
    pub(super) outputs_due: BTreeSet<(Instant, String)>,
    /// A counter that grows with each change that must be pushed.
    pub(super) generation: u64,
    /// Notified of each change of a service.
    service_changes: watch::Sender<()>,
    /// The number of the last started run of a check.
    runs: u64,
    /// The lines that were logged about all checks.
    pub(super) log_lines: Lines,
}

/// A registered service.
#[derive(Debug)]
pub(super) struct ServiceEntry {
    /// The service as it was registered.
    given: Service,
    /// The service as the API and the catalog show it. The catalog may have changed its tags.
    pub(super) shown: Arc<Service>,
}

/// A registered check.
#[derive(Debug)]
pub(super) struct CheckEntry {
    /// The definition as it was registered. The status in the definition is only the initial
    /// status.
    pub(super) spec: CheckSpec,
    /// The check as the API and the catalog show it.
    pub(super) shown: Arc<Check>,
    /// The number of the present run of the check. Results of an earlier run are ignored.
    pub(super) run: u64,
    /// Keeps the task of the check running.
    pub(super) runner: Option<Runner>,
    pub(super) critical_since: Option<Instant>,
    /// When to push the new output of the check; `None` if no output waits.
    pub(super) output_due: Option<Instant>,
    pub(super) logged: Logged,
}

/// A check that must be started. The task that runs the check is attached with
/// [`Registry::attach`].
#[derive(Debug)]
pub(super) struct Start {
    /// The check.
    pub(super) spec: CheckSpec,
    /// The number of this run of the check. Results with another number are ignored.
    pub(super) run: u64,
    /// Whether the check runs at once, because its present status is not known.
    pub(super) at_once: bool,
}

impl Registry {
    /// An empty registry.
    pub(super) fn new(node: Node, output_interval: Duration) -> Self {
        Self {
            node: Arc::new(node),
            output_interval,
            output_max: limits::CHECK_OUTPUT_BYTES_MAX,
            discard_output: false,
            hides_container_output: false,
            services: BTreeMap::new(),
            checks: BTreeMap::new(),
            of_service: BTreeMap::new(),
            of_node: BTreeSet::new(),
            aliases: BTreeMap::new(),
            pending: Pending::default(),
            outputs_due: BTreeSet::new(),
            generation: 0,
            service_changes: watch::Sender::new(()),
            runs: 0,
            log_lines: Lines::default(),
        }
    }

    /// Adds the registrations that were loaded from disk, and returns the checks to start. Nothing
    /// is pushed yet: the first comparison finds what the catalog lacks.
    ///
    /// A loaded check is critical until it passes, whatever its initial status is. There are three
    /// exceptions. A stored result of a TTL check is still valid. A check from a configuration
    /// file gets its initial status, because the file is read again. And so does a check that mirrors
    /// a container's state, because the catalog gets that status before the first result is on disk.
    pub(super) fn load(&mut self, kept: Stored, now: Instant) -> Vec<Start> {
        for service in kept.services {
            self.put_service(fill_service(&self.node.name, service));
        }
        let mut starts = Vec::new();
        for (mut spec, stored) in kept.checks {
            spec.check.node.clone_from(&self.node.name);
            let mut mirrors_container = false;
            if let Some(service) = self.services.get(&spec.check.service_id) {
                copy_service_fields(&mut spec.check, &service.given);
                mirrors_container =
                    is_of_container(&service.given) && spec.check.definition.ttl_ms == TTL_NEVER_MS;
            }
            let id = spec.check.id.clone();
            let stored = stored.filter(|_| spec.check.kind == CheckKind::Ttl);
            let unseen = (!spec.from_file && !mirrors_container).then(CheckResult::default);
            let start = self.put_check(spec, now);
            starts.extend(start.map(|start| Start { at_once: true, ..start }));
            if let Some(result) = stored.or(unseen) {
                self.checks
                    .get_mut(&id)
                    .expect("the check was inserted just now")
                    .set_result(result, now);
            }
        }
        starts
    }

    /// Replaces the metadata of the node.
    pub(super) fn describe_node(&mut self, meta: BTreeMap<String, String>) {
        if self.node.meta != meta {
            Arc::make_mut(&mut self.node).meta = meta;
            self.pending.node = true;
            self.generation += 1;
        }
    }

    /// Plans the registration of a service.
    ///
    /// # Errors
    ///
    /// [`AgentError::TooMany`] if the agent would have too many registrations.
    pub(super) fn plan_service(
        &self,
        service: Service,
        specs: Vec<CheckSpec>,
        replace: ReplaceChecks,
    ) -> Result<Plan, AgentError> {
        let service = fill_service(&self.node.name, service);
        let specs = fill_checks(&service, specs);
        let dropped = match replace {
            ReplaceChecks::No => Vec::new(),
            ReplaceChecks::Yes => self
                .checks_of(&service.id)
                .filter(|old| !specs.iter().any(|spec| spec.check.id == **old))
                .cloned()
                .collect(),
        };
        let known = self.services.get(&service.id);
        let changed = known.is_none_or(|entry| entry.given != service);
        let checks: Vec<_> = specs.into_iter().map(|spec| self.planned(spec)).collect();
        self.fits(usize::from(known.is_none()) + self.unknown(&checks))?;
        Ok(Plan { service: Some(Planned { item: service, changed }), checks, dropped })
    }

    /// Plans the registration of a check.
    ///
    /// # Errors
    ///
    /// [`AgentError::UnknownService`] if its service is not registered; [`AgentError::TooMany`] if
    /// the agent would have too many registrations.
    pub(super) fn plan_check(&self, spec: CheckSpec) -> Result<Plan, AgentError> {
        let mut spec = fill_check(spec);
        spec.check.node.clone_from(&self.node.name);
        if !spec.check.service_id.is_empty() {
            let id = &spec.check.service_id;
            let service = self.services.get(id);
            let service = service.ok_or_else(|| AgentError::UnknownService(id.clone()))?;
            copy_service_fields(&mut spec.check, &service.given);
        }
        let checks = vec![self.planned(spec)];
        self.fits(self.unknown(&checks))?;
        Ok(Plan { service: None, checks, dropped: Vec::new() })
    }

    /// The ids of the registered checks that come from configuration files but are not in these
    /// definitions.
    pub(super) fn unnamed(
        &self,
        services: &[(Service, Vec<CheckSpec>)],
        checks: &[CheckSpec],
    ) -> Vec<String> {
        let of_service = |(service, specs): &(Service, Vec<CheckSpec>)| {
            fill_checks(&fill_service(&self.node.name, service.clone()), specs.clone())
        };
        let alone = checks.iter().cloned().map(fill_check);
        let named = services.iter().flat_map(of_service).chain(alone);
        let named: BTreeSet<String> = named.map(|spec| spec.check.id).collect();
        let old = self.checks.iter().filter(|(_, entry)| entry.spec.from_file);
        old.filter(|(id, _)| !named.contains(*id)).map(|(id, _)| id.clone()).collect()
    }

    /// Compares a check with the registered check that has the same id.
    fn planned(&self, spec: CheckSpec) -> Planned<CheckSpec> {
        let changed = self.checks.get(&spec.check.id).is_none_or(|entry| entry.spec != spec);
        Planned { item: spec, changed }
    }

    /// The number of these checks that are not registered yet.
    fn unknown(&self, checks: &[Planned<CheckSpec>]) -> usize {
        checks.iter().filter(|check| !self.checks.contains_key(&check.item.check.id)).count()
    }

    /// Validates that the agent may have `more` registrations than it has at present.
    fn fits(&self, more: usize) -> Result<(), AgentError> {
        let max = limits::AGENT_REGISTRATIONS_MAX;
        let fits = self.services.len() + self.checks.len() + more <= max;
        if fits { Ok(()) } else { Err(AgentError::TooMany(max)) }
    }

    /// Applies a plan. The registry must not have changed since the plan was made. Returns the
    /// checks to start.
    pub(super) fn commit(&mut self, plan: Plan, now: Instant) -> Vec<Start> {
        for id in &plan.dropped {
            self.drop_check(id);
        }
        if let Some(service) = plan.service.filter(|service| service.changed) {
            let id = service.item.id.clone();
            self.put_service(service.item);
            self.pending.services.insert(id);
            self.generation += 1;
        }
        let mut starts = Vec::new();
        for Planned { item: spec, changed } in plan.checks {
            let id = spec.check.id.clone();
            starts.extend(self.put_check(spec, now));
            if changed {
                self.pending.checks.insert(id);
                self.generation += 1;
            }
        }
        starts
    }

    /// Inserts or replaces a service, and copies its name and tags to its checks.
    fn put_service(&mut self, service: Service) {
        self.pending.removed_services.remove(&service.id);
        for id in self.of_service.get(&service.id).into_iter().flatten() {
            let entry = self.checks.get_mut(id).expect("of_service only has registered checks");
            copy_service_fields(&mut entry.spec.check, &service);
            copy_service_fields(Arc::make_mut(&mut entry.shown), &service);
        }
        let shown = Arc::new(service.clone());
        let id = service.id.clone();
        self.services.insert(id.clone(), ServiceEntry { given: service, shown });
        self.wake_aliases(&id);
        self.notify_services();
    }

    /// Notifies the subscribers that a service has changed.
    pub(super) fn notify_services(&self) {
        self.service_changes.send_replace(());
    }

    /// Subscribes to changes of services. The notification does not say which service has changed.
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.service_changes.subscribe()
    }

    /// Inserts or replaces a check. An existing check keeps its result. Returns the check if it
    /// must be started: an existing check is only restarted if its definition has changed, or if it
    /// is a TTL check.
    fn put_check(&mut self, spec: CheckSpec, now: Instant) -> Option<Start> {
        let id = spec.check.id.clone();
        let old = self.checks.remove(&id);
        if let Some(old) = &old {
            self.unlink(&id, &old.spec);
            self.wake_aliases(&old.spec.check.service_id);
        }
        self.pending.removed_checks.remove(&id);
        self.link(&id, &spec);
        let service = spec.check.service_id.clone();
        let mut entry = CheckEntry::new(spec, now);
        let mut kept = None;
        if let Some(old) = old {
            let result = old.result();
            entry.set_result(result, now);
            entry.critical_since = old.critical_since;
            entry.output_due = old.output_due;
            entry.logged = old.logged;
            let ttl = entry.spec.check.kind == CheckKind::Ttl;
            if same_run(&old.spec, &entry.spec) && !ttl {
                kept = old.runner.map(|runner| (old.run, runner));
            }
        }
        let start = match kept {
            Some((run, runner)) => {
                (entry.run, entry.runner) = (run, Some(runner));
                None
            }
            None => self.start(&mut entry),
        };
        self.checks.insert(id, entry);
        self.wake_aliases(&service);
        start
    }

    /// Gives a check the next run number. Returns `None` if checks of its kind have no task.
    fn start(&mut self, entry: &mut CheckEntry) -> Option<Start> {
        self.runs += 1;
        entry.run = self.runs;
        let start = Start { spec: entry.spec.clone(), run: entry.run, at_once: false };
        has_task(entry.spec.check.kind).then_some(start)
    }

    /// Adds a check to `of_service` or `of_node`, and to `aliases` if it follows a local service.
    fn link(&mut self, id: &str, spec: &CheckSpec) {
        let service = &spec.check.service_id;
        if service.is_empty() {
            self.of_node.insert(id.to_owned());
        } else {
            self.of_service.entry(service.clone()).or_default().insert(id.to_owned());
        }
        if let Some(followed_service) = followed_service(spec) {
            self.aliases.entry(followed_service.to_owned()).or_default().insert(id.to_owned());
        }
    }

    /// Removes a check from the maps to which `link` has added it.
    fn unlink(&mut self, id: &str, spec: &CheckSpec) {
        let take = |from: &mut BTreeMap<String, BTreeSet<String>>, key: &str| {
            if let Some(ids) = from.get_mut(key) {
                ids.remove(id);
                if ids.is_empty() {
                    from.remove(key);
                }
            }
        };
        take(&mut self.of_service, &spec.check.service_id);
        if let Some(followed_service) = followed_service(spec) {
            take(&mut self.aliases, followed_service);
        }
        self.of_node.remove(id);
    }

    /// Wakes the alias checks that follow a service. If `service` is empty, a check of the node has
    /// changed. This wakes all alias checks, because their results also depend on the checks of the
    /// node.
    pub(super) fn wake_aliases(&self, service: &str) {
        let own = self.aliases.get(service).into_iter();
        let all = self.aliases.values().filter(|_| service.is_empty());
        for id in own.chain(all).flatten() {
            if let Some(runner) = self.checks.get(id).and_then(|entry| entry.runner.as_ref()) {
                runner.wake();
            }
        }
    }

    /// Attaches the task of a started check.
    pub(super) fn attach(&mut self, id: &str, run: u64, runner: Runner) {
        if let Some(entry) = self.checks.get_mut(id).filter(|entry| entry.run == run) {
            entry.runner = Some(runner);
        }
    }

    /// The ids of the checks that must be removed together with a service.
    ///
    /// # Errors
    ///
    /// [`AgentError::UnknownService`].
    pub(super) fn plan_removal(&self, id: &str) -> Result<Vec<String>, AgentError> {
        if self.services.contains_key(id) {
            Ok(self.checks_of(id).cloned().collect())
        } else {
            Err(AgentError::UnknownService(id.to_owned()))
        }
    }

    /// Removes a service and its checks, if it is registered.
    pub(super) fn remove_service(&mut self, id: &str) {
        if self.services.remove(id).is_none() {
            return;
        }
        let checks: Vec<String> = self.checks_of(id).cloned().collect();
        for check in &checks {
            self.drop_check(check);
        }
        self.wake_aliases(id);
        self.pending.services.remove(id);
        self.pending.add_removed_service(id);
        self.generation += 1;
        self.notify_services();
    }

    /// Removes a check, if it is registered.
    pub(super) fn drop_check(&mut self, id: &str) {
        let Some(entry) = self.checks.remove(id) else { return };
        self.unlink(id, &entry.spec);
        self.wake_aliases(&entry.spec.check.service_id);
        if let Some(due) = entry.output_due {
            self.outputs_due.remove(&(due, id.to_owned()));
        }
        self.pending.checks.remove(id);
        self.pending.results.remove(id);
        self.pending.add_removed_check(id, entry.spec.check.service_id);
        self.generation += 1;
    }

    /// The services as the API shows them, by id.
    pub(super) fn shown_services(&self) -> BTreeMap<String, Arc<Service>> {
        self.services.iter().map(|(id, entry)| (id.clone(), Arc::clone(&entry.shown))).collect()
    }

    /// The checks as the API shows them, by id.
    pub(super) fn shown_checks(&self) -> BTreeMap<String, Arc<Check>> {
        self.checks.iter().map(|(id, entry)| (id.clone(), Arc::clone(&entry.shown))).collect()
    }

    /// The ids of the checks of a service.
    pub(super) fn checks_of(&self, service: &str) -> impl Iterator<Item = &String> {
        self.of_service.get(service).into_iter().flatten()
    }

    /// When the next output must be pushed.
    pub(super) fn next_output_due(&self) -> Option<Instant> {
        self.outputs_due.first().map(|(due, _)| *due)
    }
}

impl CheckEntry {
    fn new(spec: CheckSpec, now: Instant) -> Self {
        let shown = Arc::new(shown(&spec));
        let critical_since = (shown.status == CheckStatus::Critical).then_some(now);
        let logged = Logged::default();
        Self { spec, shown, run: 0, runner: None, critical_since, output_due: None, logged }
    }

    pub(super) fn result(&self) -> CheckResult {
        CheckResult { status: self.shown.status.clone(), output: self.shown.output.clone() }
    }

    /// Sets the status and the output, and records since when the check is critical.
    pub(super) fn set_result(&mut self, result: CheckResult, now: Instant) {
        let critical = result.status == CheckStatus::Critical;
        self.critical_since = critical.then(|| self.critical_since.unwrap_or(now));
        let check = Arc::make_mut(&mut self.shown);
        (check.status, check.output) = (result.status, result.output);
    }
}

/// The local service that an alias check follows; empty if it follows only this node. `None` for
/// alias checks of other nodes and for all other kinds of checks.
fn followed_service(spec: &CheckSpec) -> Option<&str> {
    let local = spec.check.kind == CheckKind::Alias && spec.how.alias_node.is_empty();
    local.then_some(spec.how.alias_service.as_str())
}

/// Whether checks of this kind have a task.
fn has_task(kind: CheckKind) -> bool {
    match kind {
        CheckKind::Ttl
        | CheckKind::Http
        | CheckKind::Tcp
        | CheckKind::Script
        | CheckKind::Docker
        | CheckKind::Udp
        | CheckKind::Grpc
        | CheckKind::H2ping
        | CheckKind::Alias => true,
        CheckKind::None | CheckKind::Maintenance | CheckKind::Session => false,
    }
}

/// Whether a check runs in the same way with both definitions.
fn same_run(old: &CheckSpec, new: &CheckSpec) -> bool {
    let thresholds = |spec: &CheckSpec| {
        (
            spec.success_before_passing,
            spec.failures_before_warning,
            spec.failures_before_critical,
            spec.output_max,
        )
    };
    old.check.kind == new.check.kind
        && old.check.definition == new.check.definition
        && old.how == new.how
        && thresholds(old) == thresholds(new)
}
