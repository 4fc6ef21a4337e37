//! What is wrong with copies that run and look well to their Engine.
//!
//! In the catalog, the check `Ready` is critical while a replica isn't ready or is about to stop, and other replicas get its
//! connections. So all replicas of a worker that never listens pass. A replica that fails its own health check is critical in any
//! case. `status` ignores `Ready`, because every update would show up as a problem.

use std::collections::BTreeSet;

use jiff::Timestamp;

use crate::problem::Problem;
use crate::records::{Instance, Phase, Report, Wanted};
use crate::state::{Standing, State};

/// How long a copy may take to listen, in seconds. A new copy in an update has the same time.
const LISTENING_SECONDS_MAX: u64 = 120;

/// A copy that runs as it was ordered, on a host that is up.
struct RunningCopy<'a> {
    name: &'a str,
    host: &'a str,
    instance: &'a Instance,
    report: &'a Report,
}

impl RunningCopy<'_> {
    /// Whether it has had the time to listen, and doesn't. A health check and a route have their own problems.
    fn is_overdue(&self, now: u64) -> bool {
        let report = self.report;
        if report.is_serving
            || report.health.is_some()
            || report.closed_route_ports().next().is_some()
        {
            return false;
        }
        report
            .started_at
            .parse::<Timestamp>()
            .is_ok_and(|started| now > started.as_second().unsigned_abs() + LISTENING_SECONDS_MAX)
    }

    /// Copies of one service with the same template are expected to behave alike.
    fn version(&self) -> (&str, &str) {
        (&self.instance.service, &self.instance.spec.template)
    }
}

/// The problems of a project's running copies.
pub(crate) fn of(state: &State, project: &str) -> Vec<Problem> {
    let (copies, mut problems) = (running(state, project), Vec::new());
    // No copy of a worker serves, so none is expected to.
    let serving = copies.iter().filter(|copy| copy.report.is_serving);
    let serving: BTreeSet<_> = serving.map(RunningCopy::version).collect();
    for copy in &copies {
        if serving.contains(&copy.version()) && copy.is_overdue(state.now) {
            let (container, host) = (copy.name.to_owned(), copy.host.to_owned());
            problems.push(Problem::NotListening { project: project.to_owned(), container, host });
        }
        problems.extend(copy.report.replaced_path.clone().map(|path| Problem::PathReplaced {
            project: project.to_owned(),
            container: copy.name.to_owned(),
            host: copy.host.to_owned(),
            path,
        }));
    }
    problems
}

/// The containers of `run` and of `x-cron` are no copies.
fn running<'a>(state: &'a State, project: &str) -> Vec<RunningCopy<'a>> {
    let mut copies = Vec::new();
    let assignments = state.assignments.get(project).into_iter().flatten();
    for (host, assignment) in assignments.filter(|(host, _)| state.standing(host) == Standing::Up) {
        copies.extend(assignment.instances.iter().filter_map(|(name, instance)| {
            let report = state.statuses.get(project)?.get(host)?.reports.get(name)?;
            let service = state.projects.get(project)?.services.get(&instance.service)?;
            let is_copy = service.one_off_of.is_none() && instance.run.is_none();
            is_copy.then_some(RunningCopy { name, host, instance, report })
        }));
    }
    copies.retain(|copy| {
        copy.instance.wanted == Wanted::Run
            && copy.report.order == copy.instance.order
            && copy.report.phase == Phase::Running
    });
    copies
}
