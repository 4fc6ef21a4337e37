//! Chooses the copy whose host runs the steps of `pre_start`, and holds the other copies back until it has started.
//!
//! As in Docker Compose, the steps run once for a service, and only if no copy of its present version runs. So they
//! run for a new version and after `stop`, but not for a further copy or a restart. Nor do they run in a
//! rollback or after it, because an old migration can't undo a new one.

use fleet_types::{Goal, Service, Standing, Wanted};

use super::dependencies::Gate;
use super::updater::Updater;
use super::view::{Placed, PlanningView};
use crate::reasons::{Awaited, DependencyFailure};

/// How far the steps of a service are.
#[derive(Clone, Debug)]
pub(super) enum PreStart {
    /// There are none, or they have run.
    Done,
    /// The next copy that starts gets them.
    Due,
    /// A copy has them, and the others wait at this gate.
    UnderWay(Gate),
}

impl PreStart {
    pub(super) fn of(view: &PlanningView<'_>, name: &str, service: &Service) -> Self {
        let is_old = service.is_restoring || service.is_restored;
        if !service.has_pre_start || service.goal != Goal::Running || is_old {
            return Self::Done;
        }

        let mut copies = view.copies(name).iter().filter(|copy| counts_as_started(view, copy));
        if let Some(copy) = copies.clone().find(|copy| has_unfinished_steps(copy)) {
            let has_failed = copy.report.failed_order == Some(copy.instance.order);
            return Self::UnderWay(if has_failed {
                Gate::Blocked(DependencyFailure::PreStart { container: copy.name.to_owned() })
            } else {
                Gate::Waiting(Awaited::PreStart)
            });
        }

        // The loss of a host is no command.
        if view.copies(name).iter().any(|copy| has_lost_its_host(view, service, copy)) {
            return Self::Done;
        }

        // A copy that has ended since the last command has had its start.
        if copies
            .any(|copy| copy.report.phase.is_alive() || view.is_current(service, copy.instance))
        {
            Self::Done
        } else {
            Self::Due
        }
    }
}

fn counts_as_started(view: &PlanningView<'_>, copy: &Placed<'_>) -> bool {
    copy.standing == Standing::Up
        && matches!(copy.instance.wanted, Wanted::Run | Wanted::Keep)
        && !view.is_outdated(copy.instance)
        && !copy.has_failed_update()
}

fn has_unfinished_steps(copy: &Placed<'_>) -> bool {
    copy.instance.options.runs_pre_start && !copy.is_order_done()
}

/// Whether a copy was started as the last command asked, and its host is no longer up.
fn has_lost_its_host(view: &PlanningView<'_>, service: &Service, copy: &Placed<'_>) -> bool {
    copy.standing != Standing::Up
        && copy.instance.wanted == Wanted::Run
        && copy.is_order_done()
        && view.is_current(service, copy.instance)
}

impl Updater<'_, '_> {
    /// Returns whether a copy that is ordered to run gets the steps. The other copies then wait for it.
    pub(super) fn take_pre_start(&mut self) -> bool {
        if !matches!(self.pre_start, PreStart::Due) {
            return false;
        }
        self.gate = Gate::Waiting(Awaited::PreStart);
        self.pre_start = PreStart::UnderWay(self.gate.clone());
        true
    }
}
