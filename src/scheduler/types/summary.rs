//! What is wrong in the fleet, for `status` and the metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::diagnosis::{Fault, Placed};
use crate::limits::MANY_SILENT_HOSTS;
use crate::outcome::LastDeployment;
use crate::problem::Problem;
use crate::reasons::Trouble;
use crate::records::{Goal, Health, Phase, Progress, Service, Wanted};
use crate::standby::{self, StandbyLine};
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
    /// Those of them with which nothing fails yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Sentences on the last backups, and on the data that has none.
    pub backups: Vec<String>,
    /// The standby of each project that has one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<StandbyLine>,
    /// What has become of the newest version of each project.
    pub deployments: BTreeMap<String, LastDeployment>,
    /// What services and hosts use. Only the leader has this, for its metrics.
    #[serde(skip)]
    pub usage: Usage,
}

impl Summary {
    /// Counts the containers, and names the first problems.
    pub fn of(state: &State) -> Self {
        let (summary, problems) = Self::count(state);
        summary.with_problems(&problems)
    }

    /// Only counts the containers. The search for problems takes several times as long.
    pub fn figures(state: &State) -> Self {
        let unplaced = state.progress.values().map(|progress| progress.unplaced_count).sum();
        let mut summary = Self { unplaced, ..Self::default() };
        for project in state.assignments.keys() {
            summary.add_containers(state, project, &mut Vec::new());
        }
        summary
    }

    /// Puts the sentences of these problems into the summary.
    #[must_use]
    pub fn with_problems(self, problems: &[Problem]) -> Self {
        let warnings = problems.iter().filter(|problem| problem.is_warning());
        Self {
            warnings: warnings.map(ToString::to_string).collect(),
            problems: problems.iter().map(ToString::to_string).collect(),
            ..self
        }
    }

    /// Returns a summary without sentences, and the first problems.
    pub fn count(state: &State) -> (Self, Vec<Problem>) {
        let (mut summary, mut problems) = (Self::default(), Vec::new());
        for (name, project) in &state.projects {
            summary.deployments.extend(project.last_deployment().map(|last| (name.clone(), last)));
        }
        summary.standbys = StandbyLine::all(state);

        problems.extend(silent_hosts(state));
        problems.extend(standby::problems(state).into_iter().take(PROBLEMS_MAX / 2));
        problems.extend(crate::primaries::problems(state).take(PROBLEMS_MAX / 2));
        problems.extend(homes_down(state).take(PROBLEMS_MAX / 4));
        problems.extend(full_disks(state).take(PROBLEMS_MAX / 2));
        // These are warnings, but they hold names and ports, and so explain failures that could push them out.
        let up = state.hosts.iter().filter(|(name, _)| state.standing(name) == Standing::Up);
        let former = up.filter_map(|(name, host)| host.former_problem(name));
        problems.extend(former.take(PROBLEMS_MAX / 4));
        for (project, progress) in &state.progress {
            summary.unplaced += progress.unplaced_count;
            problems.extend(of_planner(project, progress).take(PROBLEMS_MAX));
            problems.extend(crate::copy_problems::services_down(state, project));
        }
        for transfer in state.transfers.open().filter(|transfer| transfer.holds()) {
            problems.push(Problem::VolumesHeld { volumes: transfer.names(), kind: transfer.kind });
        }
        for (project, journal) in &state.journals {
            problems.extend(journal.schedules.iter().filter_map(|(service, bookmark)| {
                let why = bookmark.stall.clone()?;
                Some(Problem::JobStalled {
                    project: project.clone(),
                    service: service.clone(),
                    why,
                })
            }));
        }
        for (name, host) in &state.hosts {
            if state.standing(name) == Standing::Up {
                problems.extend(host.port_problems(name));
            }
        }
        for project in state.assignments.keys() {
            summary.add_containers(state, project, &mut problems);
            problems.extend(refused_routes(state, project));
            problems.extend(crate::copy_problems::of(state, project));
        }
        problems.extend(crate::volumes::twins(state));
        problems.extend(crate::volumes::left_behind(state));
        problems.extend(
            crate::backups::problems(state, state.now).into_iter().map(|(_, problem)| problem),
        );
        // These are only warnings, so they come last and push no failure out.
        let with_reports = state.standby_reports.keys();
        problems.extend(with_reports.flat_map(|project| standby::lost_writes(state, project)));
        let projects = state.assignments.keys();
        problems
            .extend(projects.flat_map(|project| crate::volumes::copies_together(state, project)));
        for (project, progress) in &state.progress {
            let together = progress.peers_together.values().cloned();
            problems.extend(
                together.map(|why| Problem::PeersTogether { project: project.clone(), why }),
            );
        }
        problems.truncate(PROBLEMS_MAX);
        (summary, problems)
    }

    fn add_containers(&mut self, state: &State, project: &str, problems: &mut Vec<Problem>) {
        for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
            if let Some(error) = state.host_error(project, host) {
                let error = error.to_owned();
                problems.push(Problem::HostError {
                    project: project.into(),
                    host: host.clone(),
                    error,
                });
            }

            for container in state.join(project, host, assignment) {
                self.running +=
                    usize::from(container.is_host_up() && container.report.phase == Phase::Running);
                let Some(fault) = container.diagnosis().fault else { continue };
                match fault {
                    Fault::HostDown { is_missed: false } => continue,
                    Fault::HostDown { is_missed: true } => self.unplaced += 1,
                    Fault::Trouble(Trouble::Restarting) => self.restarting += 1,
                    Fault::Trouble(_) | Fault::HeldBack(_) => self.failing += 1,
                    Fault::Paused => {}
                }
                if problems.len() < PROBLEMS_MAX {
                    problems.push(with_advice(&container, fault));
                }
            }
        }
    }
}

