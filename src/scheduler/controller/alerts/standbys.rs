//! Finds what is wrong with the standbys of projects (pure).
//!
//! `standby_missing`, `standby_late` and `standby_failed` end only when the standby is ready again, or has ended. One
//! condition often hides another, and that must not look like a recovery.

use std::time::Duration;

use fleet_types::standby::{Condition, condition};
use fleet_types::{Problem, State};

use super::cause::Cause;
use super::find::{BRIEFLY, Search};
use super::records::{Kind, Subject};

/// How long a conversion, a planned move or the first snapshot may take before its alert.
const WORK_HOLD: Duration = Duration::from_mins(30);
/// How long a standby is missing or late before its alert. A reboot of its host or a burst of writes is shorter.
const RISK_HOLD: Duration = Duration::from_mins(2);
/// How long an error lasts before its alert. Hosts keep trying.
const ERROR_HOLD: Duration = Duration::from_secs(30);
/// How long a project waits for a command before its alert. A crashed agent is back sooner.
const COMMAND_HOLD: Duration = Duration::from_secs(15);
/// For how long the alert of a failover is open, in seconds. That outlasts a change of the leader.
const NEWS_SECONDS: u64 = 600;

pub(super) fn search(state: &State, now: u64, search: &mut Search<'_>) {
    for (project, record) in &state.standbys {
        if let Some(failover) = &record.failover
            && now.abs_diff(failover.at) < NEWS_SECONDS
        {
            let (host, name) = (failover.from.clone(), failover.at.to_string());
            let subject = Subject { host, name, ..subject(Kind::FailedOver, project) };
            search.add(subject, BRIEFLY, &Cause::FailedOver { project, failover });
        }

        if let Some(condition) = condition(state, project)
            && let Some((kind, hold)) = alert_for(&condition)
        {
            let problem = Problem::Standby { project: project.clone(), condition };
            search.add(subject(kind, project), hold, &Cause::Problem(problem));
        }
    }

    for kind in [Kind::StandbyMissing, Kind::StandbyLate, Kind::StandbyFailed] {
        search
            .keep(kind, |open| condition(state, &open.project).is_some_and(|now| now.is_problem()));
    }
    search.keep(Kind::FailoverNeeded, |open| {
        condition(state, &open.project).is_some_and(|now| now.lacks_active_host())
    });
}

fn subject(kind: Kind, project: &str) -> Subject {
    Subject { project: project.to_owned(), ..Subject::of(kind) }
}

fn alert_for(condition: &Condition) -> Option<(Kind, Duration)> {
    Some(match condition {
        // A host that is down has its own alert, and so have the services that wait for it.
        Condition::Ready { .. } | Condition::FailingOver { .. } | Condition::StillRuns { .. } => {
            return None;
        }
        Condition::Converting { .. } | Condition::Moving { .. } | Condition::Seeding { .. } => {
            (Kind::StandbyMissing, WORK_HOLD)
        }
        Condition::NoHost { .. } | Condition::Down { .. } | Condition::Unfit { .. } => {
            (Kind::StandbyMissing, RISK_HOLD)
        }
        Condition::Late { .. } => (Kind::StandbyLate, RISK_HOLD),
        Condition::Failed { .. } | Condition::HostError { .. } | Condition::HandingOver { .. } => {
            (Kind::StandbyFailed, ERROR_HOLD)
        }
        Condition::AwaitsCommand { .. } | Condition::NoSnapshot { .. } => {
            (Kind::FailoverNeeded, COMMAND_HOLD)
        }
    })
}
