//! Notices that a user has removed a container that must not return (pure).
//!
//! An order to run creates the container if there is none. The leader withdraws that order when it learns of an exit, but
//! `docker rm -f` may be over before the host has seen or reported one. So the host decides by its own last report: a
//! container that has run for this order and is gone has ended. The report then says so, and that keeps it away in the next
//! comparison too. An agent that starts reads its last reports from the store.

use fleet_types::{Instance, Phase, Report, Restart, Wanted};

use crate::runtime::Container;

/// The exit code after SIGKILL, which `docker rm -f` sends.
const KILLED: i64 = 137;

/// What stands for the container of an instance, if that was removed and has no restart policy. `containers` are all
/// that have the instance's name, and `last` is the last report on it.
pub(super) fn removed_container(
    instance: &Instance,
    containers: &[&Container],
    last: Option<&Report>,
) -> Option<Container> {
    // A job on a schedule has its own guard against a second start.
    let runs_once = instance.spec.restart == Restart::Never && instance.run.is_none();
    if !containers.is_empty() || instance.wanted != Wanted::Run || !runs_once {
        return None;
    }

    let last = last.filter(|last| last.order == instance.order && !last.started_at.is_empty())?;
    let report = Report {
        order: last.order,
        id: last.id.clone(),
        phase: Phase::Exited,
        exit_code: if last.phase == Phase::Exited { last.exit_code } else { KILLED },
        last_exit: last.last_exit,
        started_at: last.started_at.clone(),
        is_out_of_memory: last.is_out_of_memory,
        ..Report::default()
    };
    Some(Container { incarnation: instance.incarnation.clone(), report, ..Container::default() })
}
