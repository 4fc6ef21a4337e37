//! Compares the containers with the assignments, starts the next steps, and makes the reports.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::Client;
use fleet_types::reasons::{DataHold, Hold, Reason};
use fleet_types::template::Template;
use fleet_types::{Assignment, Instance, Phase, Report, RolloutStatus, Status, Wanted};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::calls::StepInput;
use super::data_gate::DataGate;
use super::disk_gate::DiskGate;
use super::guard_note::GuardNote;
use super::handover::Handovers;
use super::holds::Holds;
use super::images::{Readiness, Templates};
use super::last_lines::LastLines;
use super::link::{Assignments, Desired, Observed, Statuses};
use super::projects::{Project, Projects};
use super::removed::{anonymous_names, removed_container, report_without_container};
use super::rollout_check::{Observation, RolloutChecker};
use super::steps::{Notes, Step, current, needs_pre_start, next_step, resumes, split_spares};
use super::work::{Key, Work};
use crate::runtime::{Container, Containers, Disks, Runtime, RuntimeError};
use crate::standby::Gates;

/// A singleton starts only if the lease has at least this time left.
pub(super) const START_MARGIN: Duration = Duration::from_secs(4);
/// How long the engine may take to list its containers.
const LISTING_MAX: Duration = Duration::from_secs(30);
/// The pause while the engine doesn't answer.
const ENGINE_PAUSE: Duration = Duration::from_millis(500);
/// The time between two comparisons of all projects.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The containers of a project by the names of their instances.
type Found<'a> = BTreeMap<&'a str, Vec<&'a Container>>;

pub(super) struct Reconciler<R> {
    runtime: Arc<R>,
    templates: Templates<R>,
    work: Work<R>,
    handovers: Handovers<R>,
    last_lines: LastLines,
    /// `None` if this host takes no part in `x-standby`.
    gates: Option<watch::Receiver<Gates>>,
    data_gate: DataGate<R>,
    disk_gate: DiskGate<R>,
    guard_note: GuardNote<R>,
    holds: Holds,
    /// When all projects are compared next.
    compare_all_at: Instant,
    /// When the next comparison is due.
    wake_at: Instant,
}

impl<R: Runtime> Reconciler<R> {
    pub(super) fn new(runtime: Arc<R>, client: Client) -> Self {
        let handovers = Handovers::new(Arc::clone(&runtime), client.clone());
        let (templates, work) =
            (Templates::new(Arc::clone(&runtime), client), Work::new(Arc::clone(&runtime)));
        let guard_note = GuardNote::read(Arc::clone(&runtime));
        Self {
            data_gate: DataGate::new(Arc::clone(&runtime)),
            disk_gate: DiskGate::new(Arc::clone(&runtime), guard_note.stored().disks.clone()),
            guard_note,
            runtime,
            templates,
            work,
            handovers,
            last_lines: LastLines::default(),
            gates: None,
            holds: Holds::default(),
            compare_all_at: time::now(),
            wake_at: time::now(),
        }
    }

    pub(super) fn follow_gates(&mut self, gates: watch::Receiver<Gates>) {
        self.gates = Some(gates);
    }

