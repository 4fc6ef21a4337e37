//! What is wrong in the fleet, for `status` and the metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::records::{Health, Instance, Phase, Report, Restart, Wanted};
use crate::state::{Standing, State};
use crate::usage::Usage;

/// Maximum number of problems that a summary names.
pub const PROBLEMS_MAX: usize = 20;

/// The figures of all projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// The containers that run.
    pub running: usize,
    /// The containers that have no host, or whose host is down.
    pub unplaced: usize,
    /// The containers that can't be started, are unhealthy, or have exited with an error.
    pub failing: usize,
    /// The containers that keep exiting and starting.
    pub restarting: usize,
    /// The first problems, each in a sentence.
    pub problems: Vec<String>,
    /// What services and hosts use. Only the leader has this, for its metrics.
    #[serde(skip)]
    pub usage: Usage,
}

/// What is wrong with a container.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    /// Its host can't carry out the order.
    #[error("can't start: {0}")]
    Error(String),
    /// It has exited, and should run.
    #[error("has exited with code {0}")]
    Exited(i64),
    /// Its health check fails.
    #[error("is unhealthy")]
    Unhealthy,
    /// It exits again and again.
    #[error("keeps restarting")]
    Restarting,
}

impl Trouble {
    /// What is wrong with a container on a host that is up.
    pub fn of(instance: &Instance, report: &Report) -> Option<Self> {
        if report.order != instance.order && instance.wanted != Wanted::Keep {
            return report.error.clone().filter(|_| !report.lacks_image).map(Self::Error);
        }
        match (instance.wanted, report.phase) {
            (Wanted::Keep, phase) if !phase.is_alive() => {
                instance.ended.filter(|code| *code != 0 && instance.has_run).map(Self::Exited)
            }
            (Wanted::Run, Phase::Exited)
                if report.exit_code != 0 || instance.restart == Restart::Always =>
            {
                Some(Self::Exited(report.exit_code))
            }
            (Wanted::Run, Phase::Restarting) => Some(Self::Restarting),
            (Wanted::Run, Phase::Running) => match report.health {
                Some(Health::Unhealthy) => Some(Self::Unhealthy),
                Some(Health::Healthy) => None,
                _ => report.is_crashing.then_some(Self::Restarting),
            },
            _ => None,
        }
    }
}

impl Summary {
    /// Counts.
    pub fn of(state: &State) -> Self {
        let mut summary = Self::default();
        let vanished = state.vanished_together();
        if !vanished.is_empty() && !state.assignments.is_empty() {
            summary.problems.push(format!(
                "{} hosts have vanished together, so no container moves: {}. If a host is gone for \
                 long, \"portolan node drain HOST\" moves its containers",
                vanished.len(),
                vanished[..vanished.len().min(10)].join(", ")
            ));
        }
        for (project, progress) in &state.progress {
            let misplaced =
                progress.stuck.iter().filter(|(name, _)| progress.held_back.contains(*name));
            let misplaced = misplaced.map(|(name, why)| format!("{name} is misplaced: {why}"));
            summary.unplaced += progress.unplaced_count;
            let unplaced =
                progress.unplaced.iter().map(|(name, why)| format!("{name} has no place: {why}"));
            let blocked = progress
                .blocked
                .iter()
                .map(|(name, why)| format!("{name} of {project} can't go on: {why}"));
            let unmeasured = progress.unmeasured.iter();
            let unmeasured = unmeasured
                .map(|(name, why)| format!("{name} of {project} can't scale by its load: {why}"));
            summary.problems.extend(
                progress
                    .errors
                    .iter()
                    .cloned()
                    .chain(unplaced)
                    .chain(misplaced)
                    .chain(blocked)
                    .chain(unmeasured)
                    .take(PROBLEMS_MAX),
            );
        }
        for transfer in state.transfers.open().filter(|it| it.holds()) {
            let (names, kind) = (transfer.names(), transfer.kind);
            summary
                .problems
                .push(format!("the users of volume {names} are stopped for its {kind}"));
        }
        for (project, journal) in &state.journals {
            let stalls =
                journal.schedules.iter().filter_map(|(name, it)| Some((name, it.stall.as_ref()?)));
            summary
                .problems
                .extend(stalls.map(|(name, why)| format!("{name} of {project} has had {why}")));
        }
        for (name, host) in state.hosts.iter().filter(|(it, _)| state.standing(it) == Standing::Up)
        {
            summary.problems.extend(host.port_problems(name).map(|(_, problem)| problem));
        }
        for project in state.assignments.keys() {
            summary.add_containers(state, project);
        }
        summary.problems.truncate(PROBLEMS_MAX);
        summary
    }

    fn add_containers(&mut self, state: &State, project: &str) {
        let (none, absent) = (BTreeMap::new(), Report::default());
        for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
            let status = state.statuses.get(project).and_then(|all| all.get(host));
            let reports = status.map_or(&none, |status| &status.reports);
            let is_up = state.standing(host) == Standing::Up;
            self.problems.extend(
                status
                    .and_then(|it| it.error.as_ref())
                    .map(|it| format!("{project} on {host}: {it}")),
            );
            for (name, instance) in &assignment.instances {
                let report = reports.get(name).unwrap_or(&absent);
                self.running += usize::from(is_up && report.phase == Phase::Running);
                let why = if report.is_out_of_memory { ": it runs out of memory" } else { "" };
                let problem = match Trouble::of(instance, report) {
                    _ if !is_up && instance.wanted == Wanted::Run => {
                        self.unplaced += 1;
                        format!("{name} waits for its host {host}")
                    }
                    Some(trouble @ Trouble::Restarting) if is_up => {
                        self.restarting += 1;
                        format!("{name} on {host} {trouble}{why}")
                    }
                    Some(trouble) if is_up || instance.wanted == Wanted::Keep => {
                        self.failing += 1;
                        format!("{name} on {host} {trouble}")
                    }
                    _ => continue,
                };
                if self.problems.len() < PROBLEMS_MAX {
                    self.problems.push(problem);
                }
            }
        }
    }
}
