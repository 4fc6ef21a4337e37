//! Finds what is wrong with the services of projects (pure).
//!
//! - `too_few_copies` counts a replica that has no host, waits for its host or for a failed dependency, can't start, is held back by its host, is unhealthy, or
//!   stays down despite its `restart` policy. A replica that is being pulled, started, updated or moved doesn't count, however long
//!   that takes.
//! - `no_primary` gives a service that is starting two minutes. `two_primaries` counts only replicas on hosts that are up.
//!   `primary_changed` ends after a minute.
//! - `crash_loop` and `out_of_memory` end when the container has run for a minute without the problem, or was replaced.
//! - `update_failed` opens whether or not the update was rolled back. It ends with the next `up` or `rollback`, or when the fleet
//!   reaches the state that the command waited for.
//! - `job_failed` ends when a later run succeeds, or when the container is started again.
//!
//! Stopping a service or a project ends its alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fleet_types::diagnosis::{Fault, Placed};
use fleet_types::outcome::{DeploymentState, LastDeployment};
use fleet_types::{
    Goal, Health, Phase, Problem, Project, Service, Standing, State, Trouble, Wanted,
    primary_problem,
};

use super::cause::Cause;
use super::find::{BRIEFLY, Search};
use super::records::{Kind, Subject};

/// How long a service lacks a copy before its alert. The copies of a lost host are replaced sooner.
const COPIES_HOLD: Duration = Duration::from_secs(5);
/// How long a service has no primary or two before its alert. A planned handover is shorter.
const PRIMARY_HOLD: Duration = Duration::from_secs(10);
/// The same for a service whose copies are all starting, or that has never had a primary.
const ELECTION_HOLD: Duration = Duration::from_mins(2);
/// For how long the alert of a new primary is open, in seconds. That outlasts the pause after many alerts.
const NEWS_SECONDS: u64 = 60;
/// So many restarts in a row are a crash loop.
const RESTARTS_MAX: u32 = 3;

/// Running out of memory has its own alert, so this cause doesn't mention it.
fn cause(container: &Placed<'_>, fault: Fault<'_>) -> Cause<'static> {
    let mut problem = Problem::of(container, fault);
    if let Problem::Container { is_out_of_memory, .. } = &mut problem {
        *is_out_of_memory = false;
    }
    Cause::Problem(problem)
}

/// Whether a replica does its work, has done it, or has a predecessor that does.
fn counts(replica: &Placed<'_>) -> bool {
    let Placed { instance, report, .. } = *replica;
    let is_healthy = report.health.is_none_or(|health| health == Health::Healthy);
    let runs = report.phase == Phase::Running && is_healthy;
    instance.wanted == Wanted::Keep
        || replica.is_host_up() && (runs || instance.rollout.predecessor.is_some())
}

/// Why a replica will not work by itself. A crash loop has its own alert, and a pause is what a user has asked for.
fn obstacle(replica: &Placed<'_>) -> Option<Cause<'static>> {
    match replica.diagnosis().fault? {
        Fault::Trouble(Trouble::Restarting) | Fault::Paused => None,
        fault => Some(cause(replica, fault)),
    }
}

/// During an update or a move, two containers may have the same number.
fn count_numbers<'a>(replicas: impl Iterator<Item = &'a Placed<'a>>) -> usize {
    replicas.map(|replica| replica.instance.number).collect::<BTreeSet<_>>().len()
}

/// One service with its containers.
struct Review<'a> {
    state: &'a State,
    project: &'a str,
    name: &'a str,
    service: &'a Service,
    copies: &'a [Placed<'a>],
}

pub(super) fn search(state: &State, now: u64, search: &mut Search<'_>) {
    for (project, record) in state.projects.iter().filter(|(_, record)| !record.is_ending) {
        failed_update(project, record, search);
        let all = containers(state, project);
        let jobs = jobs(record);
        for (name, service) in &record.services {
            if service.goal != Goal::Running || service.one_off_of.is_some() {
                continue;
            }

            let copies = all.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            let review = Review { state, project, name, service, copies };
            let is_job = jobs.contains(name.as_str());
            review.crashes(search);
            if service.primary.is_some() {
                review.primaries(search);
                review.new_primary(now, search);
            }
            review.failed_runs(is_job, search);
            if !is_job {
                review.missing_copies(search);
            }
        }
    }
}