    pub(super) async fn run(
        mut self,
        mut desired: watch::Receiver<Desired>,
        observed: &watch::Sender<Observed>,
    ) {
        let mut projects = Projects::with_fenced(self.guard_note.stored());
        loop {
            // A step that has ended counts only if the list of containers is read after it.
            self.work.collect();
            let listing =
                async { Ok((self.runtime.containers().await?, self.runtime.inventory().await?)) };
            let listed = timeout(LISTING_MAX, listing)
                .await
                .unwrap_or_else(|_| Err(RuntimeError::Unreachable("it takes too long".to_owned())));

            let found = match listed {
                Ok((containers, mut host)) => {
                    if self.gates.is_none() {
                        host.standby = None;
                    }
                    let desired = desired.borrow_and_update().clone();
                    let found = self.compare(&mut projects, &desired, &containers).await;
                    Observed { host: Some(host), ..found }
                }
                Err(error) => {
                    let mut host = observed.borrow().host.clone();
                    // Most hosts that never had an Engine never get one.
                    self.wake_at =
                        time::now() + if host.is_some() { ENGINE_PAUSE } else { ENGINE_PAUSE * 4 };
                    if let Some(host) = &mut host
                        && host.problem.is_none()
                    {
                        tracing::warn!(%error, "this host can't run containers, and counts as down");
                        host.problem = Some(error.to_string());
                    }
                    Observed { host, statuses: self.with_new_content(&projects), is_busy: false }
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
                () = gates_changed(self.gates.as_mut()) => projects.outdate_all(),
                () = self.templates.changed() => {}
                () = self.handovers.finished() => {}
                () = self.work.finished() => {}
                () = sleep_until(self.wake_at) => {}
            }
        }
    }

    /// The last reports, if a volume that they call empty may have content by now. Containers write when the engine stops
    /// them, and may run on without it.
    fn with_new_content(&self, projects: &Projects) -> Option<Statuses> {
        let (mut statuses, mut has_news) = (projects.statuses(), false);
        for status in statuses.values_mut() {
            let reports = Arc::make_mut(status).reports.values_mut();
            for volume in reports.flat_map(|report| report.anonymous.values_mut()) {
                if volume.is_empty && self.runtime.may_have_content(&volume.name) {
                    volume.is_empty = false;
                    has_news = true;
                }
            }
        }
        has_news.then_some(statuses)
    }

    fn wake_by(&mut self, at: Instant) {
        self.wake_at = self.wake_at.min(at);
    }

    /// Compares the projects in which something may have changed, and returns the reports of all.
    async fn compare(
        &mut self,
        projects: &mut Projects,
        desired: &Desired,
        containers: &Containers,
    ) -> Observed {
        let now = time::now();
        if self.compare_all_at <= now {
            self.compare_all_at = now + PAUSE_MAX;
            self.data_gate.tidy(containers);
            projects.outdate_all();
        }
        if self.data_gate.follow_volumes() {
            projects.outdate_all();
        }
        self.wake_at = self.compare_all_at;
        projects.follow_containers(containers);
        for project in projects.with_singletons() {
            self.fence(desired.singletons_until, project);
        }
        let Some(assignments) = &desired.assignments else { return Observed::default() };
        if let Some(statuses) = &desired.earlier_statuses {
            projects.resume(statuses);
        }
        self.follow_assignments(projects, assignments, containers);
        let mut statuses = BTreeMap::new();
        for (name, project) in projects.due(now) {
            let status = self.review(name, project, desired);
            statuses.extend(status.map(|status| (name.to_owned(), status)));
        }
        self.data_gate.stamp_due();
        // These three forget the projects that were skipped, so a project that needs one of them is never at rest.
        self.templates.forget_unused();
        self.handovers.add(assignments, &mut statuses);
        self.last_lines.add(&*self.runtime, &mut statuses).await;
        let is_busy =
            statuses.values().flat_map(|status| status.reports.values()).any(is_under_way);
        for (name, mut status) in statuses {
            let project = projects.get(&name);
            if let Some(Some(assignment)) = assignments.get(&name) {
                let next = project.route_ports.add(&*self.runtime, assignment, &mut status).await;
                project.due = project.due.into_iter().chain(next).min();
            }
            project.status = Some(Arc::new(status));
        }
        projects.forget_ended();
        self.wake_by(projects.next_due().unwrap_or(self.wake_at));
        Observed { host: None, statuses: Some(projects.statuses()), is_busy }
    }

    /// Takes in the assignments, and keeps on the disk what the next agent has to guard.
    fn follow_assignments(
        &mut self,
        projects: &mut Projects,
        assignments: &Arc<Assignments>,
        containers: &Containers,
    ) {
        let has_other_disks = self.disk_gate.follow(assignments, containers);
        if projects.follow_assignments(assignments) || has_other_disks {
            let mut guarded = projects.guarded();
            guarded.disks.clone_from(self.disk_gate.noted());
            guarded.with_data.extend(guarded.disks.keys().cloned());
            self.guard_note.want(guarded);
        }
        if self.disk_gate.has_misplaced() {
            projects.outdate_all();
        }
        if self.guard_note.store() || self.disk_gate.is_looking() {
            self.wake_by(time::now() + ENGINE_PAUSE);
        }
    }

    /// Compares one project, and notes when that is needed again. Returns its status if it has an assignment.
    fn review(&mut self, name: &str, project: &mut Project, desired: &Desired) -> Option<Status> {
        let now = time::now();
        let assigned = desired.assignments.as_ref().and_then(|all| all.get(name));
        let no_assignment = Assignment::default();
        let assignment = assigned.map_or(Some(&no_assignment), Option::as_deref);
        let mut status = if let Some(assignment) = assignment {
            let foreign = self.work.foreign(name, assignment);
            let found = by_instance(assignment, project.containers.iter().chain(&foreign));
            let may_start_singletons = now + START_MARGIN < desired.singletons_until;
            let last = project.status.as_deref();
            self.compare_project(name, assignment, (&found, last), may_start_singletons)
        } else {
            let error = "a newer version leads the scheduler; upgrade this host".to_owned();
            Status { error: Some(error), ..Status::default() }
        };
        self.work.forget_unseen(name);
        project.status = None;
        let shown_at = self.holds.hide_short(name, &mut status);
        project.due = self.work.next_retry(name, now).into_iter().chain(shown_at).min();
        project.is_at_rest = !self.work.has_calls(name)
            && !self.templates.are_used_by(name)
            && !assignment.is_some_and(is_in_transition);
        if assigned.is_none() && project.containers.is_empty() {
            // The comparison itself has asked for the project's own key, which only a second call forgets.
            self.work.forget_unseen(name);
        }
        assigned.map(|_| status)
    }

    /// Why an instance may be neither created nor started.
    fn data_hold(&self, project: &str, instance: &Instance) -> Option<DataHold> {
        let uses_standby = instance.spec.uses_standby;
        match &self.gates {
            Some(gates) => gates.borrow().hold(project, &instance.service, uses_standby),
            None => uses_standby.then_some(DataHold::NotActive),
        }
    }

    /// Stops the singletons of a project if the leader may soon start them elsewhere.
    fn fence(&mut self, until: Instant, project: &mut Project) {
        if time::now() < until {
            return self.wake_by(until);
        }
        for container in project.singletons() {
            self.work.fence(container);
        }
        project.is_at_rest = false;
        self.wake_by(time::now() + ENGINE_PAUSE);
    }

    fn compare_project(
        &mut self,
        project: &str,
        assignment: &Assignment,
        (found, last): (&Found<'_>, Option<&Status>),
        may_start_singletons: bool,
    ) -> Status {
        let mut status = Status::default();
        let stray = self.remove_strays(project, assignment, found);

        // Docker Compose's containers run until all images are here, and all containers would pass the gate.
        let waits = assignment.takes_over && !self.work.has_taken_over(project);
        let mut are_ready = true;
        for (name, instance) in &assignment.instances {
            let containers = found.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            let (spares, containers) = split_spares(instance, containers);
            let (key, containers) = (Key::new(project, name), containers.as_slice());
            let last_report = last.and_then(|last| last.reports.get(name));
            let stamps = match self.admit(&key, instance, containers, last_report) {
                ControlFlow::Continue(stamps) => stamps,
                ControlFlow::Break(report) => {
                    status.reports.insert(name.clone(), report);
                    continue;
                }
            };

            self.work.note_order(&key, instance.order);
            let rollout_status = self.check_rollout(&key, instance, containers);
            let is_unproven = rollout_status.as_ref().is_some_and(|(_, status)| !status.works());
            let owes_start = self.work.owes_start(&key, instance, containers);
            let step = next_step(Some(instance), containers, Notes { owes_start, is_unproven });
            // A replacement that has failed is as far as it will get.
            let has_failed = matches!(rollout_status, Some((_, RolloutStatus::Failed(_))));
            let step = step.filter(|step| match step {
                Step::Wait => !has_failed,
                Step::Stop(_) => !self.work.is_stop_refused(&key),
                _ => true,
            });
            let step = if waits && instance.wanted.is_active() { Some(Step::Pull) } else { step };

            let needs_lease = instance.spec.is_singleton || self.work.was_fenced(&key);
            let start_hold = start_hold(instance, needs_lease && !may_start_singletons, stray);
            let is_at_rest = step.is_none() && instance.wanted == Wanted::Run;
            let mut report =
                self.advance(&key, (instance, containers, last_report), step, start_hold);
            if is_at_rest && report.order == instance.order {
                self.prepare(key, instance, &report, &spares);
            }
            report.rollout_status = rollout_status;
            report.stamps = stamps;
            report.failed_order = report.error.is_some().then_some(instance.order);
            if waits {
                are_ready &= self.await_take_over(project, instance, &mut report);
            }
            status.reports.insert(name.clone(), report);
        }

        self.advance_project(
            project,
            assignment,
            (waits && are_ready, found.is_empty()),
            &mut status,
        );
        status
    }

    /// Says in a report that its instance waits for the take-over. Returns whether its container could start afterwards.
    fn await_take_over(&mut self, project: &str, instance: &Instance, report: &mut Report) -> bool {
        let mut is_ready = std::mem::take(&mut report.order) == instance.order;
        if is_ready
            && instance.wanted.is_active()
            && let Readiness::Ready(template) = self.templates.get(project, instance)
            && let Some(hold) =
                self.data_gate.hold(project, (instance, &template), &[], &Step::Pull)
        {
            (report.hold, is_ready) = (Some(Reason::of(hold)), false);
        }
        report.hold.get_or_insert_with(|| Reason::of(Hold::TakeOver));
        is_ready
    }

    /// Takes over from Docker Compose or deletes volumes, if that is due.
    fn advance_project(
        &mut self,
        project: &str,
        assignment: &Assignment,
        (may_take_over, is_empty): (bool, bool),
        status: &mut Status,
    ) {
        let key = Key::new(project, "");
        let deletes = !assignment.delete_volumes.is_empty() && is_empty;
        status.deleted_volumes = self.work.deleted_volumes(&key, &assignment.delete_volumes);
        // A new command gets a new attempt, and not the error of the last one.
        let revision = assignment.instances.values().map(|instance| instance.basis.revision).max();
        self.work.note_order(&key, revision.unwrap_or(0));
        if self.work.is_free(&key) {
            if may_take_over {
                self.work.take_over(key.clone());
            } else if deletes && status.deleted_volumes != assignment.delete_volumes {
                self.work.delete_volumes(key.clone(), assignment.delete_volumes.clone());
            }
        }
        status.error = self.work.error(&key);
    }

    /// Breaks with the report of an instance that takes no step: its container is unknown, is gone for good, or runs on older
    /// data. Otherwise this returns the stamps of its volumes.
    fn admit(
        &mut self,
        key: &Key,
        instance: &Instance,
        containers: &[&Container],
        last: Option<&Report>,
    ) -> ControlFlow<Report, BTreeMap<String, u64>> {
        // A call that is under way has a reason of its own, and may well be what the Engine is busy with.
        let unknown = containers.iter().find(|container| container.is_unknown);
        if let Some(unknown) = unknown.filter(|_| !self.work.is_busy(key)) {
            self.work.note_order(key, instance.order);
            let report = last.unwrap_or(&unknown.report).clone();
            return ControlFlow::Break(with_hold(
                Report { error: None, ..report },
                Some(Hold::Unresponsive),
            ));
        }
        if let Some(removed) = removed_container(instance, containers, last) {
            let rollout_status = self.check_rollout(key, instance, &[&removed]);
            return ControlFlow::Break(Report { rollout_status, ..removed.report });
        }

        let mut stamps = BTreeMap::new();
        if instance.wanted.is_active() || instance.wanted == Wanted::Keep {
            for container in containers.iter().filter(|container| container.report.phase.is_alive())
            {
                if self.disk_gate.take_misplaced(&key.name) {
                    self.work.interrupt(key.clone(), container, "a container without its disk");
                }
                match self.data_gate.check_run(instance, container) {
                    Ok(found) => stamps = found,
                    Err(older) => {
                        self.work.note_order(key, instance.order);
                        self.work.interrupt(
                            key.clone(),
                            container,
                            "a container that runs on older data",
                        );
                        return ControlFlow::Break(with_hold(
                            container.report.clone(),
                            Some(Hold::LostData(older)),
                        ));
                    }
                }
            }
        }
        ControlFlow::Continue(stamps)
    }

    /// Removes the containers that the assignment doesn't have. Returns the first one that still runs.
    fn remove_strays<'a>(
        &mut self,
        project: &str,
        assignment: &Assignment,
        found: &Found<'a>,
    ) -> Option<&'a str> {
        let mut running = None;
        for (name, containers) in
            found.iter().filter(|(name, _)| !assignment.instances.contains_key(**name))
        {
            if containers.iter().any(|container| container.report.phase.is_alive()) {
                running.get_or_insert(*name);
            }

            let key = Key::new(project, name);
            let Some(step) = next_step(None, containers, Notes::default()) else { continue };
            self.work.note_order(&key, 0);
            // The leader has given this container up, and its replacement may run already.
            if self.work.is_free(&key) {
                self.work.start(key, step, StepInput { is_urgent: true, ..StepInput::default() });
            } else {
                self.work.leave_post_start(&key);
            }
        }
        running
    }

