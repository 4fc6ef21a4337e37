//! Chooses the standby host.
//!
//! A standby host keeps its role until a candidate has a recent snapshot, so a change of hosts never leaves a project
//! without its last good standby.

use std::fmt;

use fleet_types::standby::{Machine, Standby, Support, report_with_snapshot};
use fleet_types::{Constraint, Host, Standing, State};

use crate::plan::check_standby_host;

/// Maximum number of hosts whose reasons a sentence names.
const REASONS_MAX: usize = 3;

/// Why a host can't be the standby host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Misfit {
    #[error("it is down")]
    Down,
    #[error("it is drained")]
    Drained,
    #[error("it runs an earlier release; upgrade it")]
    OldRelease,
    #[error("{0}")]
    Storage(String),
    #[error("its Engine has another userns-remap range, so the files would have the wrong owners")]
    OtherOwners,
    #[error("it doesn't meet {0}")]
    Constraint(Constraint),
    #[error("{0}")]
    Service(String),
}

/// Why no host can be the standby host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoStandbyHost {
    /// The first hosts that were considered, each with its reason.
    misfits: Vec<(String, Misfit)>,
}

impl fmt::Display for NoStandbyHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.misfits.is_empty() {
            return f.write_str("the cluster has no other host; \"portolan node add\" adds one");
        }

        let reasons: Vec<_> =
            self.misfits.iter().map(|(host, why)| format!("{host}: {why}")).collect();
        write!(f, "no other host fits ({})", reasons.join("; "))
    }
}

impl std::error::Error for NoStandbyHost {}

pub(super) fn support(host: &Host) -> Result<&Support, Misfit> {
    let support = host.standby.as_ref().ok_or(Misfit::OldRelease)?;
    support.obstacle.clone().map_or(Ok(support), |why| Err(Misfit::Storage(why)))
}

/// Checks that a host can keep the snapshots, and run the services on them.
pub(super) fn check(state: &State, name: &str, record: &Standby, host: &str) -> Result<(), Misfit> {
    if state.standing(host) != Standing::Up {
        return Err(Misfit::Down);
    }
    if state.is_drained(host) {
        return Err(Misfit::Drained);
    }

    let root = support(&state.hosts[host])?.root;
    let of_active = state.hosts.get(&record.active.name).and_then(|own| own.standby.as_ref());
    if of_active.is_some_and(|support| support.obstacle.is_none() && support.root != root) {
        return Err(Misfit::OtherOwners);
    }

    let mut constraints = record.rule.constraints.iter();
    if let Some(unmet) = constraints.find(|constraint| !state.meets(host, constraint)) {
        return Err(Misfit::Constraint(unmet.clone()));
    }
    check_standby_host(state, name, record, host).map_err(Misfit::Service)
}

/// Forgets the released hosts that have deleted their snapshots, or have left the fleet.
pub(super) fn forget_released(state: &State, name: &str, record: &mut Standby) {
    let revision = record.revision;
    record.released.retain(|host| {
        let is_done = state.standby_report(name, host).is_some_and(|own| own.revision >= revision);
        !is_done && state.standing_of(host) != Standing::Removed
    });
}

/// Makes the candidate the standby host.
pub(super) fn promote(record: &mut Standby) {
    let former = std::mem::replace(&mut record.standby, record.candidate.take());
    record.released.extend(former);
    record.generation += 1;
    record.misfit = None;

    // The user has agreed to the snapshot of another host.
    record.is_failover_confirmed = false;
}

