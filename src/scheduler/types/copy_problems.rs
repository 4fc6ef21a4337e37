//! What is wrong with a service although the diagnosis of its containers shows no fault, because only the time tells.
//!
//! In the catalog, the check `Ready` is critical while a replica isn't ready or is about to stop, and other replicas get its
//! connections. So all replicas of a worker that never listens pass. A replica that fails its own health check is critical in any
//! case. `status` ignores `Ready`, because every update would show up as a problem.

use std::collections::BTreeSet;

use jiff::Timestamp;

use crate::diagnosis::{Fault, Placed};
use crate::problem::Problem;
use crate::reasons::Trouble;
use crate::records::{Phase, Report, Wanted};
use crate::state::State;

/// How long a copy may take to listen, in seconds. A new copy in an update has the same time.
const LISTENING_SECONDS_MAX: u64 = 120;

/// How long a service may be without a running container, in seconds.
const DOWN_SECONDS_MAX: u64 = 120;
/// So many restarts in a row are a crash loop. The alert `crash_loop` has the same number.
const RESTARTS_MAX: u32 = 3;
/// The longest pause between an exit and the restart, in seconds. Source: Docker's restart policies.
const RESTART_PAUSE_MAX: u64 = 60;

/// The services of a project that have been down for too long.
pub(crate) fn services_down(state: &State, project: &str) -> Vec<Problem> {
    let Some(progress) = state.progress.get(project) else { return Vec::new() };
    let mut problems = Vec::new();
    for (service, since) in &progress.down_since {
        let seconds = state.now.saturating_sub(*since);
        let is_reported =
            progress.blocked.contains_key(service) || progress.unplaced_services.contains(service);
        if seconds < DOWN_SECONDS_MAX || is_reported {
            continue;
        }

        let own = state.containers(project).filter(|placed| placed.instance.service == *service);
        let own: Vec<_> = own.collect();
        if own.iter().any(|placed| placed.diagnosis().is_failing()) {
            continue;
        }
        problems.push(Problem::ServiceDown {
            project: project.to_owned(),
            service: service.clone(),
            minutes: seconds / 60,
            hold: own.iter().find_map(|placed| placed.report.hold.as_ref()?.kind.clone()),
        });
    }
    problems
}

/// The problems of a project's running copies.
pub(crate) fn of(state: &State, project: &str) -> Vec<Problem> {
    let replicas: Vec<_> = state.containers(project).filter(is_running_replica).collect();

    // No copy of a worker serves, so none is expected to.
    let serving = replicas.iter().filter(|replica| replica.report.is_serving);
    let serving: BTreeSet<_> = serving.map(version).collect();

    let mut problems = Vec::new();
    for replica in &replicas {
        let Placed { project, name, host, report, .. } = *replica;
        if serving.contains(&version(replica)) && is_overdue(report, state.now) {
            problems.push(Problem::NotListening {
                project: project.into(),
                container: name.into(),
                host: host.into(),
            });
        }
        if is_between_crashes(report) && replica.diagnosis().fault.is_none() {
            problems.push(Problem::of(replica, Fault::Trouble(Trouble::Restarting)));
        }
        if let Some(path) = report.replaced_path.clone() {
            problems.push(Problem::PathReplaced {
                project: project.into(),
                container: name.into(),
                host: host.into(),
                path,
            });
        }
    }
    problems
}

/// Whether it runs as it was ordered, on a host that is up. The containers of `run` and of `x-cron` are no replicas.
fn is_running_replica(container: &Placed<'_>) -> bool {
    let Placed { instance, report, record, .. } = *container;
    let service = record.services.get(&instance.service);
    service.is_some_and(|service| service.one_off_of.is_none())
        && instance.run.is_none()
        && instance.wanted == Wanted::Run
        && container.is_host_up()
        && container.is_order_done()
        && report.phase == Phase::Running
}

/// Copies of one service with the same template are expected to behave alike.
fn version<'a>(replica: &Placed<'a>) -> (&'a str, &'a str) {
    (&replica.instance.service, &replica.instance.spec.template)
}

/// Whether it has restarted several times in a row, and a crash has begun its present run. A command also restarts it.
fn is_between_crashes(report: &Report) -> bool {
    let started = report.started_at.parse::<Timestamp>().ok().zip(report.last_exit);
    report.restarts >= RESTARTS_MAX
        && started.is_some_and(|(started, exit)| {
            started.as_second().unsigned_abs() <= exit.at + RESTART_PAUSE_MAX
        })
}

/// Whether it has had the time to listen, and doesn't. A health check and a route have their own problems.
fn is_overdue(report: &Report, now: u64) -> bool {
    if report.is_serving || report.health.is_some() || report.closed_route_ports().next().is_some()
    {
        return false;
    }

    let started = report.started_at.parse::<Timestamp>();
    started.is_ok_and(|started| now > started.as_second().unsigned_abs() + LISTENING_SECONDS_MAX)
}
