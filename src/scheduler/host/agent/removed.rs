//! What follows when a user removes a container with Docker's own commands (pure).
//!
//! An order to run creates the container if there is none. The leader withdraws that order when it learns of an exit, but
//! `docker rm -f` may be over before the host has seen or reported one. So the host decides by its own last report: a
//! container that has run for this order and is gone has ended. The report then says so, and that keeps it away in the next
//! comparison too. An agent that starts reads its last reports from the store.
//!
//! So has a container that a user had stopped, whatever its restart policy: a prune removes it, and nobody wants it started. And
//! so has a job whose run the Engine has forgotten, as after a boot from an older disk.
//!
//! Any other container with a restart policy returns, and nobody has agreed that it loses its data. So the reports keep the names of
//! its anonymous volumes until it exists again. They end with the order to have a container, because `compose rm` removes a
//! stopped one in the same way, and the next `up` gives that new volumes, as Docker Compose does.

use std::collections::BTreeMap;

use fleet_types::{Instance, Phase, Report, Restart, Wanted};

use crate::runtime::Container;

/// The exit code after SIGKILL, which `docker rm -f` sends.
const KILLED: i64 = 137;

/// What stands for the container of an instance, if that was removed and doesn't return. `containers` are all
/// that have the instance's name, and `last` is the last report on it.
pub(super) fn removed_container(
    instance: &Instance,
    containers: &[&Container],
    last: Option<&Report>,
) -> Option<Container> {
    // A job on a schedule has its own guard against a second start.
    if instance.wanted != Wanted::Run || instance.run.is_some() {
        return None;
    }

    let last = last.filter(|last| last.order == instance.order && !last.started_at.is_empty())?;
    let runs_once = instance.spec.restart == Restart::Never;
    let has_ended = if containers.is_empty() {
        runs_once || last.is_stopped
    } else {
        let mut reports = containers.iter().map(|container| &container.report);
        let is_forgotten =
            reports.all(|report| !report.phase.is_alive() && report.started_at != last.started_at);
        runs_once && instance.spec.is_job && is_forgotten
    };
    if !has_ended {
        return None;
    }

    let report = Report {
        order: last.order,
        id: last.id.clone(),
        phase: Phase::Exited,
        exit_code: if last.phase == Phase::Exited { last.exit_code } else { KILLED },
        last_exit: last.last_exit,
        started_at: last.started_at.clone(),
        is_out_of_memory: last.is_out_of_memory,
        is_stopped: last.is_stopped,
        ..Report::default()
    };
    Some(Container { incarnation: instance.incarnation.clone(), report, ..Container::default() })
}

/// The report on an instance without a container. `last` is the last report on it.
pub(super) fn report_without_container(instance: &Instance, last: Option<&Report>) -> Report {
    // Each run of a job on a schedule has volumes of its own.
    let is_created_again = instance.wanted.is_active() && instance.run.is_none();
    match last {
        Some(last) if is_created_again => Report {
            keeps_data: last.keeps_data.clone(),
            unwatched_volumes: anonymous_names(last),
            ..Report::default()
        },
        _ => Report::default(),
    }
}

/// The names of all anonymous volumes in a report, by their paths in the container.
pub(super) fn anonymous_names(report: &Report) -> BTreeMap<String, String> {
    let watched = report.anonymous.iter().map(|(path, volume)| (path.clone(), volume.name.clone()));
    watched.chain(report.unwatched_volumes.clone()).collect()
}