/// The problem of a container, with the remedy if `x-shared` would have let it fail over.
fn with_advice(placed: &Placed<'_>, fault: Fault<'_>) -> Problem {
    match (Problem::of(placed, fault), plugin_volume(placed)) {
        (Problem::HostDown { project, container, host }, Some(volume)) => {
            Problem::PluginHostDown { project, container, host, volume }
        }
        (problem, _) => problem,
    }
}

/// A volume of a plugin, if only such volumes tie the service to its host.
fn plugin_volume(container: &Placed<'_>) -> Option<String> {
    let project = container.record;
    let service = project.services.get(&container.instance.service)?;
    let placement = &service.placement;
    let has_other_ties = service.is_global
        || service.has_copy_volumes()
        || placement.home.is_some()
        || placement.stays.is_some();
    if has_other_ties {
        return None;
    }

    let mut found = None;
    for name in &placement.volumes {
        let volume = project.volumes.get(name)?;
        if volume.is_remote {
            continue;
        }
        if !volume.has_plugin {
            return None;
        }
        found.get_or_insert(name);
    }
    found.cloned()
}

/// Why the containers of silent hosts move slowly, or not at all.
fn silent_hosts(state: &State) -> Option<Problem> {
    if state.assignments.is_empty() {
        return None;
    }

    let hosts: Vec<_> = state.silent_hosts().into_iter().map(str::to_owned).collect();
    if !state.vanished_together().is_empty() {
        Some(Problem::HostsVanished { hosts })
    } else if hosts.len() >= MANY_SILENT_HOSTS {
        Some(Problem::MovesSlowed { hosts, a_step: state.losses_a_step() })
    } else {
        None
    }
}

/// The projects that need a home host which is down. If that host has left the fleet, the planner names the remedy.
fn homes_down(state: &State) -> impl Iterator<Item = Problem> {
    state.projects.iter().filter_map(move |(name, project)| {
        // The condition of a standby has the right advice.
        if state.standby(name).is_some() {
            return None;
        }

        let home = &project.home;
        let is_down = matches!(state.standing(home), Standing::Down | Standing::Lost);
        let waits = is_down
            && !project.is_ending
            && project.services.values().any(|service| is_tied_to_home(state, service, home));
        waits.then(|| Problem::HomeDown { project: name.clone(), host: home.clone() })
    })
}

/// Whether a service is to run, and its placement or one of its volumes keeps it on the home host.
fn is_tied_to_home(state: &State, service: &Service, home: &str) -> bool {
    let placement = &service.placement;
    let mut records = placement.volumes.iter().filter_map(|volume| state.volumes.get(volume));
    service.goal == Goal::Running
        && !service.is_global
        && (placement.home.is_some() || records.any(|record| record.host == home))
}

fn full_disks(state: &State) -> impl Iterator<Item = Problem> {
    state.samples.iter().flat_map(|(host, sample)| {
        let full = sample.host.disks.iter().filter(|disk| disk.is_full());
        full.map(|disk| Problem::DiskFull { host: host.clone(), disk: disk.clone() })
    })
}

/// For each route of a project, the first copy that doesn't listen on its port. A copy that is still being
/// checked may take its time.
pub fn refused_routes(state: &State, project: &str) -> Vec<Problem> {
    let mut found = BTreeMap::new();
    for container in state.containers(project).filter(Placed::is_host_up) {
        let Placed { name, host, instance, report, record, .. } = container;
        let is_started = instance.wanted == Wanted::Run
            && container.rollout_status().is_none()
            && report.health.is_none_or(|health| health == Health::Healthy);
        if !is_started {
            continue;
        }

        for port in report.closed_route_ports() {
            let mut routes = record
                .services
                .get(&instance.service)
                .into_iter()
                .flat_map(|service| &service.routes);
            let Some(route) = routes.find(|route| route.needed_port() == Some(port)) else {
                continue;
            };
            found.entry(route.url()).or_insert_with(|| Problem::RouteRefused {
                project: project.to_owned(),
                url: route.url(),
                container: name.to_owned(),
                host: host.to_owned(),
                port: route.port,
            });
        }
    }
    found.into_values().collect()
}

/// What the planner and the controller could not do for a project.
fn of_planner(project: &str, progress: &Progress) -> impl Iterator<Item = Problem> {
    let errors = progress
        .errors
        .iter()
        .map(|error| Problem::ControllerError { project: project.into(), error: error.clone() });
    let unplaced = progress.unplaced.iter().map(|(name, why)| Problem::Unplaced {
        project: project.into(),
        container: name.clone(),
        why: why.to_string(),
    });
    let misplaced = progress.stuck.iter().filter(|(name, _)| progress.held_back.contains(*name));
    let misplaced = misplaced.map(|(name, why)| Problem::Misplaced {
        project: project.into(),
        container: name.clone(),
        why: why.sentence.clone(),
    });
    let blocked = progress.blocked.iter().map(|(name, why)| Problem::Blocked {
        project: project.into(),
        service: name.clone(),
        why: why.sentence.clone(),
    });
    let unmeasured = progress.unmeasured.iter().map(|(name, why)| Problem::Unmeasured {
        project: project.into(),
        service: name.clone(),
        why: why.clone(),
    });
    errors.chain(unplaced).chain(misplaced).chain(blocked).chain(unmeasured)
}
