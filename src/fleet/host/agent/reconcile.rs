//! Compares the containers with the assignments, starts the next steps, and makes the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::Client;
use fleet_types::{Assignment, Instance, Phase, Report, RolloutStatus, Status, Wanted};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::handover::Handovers;
use super::images::{Readiness, Templates};
use super::link::{Assignments, Desired, Observed};
use super::rollout_check::{Observation, RolloutChecker};
use super::steps::{Notes, Step, current, next_step, split_spares};
use super::work::{Key, StepInput, Work};
use crate::runtime::{Container, Runtime, RuntimeError};

/// A singleton starts only if the lease has at least this time left.
pub(super) const START_MARGIN: Duration = Duration::from_secs(4);
/// How long the engine may take to list its containers.
const LISTING_MAX: Duration = Duration::from_secs(30);
/// The pause while the engine doesn't answer.
const ENGINE_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause between two comparisons.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Containers by project and name.
type Found<'a> = BTreeMap<&'a str, BTreeMap<&'a str, Vec<&'a Container>>>;

pub(super) struct Reconciler<R> {
    runtime: Arc<R>,
    templates: Templates<R>,
    work: Work<R>,
    handovers: Handovers<R>,
    /// When the next comparison is due.
    wake_at: Instant,
}

impl<R: Runtime> Reconciler<R> {
    pub(super) fn new(runtime: Arc<R>, client: Client) -> Self {
        let handovers = Handovers::new(Arc::clone(&runtime), client.clone());
        let (templates, work) =
            (Templates::new(Arc::clone(&runtime), client), Work::new(Arc::clone(&runtime)));
        Self { runtime, templates, work, handovers, wake_at: time::now() }
    }

    pub(super) async fn run(
        mut self,
        mut desired: watch::Receiver<Desired>,
        observed: &watch::Sender<Observed>,
    ) {
        let mut last_lines = super::last_lines::LastLines::default();
        let mut route_ports = super::route_ports::RoutePorts::default();
        loop {
            // A step that has ended counts only if the list of containers is read after it.
            self.work.collect();
            let listing =
                async { Ok((self.runtime.containers().await?, self.runtime.inventory().await?)) };
            let no_answer = || Err(RuntimeError::Unreachable("it takes too long".to_owned()));
            let found = match timeout(LISTING_MAX, listing).await.unwrap_or_else(|_| no_answer()) {
                Ok((containers, host)) => {
                    self.wake_at = time::now() + PAUSE_MAX;
                    let desired = desired.borrow_and_update().clone();
                    let mut statuses = self.compare(&desired, containers);
                    if let (Some(statuses), Some(orders)) = (&mut statuses, &desired.assignments) {
                        self.handovers.add(orders, statuses);
                        last_lines.add(&*self.runtime, statuses).await;
                        let next = route_ports.add(&*self.runtime, orders, statuses).await;
                        self.wake_by(next.unwrap_or(self.wake_at));
                    }
                    Observed { host: Some(host), statuses }
                }
                Err(error) => {
                    let mut host = observed.borrow().host.clone();
                    // Most hosts that never had an Engine never get one.
                    self.wake_at =
                        time::now() + if host.is_some() { ENGINE_PAUSE } else { ENGINE_PAUSE * 4 };
                    if let Some(host) = &mut host {
                        host.problem.get_or_insert_with(|| error.to_string());
                    }
                    Observed { host, statuses: None }
                }
            };
            observed.send_if_modified(|known| {
                let differs = *known != found;
                *known = found;
                differs
            });
            tokio::select! {
                () = self.runtime.changed() => {}
                _ = desired.changed() => {}
                () = self.templates.changed() => {}
                () = self.handovers.finished() => {}
                () = self.work.finished() => {}
                () = sleep_until(self.wake_at) => {}
            }
        }
    }

    fn wake_by(&mut self, at: Instant) {
        self.wake_at = self.wake_at.min(at);
    }

    fn compare(
        &mut self,
        desired: &Desired,
        mut containers: Vec<Container>,
    ) -> Option<BTreeMap<String, Status>> {
        self.fence(desired.singletons_until, &containers);
        let assignments: &Assignments = desired.assignments.as_ref()?;
        containers.extend(self.work.foreign(assignments));
        follow_new_names(assignments, &mut containers);
        let mut found = Found::new();
        for container in &containers {
            let of_project = found.entry(&container.project).or_default();
            of_project.entry(&container.instance).or_default().push(container);
        }
        let may_start_singletons = time::now() + START_MARGIN < desired.singletons_until;
        let (none, no_assignment) = (BTreeMap::new(), Assignment::default());
        let projects: BTreeSet<_> =
            found.keys().copied().chain(assignments.keys().map(String::as_str)).collect();
        let mut statuses = BTreeMap::new();
        for project in projects {
            let status = match assignments.get(project).map_or(Some(&no_assignment), Option::as_ref)
            {
                Some(assignment) => {
                    let found = found.get(project).unwrap_or(&none);
                    self.compare_project(project, assignment, found, may_start_singletons)
                }
                None => Status {
                    error: Some(
                        "a newer version leads the scheduler; upgrade this host".to_owned(),
                    ),
                    ..Status::default()
                },
            };
            if assignments.contains_key(project) {
                statuses.insert(project.to_owned(), status);
            }
        }
        self.templates.forget_unused();
        self.work.forget_unseen();
        if let Some(at) = self.work.next_retry() {
            self.wake_by(at);
        }
        Some(statuses)
    }