    /// Creates the upcoming replacement, and removes those that will not come. The report doesn't show this.
    fn prepare(&mut self, key: Key, instance: &Instance, report: &Report, spares: &[&Container]) {
        let upcoming = instance.rollout.upcoming.as_deref();
        let readiness = upcoming.map(|next| self.templates.get(&key.project, next));
        let stale = spares
            .iter()
            .find(|spare| upcoming.is_none_or(|next| next.incarnation != spare.incarnation));

        if let Some(stale) = stale {
            let (id, with_volumes) = (stale.report.id.clone(), false);
            self.work.try_once(
                key,
                &stale.report.id,
                Step::Remove { id, with_volumes },
                StepInput::default(),
            );
        } else if let Some((upcoming, Readiness::Ready(template))) = upcoming.zip(readiness)
            && spares.is_empty()
            && self.data_hold(&key.project, upcoming).is_none()
            && report.phase == Phase::Running
            && instance.rollout.predecessor.is_none()
        {
            let input = StepInput {
                with: Some((upcoming.clone(), template)),
                former_volumes: anonymous_names(report),
                ..StepInput::default()
            };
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
        self.work.note_order(key, instance.order);

        // A container that a reboot or the end of the lease has stopped has not failed, if it starts again.
        let report = current(instance, containers)
            .filter(|container| !resumes(instance, container) && !self.work.was_fenced(key))
            .map(|container| &container.report);
        let report = report.filter(|_| !self.work.is_starting(key));

        let observation = Observation { instance, report, error: self.work.refusal(key) };
        let (rollout_status, due) =
            self.work.checker(key).check(rollout_check, observation, time::now());
        self.wake_by(due.unwrap_or(self.wake_at));
        Some((rollout_check.id, rollout_status))
    }

    /// Starts the next step of a container if that is possible now, and reports on it. While a step is left, the report has
    /// an error or a hold.
    fn advance(
        &mut self,
        key: &Key,
        (instance, containers, last): (&Instance, &[&Container], Option<&Report>),
        step: Option<Step>,
        start_hold: Option<Hold>,
    ) -> Report {
        let shown = shown_container(instance, containers);
        let mut report = first_report(instance, shown, last);
        self.work.note_order(key, instance.order);
        report.is_crashing |= self.work.is_crashing(key);
        report.failed_hook = self.work.failed_hook(key);
        if instance.wanted == Wanted::Prepare || self.work.is_busy(key) || step.is_some() {
            self.templates.keep(&key.project, instance);
        }

        // The Engine shows the effect of a call before that has ended, as when `post_start` runs.
        let Some(step) = step else {
            if self.work.is_busy(key) {
                return with_hold(report, self.work.hold(key));
            }
            report.error = self.work.finish(key);
            report.order = if report.error.is_none() { instance.order } else { 0 };
            return report;
        };
        if report.phase == Phase::Running && matches!(step, Step::Stop(_) | Step::Create { .. }) {
            self.work.leave_post_start(key);
        }
        report.error = self.work.error(key);
        if self.work.take_missing_image(key) {
            self.templates.forget(&key.project, instance);
        }
        if matches!(step, Step::Revive(_)) {
            (report.order, report.phase) = (instance.order, Phase::Restarting);
        }

        let readiness =
            is_gated(instance, &step).then(|| self.templates.get(&key.project, instance));
        let template = match readiness {
            None => None,
            Some(Readiness::Ready(_)) if step == Step::Pull => {
                return Report { order: instance.order, ..report };
            }
            Some(Readiness::Ready(template)) => Some((instance.clone(), template)),
            Some(Readiness::Pulling) => {
                let phase = if shown.is_none() { Phase::Pulling } else { report.phase };
                return with_hold(Report { phase, ..report }, Some(Hold::Image));
            }
            Some(Readiness::Loading) => return with_hold(report, Some(Hold::Template)),
            Some(Readiness::Failing(error)) => {
                let lacks_image = matches!(error, RuntimeError::NoImage(_));
                return Report { error: Some(super::work::text(&error)), lacks_image, ..report };
            }
        };

        let is_start = matches!(step, Step::Start(_) | Step::Revive(_));
        if (is_start || matches!(step, Step::Create { .. }))
            && let Some(hold) = self.data_hold(&key.project, instance)
        {
            // A call that has met the closed data is no failure of the container.
            return with_hold(Report { error: None, ..report }, Some(Hold::Data(hold)));
        }
        if let Some((_, template)) = &template
            && !self.work.is_busy(key)
            && let Some(hold) =
                self.data_gate.hold(&key.project, (instance, template), containers, &step)
        {
            return with_hold(Report { order: 0, error: None, ..report }, Some(hold));
        }
        if is_start && start_hold.is_some() {
            return with_hold(report, start_hold);
        }
        if step == Step::Wait {
            return with_hold(report, Some(Hold::RolloutCheck));
        }

        if self.work.is_free(key) {
            let input = step_input(instance, containers, &report);
            let disks = self.needed_disks(template.as_ref(), containers);
            self.work.start(key.clone(), step, StepInput { with: template, disks, ..input });
        }
        with_hold(report, self.work.hold(key))
    }

    fn needed_disks(
        &self,
        with: Option<&(Instance, Arc<Template>)>,
        containers: &[&Container],
    ) -> Disks {
        let Some((instance, template)) = with else { return Disks::new() };
        self.disk_gate.needed(template, current(instance, containers))
    }
}

/// Whether a step needs the template, and passes the gate. A restart does before it stops the container.
fn is_gated(instance: &Instance, step: &Step) -> bool {
    let is_restart =
        matches!(step, Step::Stop(_)) && instance.options.restart_if_started_at.is_some();
    step.needs_template() || is_restart && !instance.needed_volumes.is_empty()
}

/// The container that a report describes. An outdated one that still runs says more than a replacement that was not yet started.
fn shown_container<'a>(instance: &Instance, containers: &[&'a Container]) -> Option<&'a Container> {
    let meant = current(instance, containers);
    let started = meant.filter(|container| {
        instance.wanted == Wanted::Run && container.report.phase != Phase::Created
    });
    let alive = containers.iter().copied().find(|container| container.report.phase.is_alive());
    started.or(alive).or(meant).or(containers.first().copied())
}

