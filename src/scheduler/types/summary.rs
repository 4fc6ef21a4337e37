//! What is wrong in the fleet, for `status` and the metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::MANY_SILENT_HOSTS;
use crate::outcome::LastDeployment;
use crate::problem::Problem;
use crate::reasons::Trouble;
use crate::records::{Goal, Health, Instance, Phase, Progress, Report, Service, Wanted};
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
        let (none, absent) = (BTreeMap::new(), Report::default());
        for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
            let status = state.statuses.get(project).and_then(|all| all.get(host));
            let reports = status.map_or(&none, |status| &status.reports);
            let is_up = state.standing(host) == Standing::Up;
            if let Some(error) = status.and_then(|status| status.error.clone()) {
                problems.push(Problem::HostError {
                    project: project.into(),
                    host: host.into(),
                    error,
                });
            }
            for (name, instance) in &assignment.instances {
                let report = reports.get(name).unwrap_or(&absent);
                self.running += usize::from(is_up && report.phase == Phase::Running);
                if is_up && report.phase == Phase::Paused && problems.len() < PROBLEMS_MAX {
                    let (container, host) = (name.clone(), host.clone());
                    problems.push(Problem::Paused { project: project.into(), container, host });
                }
                let (figure, trouble) = match Trouble::of(instance, report) {
                    _ if !is_up && is_missed(state, project, instance) => {
                        (&mut self.unplaced, None)
                    }
                    trouble @ Some(Trouble::Restarting) if is_up => (&mut self.restarting, trouble),
                    trouble @ Some(_) if is_up || instance.wanted == Wanted::Keep => {
                        (&mut self.failing, trouble)
                    }
                    _ => continue,
                };
                *figure += 1;
                if problems.len() >= PROBLEMS_MAX {
                    continue;
                }
                let (project, container, host) = (project.to_owned(), name.clone(), host.clone());
                let is_out_of_memory = report.is_out_of_memory;
                problems.push(match trouble {
                    Some(trouble) => {
                        Problem::Container { project, container, host, trouble, is_out_of_memory }
                    }
                    None => match plugin_volume(state, &project, &instance.service) {
                        Some(volume) => {
                            Problem::PluginHostDown { project, container, host, volume }
                        }
                        None => Problem::HostDown { project, container, host },
                    },
                });
            }
        }
    }
}

/// Whether a container should run. One that was stopped for a transfer gets no order to start while its host is down.
fn is_missed(state: &State, project: &str, instance: &Instance) -> bool {
    let record = state.projects.get(project);
    let service = record.and_then(|record| record.services.get(&instance.service));
    instance.wanted == Wanted::Run
        || instance.wanted == Wanted::Stop
            && instance.history.resumes
            && service.is_some_and(|service| service.goal == Goal::Running)
}

/// A volume of a plugin, if only such volumes tie the service to its host.
fn plugin_volume(state: &State, project: &str, service: &str) -> Option<String> {
    let project = state.projects.get(project)?;
    let service = project.services.get(service)?;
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
        let is_at_home =
            |volume: &String| state.volumes.get(volume).is_some_and(|record| record.host == *home);
        let needs_home = |service: &Service| {
            let placement = &service.placement;
            service.goal == Goal::Running
                && !service.is_global
                && (placement.home.is_some() || placement.volumes.iter().any(is_at_home))
        };
        let is_down = matches!(state.standing(home), Standing::Down | Standing::Lost);
        let waits = is_down && !project.is_ending && project.services.values().any(needs_home);
        waits.then(|| Problem::HomeDown { project: name.clone(), host: home.clone() })
    })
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
    let statuses = state.statuses.get(project).into_iter().flatten();
    for (host, status) in statuses.filter(|(host, _)| state.standing(host) == Standing::Up) {
        for (name, report) in &status.reports {
            let refused = report.closed_route_ports().filter_map(|port| {
                let instance = state.assignments.get(project)?.get(host)?.instances.get(name)?;
                let service = state.projects.get(project)?.services.get(&instance.service)?;
                let is_started = instance.wanted == Wanted::Run
                    && instance.rollout_status(report).is_none()
                    && report.health.is_none_or(|health| health == Health::Healthy);
                service.routes.iter().find(|route| is_started && route.needed_port() == Some(port))
            });
            for route in refused {
                found.entry(route.url()).or_insert((name.clone(), host.clone(), route.port));
            }
        }
    }
    let problem = |(url, (container, host, port))| Problem::RouteRefused {
        project: project.to_owned(),
        url,
        container,
        host,
        port,
    };
    found.into_iter().map(problem).collect()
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