    /// Stops the singletons if the leader may soon start them elsewhere.
    fn fence(&mut self, until: Instant, containers: &[Container]) {
        for container in containers
            .iter()
            .filter(|container| container.is_singleton && container.report.phase.is_alive())
        {
            if time::now() < until {
                self.wake_by(until);
            } else {
                self.work.fence(container);
                self.wake_by(time::now() + ENGINE_PAUSE);
            }
        }
    }

    fn compare_project(
        &mut self,
        project: &str,
        assignment: &Assignment,
        found: &BTreeMap<&str, Vec<&Container>>,
        may_start_singletons: bool,
    ) -> Status {
        let mut status = Status::default();
        for (name, containers) in
            found.iter().filter(|(name, _)| !assignment.instances.contains_key(**name))
        {
            let key = Key::new(project, name);
            if let Some(step) =
                next_step(None, containers, Notes::default()).filter(|_| self.work.is_free(&key, 0))
            {
                self.work.start(key, step, StepInput::default());
            }
        }
        // Docker Compose's containers run until all images are here.
        let waits = assignment.takes_over && !self.work.has_taken_over(project);
        let mut have_images = true;
        for (name, instance) in &assignment.instances {
            let containers = found.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            let (spares, containers) = split_spares(instance, containers);
            let (key, containers) = (Key::new(project, name), containers.as_slice());
            let rollout_status = self.check_rollout(&key, instance, containers);
            let is_unproven = rollout_status.as_ref().is_some_and(|(_, status)| !status.works());
            let notes = Notes { was_fenced: self.work.was_fenced(&key), is_unproven };
            let step = next_step(Some(instance), containers, notes);
            // A replacement that has failed is as far as it will get.
            let has_failed = matches!(rollout_status, Some((_, RolloutStatus::Failed(_))));
            let step = step.filter(|step| !(has_failed && *step == Step::Wait));
            let step = if waits && instance.wanted.is_active() { Some(Step::Pull) } else { step };
            let is_held = instance.spec.is_singleton && !may_start_singletons;
            let is_at_rest = step.is_none() && instance.wanted == Wanted::Run;
            let mut report = self.advance(key.clone(), (instance, containers), step, is_held);
            if is_at_rest && report.order == instance.order {
                self.prepare(key, instance, &report, &spares);
            }
            report.rollout_status = rollout_status;
            report.failed_order = report.error.is_some().then_some(instance.order);
            have_images &= report.order == instance.order;
            if waits {
                report.order = 0;
            }
            status.reports.insert(name.clone(), report);
        }
        let key = Key::new(project, "");
        let deletes = !assignment.delete_volumes.is_empty() && found.is_empty();
        status.deleted_volumes = self.work.deleted_volumes(&key, &assignment.delete_volumes);
        // A new command gets a new attempt, and not the error of the last one.
        let revision = assignment.instances.values().map(|instance| instance.basis.revision).max();
        if self.work.is_free(&key, revision.unwrap_or(0)) {
            if waits && have_images {
                self.work.take_over(key.clone());
            } else if deletes && status.deleted_volumes != assignment.delete_volumes {
                self.work.delete_volumes(key.clone(), assignment.delete_volumes.clone());
            }
        }
        status.error = self.work.error(&key);
        status
    }

    /// Creates the upcoming replacement, and removes those that will not come. The report doesn't show this.
    fn prepare(&mut self, key: Key, instance: &Instance, report: &Report, spares: &[&Container]) {
        let upcoming = instance.rollout.upcoming.as_deref();
        let readiness = upcoming.map(|next| self.templates.get(&key.project, next));
        let is_upcoming =
            |spare: &Container| upcoming.is_some_and(|next| next.incarnation == spare.incarnation);
        if let Some(stale) = spares.iter().find(|spare| !is_upcoming(spare)) {
            let (id, with_volumes) = (stale.report.id.clone(), false);
            self.work.try_once(
                key,
                &stale.report.id,
                Step::Remove { id, with_volumes },
                StepInput::default(),
            );
        } else if let Some((upcoming, Readiness::Ready(template))) = upcoming.zip(readiness)
            && spares.is_empty()
            && report.phase == Phase::Running
            && instance.rollout.predecessor.is_none()
        {
            let input = StepInput { with: Some((upcoming.clone(), template)), timeout: None };
            let step = Step::Create { predecessor: Some(report.id.clone()) };
            self.work.try_once(key, &upcoming.incarnation, step, input);
        }
    }

