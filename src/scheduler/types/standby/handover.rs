//! An active host that has its lease, but can't serve, gives its role up (pure).
//!
//! That needs no fence, because its agent confirms that the data is closed.

use super::condition::{Manual, misplaced_path, report_with_snapshot, why_manual};
use super::report::Inability;
use crate::state::{Standing, State};

/// Why an active host has to give its role up, and what that needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    /// What it lacks.
    pub why: String,
    /// Whether that has lasted for long enough.
    pub is_due: bool,
    /// Whether it has data of which it can send a last snapshot.
    pub has_data: bool,
    /// Why only a command may let the standby host start without such a snapshot.
    pub loss_needs: Option<Manual>,
    /// Why only a command may begin at all.
    pub needs: Option<Manual>,
}

impl Handover {
    /// `None` if the active host can serve or is silent, or if no host could take over.
    pub fn of(state: &State, project: &str) -> Option<Self> {
        let record = state.standby(project).filter(|record| record.conversion.is_none())?;
        let name = &record.active.name;
        if !state.live.contains(name) || state.standing_of(&record.active) == Standing::Removed {
            return None;
        }

        let own = state.standby_report(project, &record.active)?;
        let standby = record.standby.as_ref()?;
        let theirs = report_with_snapshot(state, project, standby)?;
        let is_older = own.inability == Some(Inability::Older);
        let (why, is_due) = if is_older {
            (format!("its data is older than that of {}", standby.name), true)
        } else if let Some(problem) = &state.hosts.get(name)?.problem {
            (
                problem.clone(),
                state.down_for.get(name).is_some_and(|time| *time >= record.rule.after()),
            )
        } else {
            (own.error.clone().unwrap_or_default(), own.inability? == Inability::Failed)
        };

        let has_data = !is_older && own.live_epoch == Some(record.epoch);
        let of_paths = misplaced_path(state, project, standby);
        let loss_needs = if is_older { None } else { why_manual(state, project, standby, theirs) };
        let needs = of_paths.or_else(|| loss_needs.clone().filter(|_| !has_data));
        Some(Self { why, is_due, has_data, loss_needs, needs })
    }
}