/// What the Engine says of an instance. `shown` is its [`shown_container`].
fn first_report(instance: &Instance, shown: Option<&Container>, last: Option<&Report>) -> Report {
    let Some(container) = shown else { return report_without_container(instance, last) };
    let is_cut_short = instance.may_be_job && container.was_interrupted;
    Report { is_cut_short, ..container.report.clone() }
}

/// Why a container must not be started now, although it may be created. `stray` is a running container that no assignment has.
fn start_hold(instance: &Instance, lacks_lease: bool, stray: Option<&str>) -> Option<Hold> {
    if lacks_lease {
        return Some(Hold::LeaseEnding);
    }

    // After a boot, the Engine may run a container that the leader has given up. Its data may have another user by now.
    let has_data = instance.host_id.is_some();
    if has_data { stray.map(|name| Hold::StrayContainer(name.to_owned())) } else { None }
}

/// An error already says why the order is not carried out.
fn with_hold(mut report: Report, hold: Option<Hold>) -> Report {
    if report.error.is_none() {
        report.hold = hold.map(Reason::of);
    }
    report
}

/// What a step needs, apart from the template.
fn step_input(instance: &Instance, containers: &[&Container], report: &Report) -> StepInput {
    let meant = current(instance, containers);
    // A container that was removed while it was stopped has left no report.
    let mut former_volumes = instance.needed_anonymous.clone();
    former_volumes.extend(anonymous_names(report));
    StepInput {
        former_volumes,
        needs_pre_stop: instance.options.needs_pre_stop,
        timeout: instance.options.timeout,
        is_urgent: is_healed(instance, containers),
        runs_pre_start: meant.is_some_and(|container| needs_pre_start(instance, container)),
        ..StepInput::default()
    }
}

