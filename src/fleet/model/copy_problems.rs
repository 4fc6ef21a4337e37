//! What is wrong with copies that run and look well to their Engine.

use crate::problem::Problem;
use crate::records::{Instance, Phase, Report, Wanted};
use crate::state::{Standing, State};

/// A copy that runs as it was ordered, on a host that is up.
struct RunningCopy<'a> {
    name: &'a str,
    host: &'a str,
    instance: &'a Instance,
    report: &'a Report,
}

/// The problems of a project's running copies.
pub(crate) fn of(state: &State, project: &str) -> Vec<Problem> {
    let (copies, mut problems) = (running(state, project), Vec::new());
    for copy in &copies {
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