/// Keeps the standby host and the candidate as they should be, while the active host is up.
pub(super) fn choose(state: &State, name: &str, record: &mut Standby) {
    if record.standby.take_if(|host| state.standing_of(host) == Standing::Removed).is_some() {
        record.generation += 1;
    }
    give_up_unfit_wish(state, name, record);

    let misfit =
        record.standby.as_ref().and_then(|host| check(state, name, record, &host.name).err());
    let needs_other = needs_other_host(state, record, misfit.as_ref());

    // A standby host that is down or drained has conditions of its own, and can still take over.
    let misfit = misfit.filter(|why| !matches!(why, Misfit::Down | Misfit::Drained));
    record.misfit = misfit.map(|why| why.to_string());

    if let Some(candidate) = &record.candidate {
        let is_wanted = record.wanted.as_ref().is_none_or(|host| *host == candidate.name);
        let fits = match state.standing_of(candidate) {
            Standing::Up => check(state, name, record, &candidate.name).is_ok(),
            Standing::Down => true,
            Standing::Lost | Standing::Removed => false,
        };
        if !needs_other || !is_wanted || !fits {
            record.released.extend(record.candidate.take());
        } else if is_candidate_ready(state, name, record, candidate) {
            promote(record);
        }
    } else if needs_other {
        match best_host(state, name, record) {
            Ok(host) => {
                record.released.retain(|released| *released != host);
                record.candidate = Some(host);
            }
            Err(why) if record.standby.is_none() => record.misfit = Some(why.to_string()),
            Err(_) => {}
        }
    }
}

/// Ends the wait of `compose home` for a host that no longer fits.
fn give_up_unfit_wish(state: &State, name: &str, record: &mut Standby) {
    let Some(host) = &record.wanted else { return };
    if state.standing(host) == Standing::Down {
        return;
    }
    if let Err(why) = check(state, name, record, host) {
        record.failure = Some(format!("the move to {host} was given up: {why}"));
        record.failed_at = state.now;
        record.wanted = None;
    }
}

fn needs_other_host(state: &State, record: &Standby, misfit: Option<&Misfit>) -> bool {
    let Some(standby) = &record.standby else { return true };
    if let Some(wanted) = &record.wanted {
        return *wanted != standby.name;
    }

    match misfit {
        None => false,
        // A reboot must not cause a transfer of all data. A new leader counts again, and so keeps a candidate.
        Some(Misfit::Down) => {
            let down_for = state.down_for.get(&standby.name).copied().unwrap_or_default();
            down_for >= record.rule.after() || record.candidate.is_some()
        }
        Some(_) => true,
    }
}

fn is_candidate_ready(state: &State, name: &str, record: &Standby, candidate: &Machine) -> bool {
    let has_snapshot = report_with_snapshot(state, name, candidate)
        .is_some_and(|report| report.revision == record.revision);
    let is_recent = state
        .standby_report(name, &record.active)
        .is_some_and(|report| report.revision == record.revision && report.is_candidate_recent);

    // Without a standby host, a late snapshot is better than none.
    has_snapshot && (is_recent || record.standby.is_none())
}

/// The host for a new standby.
///
/// # Errors
///
/// If there is none.
pub fn best_host(state: &State, name: &str, record: &Standby) -> Result<Machine, NoStandbyHost> {
    let mut fitting = Vec::new();
    let mut misfits = Vec::new();
    for (host, own) in &state.hosts {
        let machine = Machine { name: host.clone(), id: own.id.clone() };
        let has_role = machine == record.active || record.standby.as_ref() == Some(&machine);
        if has_role || record.wanted.as_ref().is_some_and(|wanted| wanted != host) {
            continue;
        }
        match check(state, name, record, host) {
            Ok(()) => fitting.push(machine),
            Err(why) if misfits.len() < REASONS_MAX => misfits.push((host.clone(), why)),
            Err(_) => {}
        }
    }

    fitting.into_iter().min_by_key(|machine| rank(state, machine)).ok_or(NoStandbyHost { misfits })
}

/// The lowest rank wins.
fn rank(state: &State, machine: &Machine) -> (bool, usize, bool) {
    // If the only server is the standby host, its loss takes the quorum too, and the active host fences itself.
    let is_server = state.servers.contains(&machine.name);
    let is_whole_quorum = is_server && state.servers.len() < 3;

    let roles = state.standbys.values().filter(|record| {
        [&record.active]
            .into_iter()
            .chain(&record.standby)
            .chain(&record.candidate)
            .any(|own| own == machine)
    });
    (is_whole_quorum, roles.count(), !is_server)
}