/// The services that are meant to end.
fn jobs(project: &Project) -> BTreeSet<&str> {
    let all = project.services.iter().flat_map(|(name, service)| {
        let awaited = service.depends_on.keys().filter(|other| service.awaits_end_of(other));
        awaited.chain(service.cron.as_ref().map(|_| name))
    });
    all.map(String::as_str).collect()
}

/// The containers that are not being removed, by service.
fn containers<'a>(state: &'a State, project: &'a str) -> BTreeMap<&'a str, Vec<Placed<'a>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for mut container in state.containers(project) {
        // Containers keep running while their agent is upgraded, so its last reports still count.
        if container.standing == Standing::Down
            && state.hosts.get(container.host).is_some_and(|host| host.is_away)
        {
            container.standing = Standing::Up;
        }
        if !matches!(container.instance.wanted, Wanted::Remove | Wanted::Purge) {
            all.entry(container.instance.service.as_str()).or_default().push(container);
        }
    }
    all
}

/// The alert lasts for as long as `status` reports the deployment.
fn failed_update(project: &str, record: &Project, search: &mut Search<'_>) {
    let last = record.last_deployment().filter(|last| last.state == DeploymentState::Failed);
    if let Some(LastDeployment { version, reason: Some(why), .. }) = last {
        let cause = Cause::UpdateFailed { project, version, why: &why };
        let (project, name) = (project.to_owned(), version.to_string());
        search.add(Subject { project, name, ..Subject::of(Kind::UpdateFailed) }, BRIEFLY, &cause);
    }
}

