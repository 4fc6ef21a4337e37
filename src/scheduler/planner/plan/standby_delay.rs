//! Whether a planned move to the standby host is wanted, and what it waits for.

use fleet_types::State;
use fleet_types::standby::{Condition, Part, Standby, condition};

use super::standby::running_task;

/// Why a planned move has not begun.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Delay {
    /// This ends by itself.
    #[error("the standby, which {0}")]
    Preparing(Condition),
    #[error("{0} to get a recent snapshot")]
    Seeding(String),
    #[error("{0} to finish")]
    Task(String),
    #[error("the backup or the restore of its data")]
    Transfer,
    /// This needs a user.
    #[error("the standby {0}")]
    Blocked(Condition),
    #[error("the standby host {0} is drained too, and no other host fits")]
    AllDrained(String),
}

/// Whether a drain, a command or a damaged copy asks for a planned move.
pub(crate) fn wants_move(state: &State, name: &str, record: &Standby) -> bool {
    let is_damaged =
        state.standby_report(name, &record.active).is_some_and(|report| report.is_damaged);
    !record.parts.is_empty()
        && (record.wanted.is_some() || state.is_drained(&record.active.name) || is_damaged)
}

/// Whether a backup or a restore has stopped services with data, or is about to.
pub(crate) fn has_transfer(state: &State, name: &str, record: &Standby) -> bool {
    let is_used = |volume: &String| {
        let part = Part::Volume(volume.clone());
        record.parts.contains(&part) || record.users.values().any(|parts| parts.contains(&part))
    };
    state.transfers.open().any(|transfer| {
        transfer.volumes.iter().any(is_used)
            || record.users.keys().any(|service| transfer.names_service(name, service))
    })
}

/// What a planned move waits for; `None` if it can begin.
pub(crate) fn delay_of_move(state: &State, name: &str, record: &Standby) -> Option<Delay> {
    let found = condition(state, name)?;
    let is_blocked = matches!(found, Condition::Failed { .. } | Condition::HostError { .. });
    if let Some(candidate) = record.candidate.as_ref().filter(|_| !is_blocked) {
        return Some(Delay::Seeding(candidate.name.clone()));
    }

    match found {
        Condition::Ready { host, .. } => match &record.wanted {
            Some(wanted) if *wanted != host => Some(Delay::Seeding(wanted.clone())),
            _ if state.is_drained(&host) => Some(Delay::AllDrained(host)),
            _ if has_transfer(state, name, record) => Some(Delay::Transfer),
            _ => running_task(state, name, record).map(Delay::Task),
        },
        Condition::Converting { .. }
        | Condition::Moving { .. }
        | Condition::Seeding { .. }
        | Condition::Late { .. } => Some(Delay::Preparing(found)),
        Condition::NoHost { .. } if record.misfit.is_none() => Some(Delay::Preparing(found)),
        _ => Some(Delay::Blocked(found)),
    }
}