    fn check_rollout(
        &mut self,
        key: &Key,
        instance: &Instance,
        containers: &[&Container],
    ) -> Option<(u64, RolloutStatus)> {
        let rollout_check = instance.rollout.check?;
        if instance.wanted != Wanted::Run {
            *self.work.checker(key) = RolloutChecker::default();
            return None;
        }
        // The failures of an earlier order don't count, and a start has not ended before its hooks have.
        self.work.is_free(key, instance.order);
        // A container that a reboot or the end of the lease has stopped has not failed.
        let is_halted =
            |container: &&Container| container.was_interrupted || self.work.was_fenced(key);
        let report = current(instance, containers)
            .filter(|container| !is_halted(container))
            .map(|container| &container.report);
        let report = report.filter(|_| !self.work.is_starting(key));
        let observation = Observation { instance, report, error: self.work.refusal(key) };
        let (rollout_status, due) =
            self.work.checker(key).check(rollout_check, observation, time::now());
        self.wake_by(due.unwrap_or(self.wake_at));
        Some((rollout_check.id, rollout_status))
    }

    /// Starts the next step of a container if that is possible now, and reports on it.
    fn advance(
        &mut self,
        key: Key,
        (instance, containers): (&Instance, &[&Container]),
        step: Option<Step>,
        is_held: bool,
    ) -> Report {
        // An outdated container that still runs says more than a replacement that was not yet started.
        let own = current(instance, containers);
        let started = own.filter(|container| {
            instance.wanted == Wanted::Run && container.report.phase != Phase::Created
        });
        let alive = containers.iter().copied().find(|container| container.report.phase.is_alive());
        let shown = started.or(alive).or(own).or(containers.first().copied());
        let mut report = shown.map(|container| container.report.clone()).unwrap_or_default();
        let is_free = self.work.is_free(&key, instance.order);
        report.is_crashing |= self.work.is_crashing(&key);
        if instance.wanted == Wanted::Prepare || self.work.is_busy(&key) || step.is_some() {
            self.templates.keep(&key.project, instance);
        }
        let Some(step) = step else {
            if !self.work.is_busy(&key) {
                report.error = self.work.finish(&key);
                report.order = if report.error.is_none() { instance.order } else { 0 };
            }
            return report;
        };
        report.error = self.work.error(&key);
        if self.work.take_missing_image(&key) {
            self.templates.forget(&key.project, instance);
        }
        let is_start = matches!(step, Step::Start(_) | Step::Revive(_));
        if matches!(step, Step::Revive(_)) {
            (report.order, report.phase) = (instance.order, Phase::Restarting);
        }
        let template = match step
            .needs_template()
            .then(|| self.templates.get(&key.project, instance))
        {
            None => None,
            Some(Readiness::Ready(_)) if step == Step::Pull => {
                return Report { order: instance.order, ..report };
            }
            Some(Readiness::Ready(template)) => Some((instance.clone(), template)),
            Some(Readiness::Pulling) if shown.is_none() => {
                return Report { phase: Phase::Pulling, ..report };
            }
            Some(Readiness::Loading | Readiness::Pulling) => return report,
            Some(Readiness::Failing(error)) => {
                let lacks_image = matches!(error, RuntimeError::NoImage(_));
                return Report { error: Some(super::work::text(&error)), lacks_image, ..report };
            }
        };
        if is_free && step != Step::Wait && !(is_start && is_held) {
            self.work.start(
                key,
                step,
                StepInput { with: template, timeout: instance.options.timeout },
            );
        }
        report
    }
}

/// Counts a container whose instance has another name now as an outdated one of that instance.
fn follow_new_names(assignments: &Assignments, containers: &mut [Container]) {
    for (project, assignment) in assignments {
        let Some(Assignment { instances, .. }) = assignment else { continue };
        for (name, instance) in instances {
            let Some(former) = instance
                .options
                .former_name
                .as_ref()
                .filter(|former| !instances.contains_key(*former))
            else {
                continue;
            };
            let old = containers
                .iter_mut()
                .filter(|candidate| candidate.project == *project && candidate.instance == *former);
            old.for_each(|container| container.instance.clone_from(name));
        }
    }
}