impl Review<'_> {
    fn subject(&self, kind: Kind) -> Subject {
        let (project, service) = (self.project.to_owned(), self.name.to_owned());
        Subject { project, service, ..Subject::of(kind) }
    }

    fn primaries(&self, search: &mut Search<'_>) {
        let Some(problem) = primary_problem(self.state, self.project, self.name) else { return };
        if matches!(problem, Problem::TwoPrimaries { .. }) {
            return search.add(
                self.subject(Kind::TwoPrimaries),
                PRIMARY_HOLD,
                &Cause::Problem(problem),
            );
        }
        // The primary keeps working while its agent is upgraded.
        if self.copies.iter().any(|copy| copy.is_host_up() && copy.report.is_primary()) {
            return;
        }
        let journal = self.state.journals.get(self.project);
        let has_had_one = journal.is_some_and(|journal| journal.primaries.contains_key(self.name));
        let are_starting =
            self.copies.iter().all(|copy| copy.report.health == Some(Health::Starting));
        let is_loss = has_had_one && !are_starting;
        let hold = if is_loss { PRIMARY_HOLD } else { ELECTION_HOLD };
        search.add(self.subject(Kind::NoPrimary), hold, &Cause::Problem(problem));
    }

    fn new_primary(&self, now: u64, search: &mut Search<'_>) {
        let Self { project, name: service, .. } = *self;
        let Some(journal) = self.state.journals.get(project) else { return };
        let is_new =
            journal.takeovers.get(service).is_some_and(|at| now.abs_diff(*at) < NEWS_SECONDS);
        if let Some(container) = journal.primaries.get(service).filter(|_| is_new) {
            let subject = Subject { name: container.clone(), ..self.subject(Kind::PrimaryChanged) };
            search.add(subject, BRIEFLY, &Cause::PrimaryChanged { project, service, container });
        }
    }

    fn crashes(&self, search: &mut Search<'_>) {
        for placed in self.copies {
            let Placed { instance, report, .. } = *placed;
            // An earlier run of a job doesn't count.
            let is_current =
                instance.wanted == Wanted::Run || placed.diagnosis().trouble().is_some();
            if report.is_out_of_memory && is_current {
                let cause = Cause::OutOfMemory { container: placed.name, host: placed.host };
                search.add(self.subject(Kind::OutOfMemory), BRIEFLY, &cause);
            }
            if report.restarts >= RESTARTS_MAX && instance.wanted == Wanted::Run {
                let subject = self.subject(Kind::CrashLoop);
                let is_new = report.is_crashing && !report.is_out_of_memory;
                if is_new || search.is_open(&subject) && report.phase.is_alive() {
                    search.add(
                        subject,
                        BRIEFLY,
                        &cause(placed, Fault::Trouble(Trouble::Restarting)),
                    );
                }
            }
        }
    }

    fn failed_runs(&self, is_job: bool, search: &mut Search<'_>) {
        for placed in
            self.copies.iter().filter(|copy| is_job || copy.instance.wanted == Wanted::Keep)
        {
            // A run that has failed stays so when its host goes down.
            match (Placed { standing: Standing::Up, ..*placed }).diagnosis().trouble() {
                Some(trouble @ Trouble::Exited(_)) => {
                    search.add(
                        self.subject(Kind::JobFailed),
                        BRIEFLY,
                        &cause(placed, Fault::Trouble(trouble)),
                    );
                }
                // The host keeps trying, and an image may be on its way.
                Some(trouble @ Trouble::Error(_)) => {
                    search.add(
                        self.subject(Kind::JobFailed),
                        COPIES_HOLD,
                        &cause(placed, Fault::Trouble(trouble)),
                    );
                }
                _ => {}
            }
        }
        let subject = self.subject(Kind::JobFailed);
        let mark = self
            .state
            .journals
            .get(self.project)
            .and_then(|journal| journal.schedules.get(self.name));
        if let Some(why) = mark.and_then(|bookmark| bookmark.stall.as_ref()) {
            let (project, service, why) = (self.project.into(), self.name.into(), why.clone());
            search.add(
                subject,
                BRIEFLY,
                &Cause::Problem(Problem::JobStalled { project, service, why }),
            );
        } else if let Some(why) = self.unplaced().filter(|_| is_job) {
            search.add(subject, COPIES_HOLD, &why);
        } else if is_job && self.copies.iter().any(|copy| copy.instance.wanted.is_active()) {
            search.keep(Kind::JobFailed, |open| *open == subject);
        }
    }

    /// Copies that are merely on their way raise nothing, however long they take.
    fn missing_copies(&self, search: &mut Search<'_>) {
        let Self { project, name, service, .. } = *self;
        // A global service has no copy to spare for a host that is down, and that has its own alert.
        let copies = self.copies.iter().filter(|copy| copy.is_host_up() || !service.is_global);
        let unplaced = self.unplaced();
        let working = count_numbers(copies.clone().filter(|copy| counts(copy)));
        let wanted = if service.is_global {
            count_numbers(copies.clone()) + usize::from(unplaced.is_some())
        } else {
            service.replicas as usize
        };
        if working >= wanted {
            return;
        }
        let progress = self.state.progress.get(project);
        // The leader's errors say why an image doesn't arrive.
        let lacks_image = copies.clone().any(|copy| copy.report.lacks_image);
        let blocked = progress.and_then(|progress| match progress.blocked.get(name) {
            Some(why) => Some(Cause::Blocked(why)),
            None if lacks_image => progress.errors.first().map(|error| Cause::Recorded(error)),
            None => None,
        });
        let obstacle = copies.filter(|copy| !counts(copy)).find_map(obstacle);
        let subject = self.subject(Kind::TooFewCopies);
        match obstacle.or(unplaced).or(blocked) {
            Some(why) => {
                let why = Box::new(why);
                let cause = Cause::TooFewCopies { project, service: name, working, wanted, why };
                search.add(subject, COPIES_HOLD, &cause);
            }
            None => search.keep(Kind::TooFewCopies, |open| *open == subject),
        }
    }

    /// Why a copy has no host.
    fn unplaced(&self) -> Option<Cause<'_>> {
        let progress = self.state.progress.get(self.project)?;
        progress.unplaced_services.get(self.name)?;
        let prefix = format!("{}-{}-", self.project, self.name);
        let found = progress.unplaced.iter().find(|(name, _)| {
            name.strip_prefix(&prefix).is_some_and(|number| number.parse::<u32>().is_ok())
                || self.service.container_name.as_ref() == Some(name)
        });
        Some(found.map_or(Cause::ServiceUnplaced { service: self.name }, |(name, why)| {
            let (project, container, why) = (self.project.into(), name.clone(), why.to_string());
            Cause::Problem(Problem::Unplaced { project, container, why })
        }))
    }
}