/// Whether an order replaces an unhealthy container, in which a hook may well hang.
fn is_healed(instance: &Instance, containers: &[&Container]) -> bool {
    instance.wanted == Wanted::Run
        && instance.history.healing.is_some_and(|healing| healing.count > 0)
        && containers.iter().any(|container| container.incarnation != instance.incarnation)
}

async fn gates_changed(gates: Option<&mut watch::Receiver<Gates>>) {
    if let Some(gates) = gates
        && gates.changed().await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}

/// Whether an order is in the middle of its steps.
fn is_under_way(report: &Report) -> bool {
    let has_result =
        report.rollout_status.as_ref().is_some_and(|(_, status)| *status != RolloutStatus::Pending);
    // A start that is held back may stay so for ever.
    let hold = report.hold.as_ref().and_then(|reason| reason.kind.as_ref());
    let is_held_back = hold.is_some_and(|hold| !hold.is_ordinary());
    report.order == 0 && report.error.is_none() && !is_held_back && !has_result
}

/// Whether the reports on an assignment can change while its containers don't.
fn is_in_transition(assignment: &Assignment) -> bool {
    let mut rollouts = assignment.instances.values().map(|instance| &instance.rollout);
    assignment.takes_over
        || rollouts.any(|rollout| rollout.check.is_some() || rollout.handover.is_some())
}

/// A container whose instance has another name now counts as an outdated one of that instance.
fn by_instance<'a>(
    Assignment { instances, .. }: &'a Assignment,
    containers: impl Iterator<Item = &'a Container>,
) -> Found<'a> {
    let mut new_names = BTreeMap::new();
    for (name, instance) in instances {
        if let Some(former) = &instance.options.former_name
            && !instances.contains_key(former)
        {
            new_names.entry(former).or_insert(name);
        }
    }
    let mut found = Found::new();
    for container in containers {
        let name = new_names.get(&container.instance).copied().unwrap_or(&container.instance);
        found.entry(name).or_default().push(container);
    }
    found
}
