//! The next step of each transfer (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fleet_types::api::{Action, Decision};
use fleet_types::volumes::{Kind, Step, Transfer, Update};
use fleet_types::{Standing, State, VolumeHost};

use super::command::placed;
use super::conversion::write_end;
use crate::plan::{check_host, have_stopped, users};
use crate::reasons::{Abort, Misfit, TransferEvent, UserMisfit, WorkError};

/// How long a host may be down before its transfer is given up. A new leader may have ended its lease.
const ABSENCE_MAX: Duration = Duration::from_secs(5);

/// What the leader knows besides the records.
#[derive(Debug, Default)]
pub struct Facts {
    /// The transfers whose command has sent no renewal for long.
    pub silent: BTreeSet<u64>,
    /// Those whose users have not stopped for long.
    pub late: BTreeSet<u64>,
    /// How the copying or replacing of transfers has ended.
    pub results: BTreeMap<u64, Result<(), WorkError>>,
    /// The leftovers that their hosts have renamed, each as its host and its name.
    pub renamed: BTreeSet<(String, String)>,
}

/// Returns the records after the next steps; `None` if nothing changes.
pub fn advance(state: &State, facts: &Facts) -> Option<Update> {
    let mut update = Update { transfers: state.transfers.clone(), ..Update::default() };
    for (host, volumes) in &mut update.transfers.leftovers {
        // Until the host's list follows, the planner would find the volume in it.
        let is_listed =
            |name| state.hosts.get(host).is_some_and(|record| record.volumes.contains_key(name));
        let is_gone = |name: &String| facts.renamed.contains(&(host.clone(), name.clone()));
        *volumes = volumes
            .iter()
            .filter(|volume| !is_gone(volume) || is_listed(*volume))
            .cloned()
            .collect();
    }
    update.transfers.leftovers.retain(|_, volumes| !volumes.is_empty());
    update.transfers.forgotten.retain(|host, volumes| {
        volumes.retain(|volume| is_needed(state, host, volume));
        !volumes.is_empty()
    });
    for (at, transfer) in
        state.transfers.list.iter().enumerate().filter(|(_, transfer)| transfer.is_open())
    {
        let step = next(state, transfer, facts).unwrap_or_else(|why| Step::Failed(why.to_string()));
        if step == transfer.step {
            continue;
        }
        match step {
            Step::Done if transfer.converts() => write_end(state, transfer, &mut update),
            Step::Failed(_) if transfer.converts() && transfer.step == Step::Working => {
                update.transfers.leave(&transfer.to, transfer.renames.values().cloned());
            }
            Step::Done if transfer.relocates() => {
                let hosts = transfer
                    .volumes
                    .iter()
                    .map(|volume| (volume.clone(), placed(state, volume, &transfer.to)));
                update.hosts.extend(hosts);
                if let Some(from) = &transfer.from {
                    update.transfers.leave(from, transfer.all_volumes().into_iter().cloned());
                }
            }
            // The copy may have the volume's name already.
            Step::Failed(_) if transfer.relocates() && transfer.step == Step::Working => {
                update.transfers.leave(&transfer.to, transfer.all_volumes().into_iter().cloned());
            }
            _ => {}
        }
        if step == Step::Done && transfer.kind == Kind::Restore {
            note_restore(state, transfer, &mut update);
        }
        if transfer.kind == Kind::Move && !transfer.converts()
            || step == Step::Done && transfer.kind == Kind::Restore
        {
            forget_stamps(state, transfer, &mut update);
        }
        let (name, host, reason) =
            (transfer.names(), transfer.to.clone(), TransferEvent(transfer, &step).to_string());
        let decision = Decision { action: Action::MoveVolume, name, host, reason: reason.into() };
        let projects: BTreeSet<_> =
            users(state, transfer).iter().map(|user| user.project).collect();
        update
            .decisions
            .extend(projects.into_iter().map(|project| (project.to_owned(), decision.clone())));
        update.transfers.list[at].step = step;
    }
    (update.transfers != state.transfers).then_some(update)
}

/// Whether an instance on this host still names a volume among those with data.
fn is_needed(state: &State, host: &str, volume: &str) -> bool {
    let assignments = state.assignments.values().filter_map(|all| all.get(host));
    let mut instances = assignments.flat_map(|assignment| assignment.instances.values());
    instances.any(|instance| instance.volumes_with_data().any(|needed| needed == volume))
}

/// A stamp lies beside the data, and doesn't go with it to another folder or host.
fn forget_stamps(state: &State, transfer: &Transfer, update: &mut Update) {
    for name in &transfer.volumes {
        let record = update.hosts.get(name).map_or(state.volumes.get(name), Option::as_ref);
        if let Some(record) = record.filter(|record| record.stamp.is_some()) {
            let unstamped = VolumeHost { stamp: None, ..record.clone() };
            update.hosts.insert(name.clone(), Some(unstamped));
        }
    }
}

/// A restored volume is no longer empty. Its recorded host may be an earlier machine with the same name.
fn note_restore(state: &State, transfer: &Transfer, update: &mut Update) {
    for name in &transfer.volumes {
        let is_recorded = state.volumes.get(name).is_some_and(|record| record.host == transfer.to);
        if (is_recorded || transfer.relocates())
            && let Some(mut record) = placed(state, name, &transfer.to)
        {
            record.data.is_empty = false;
            update.hosts.insert(name.clone(), Some(record));
        }
    }
}

/// An error says why the transfer is given up.
fn next<'a>(state: &'a State, transfer: &'a Transfer, facts: &'a Facts) -> Result<Step, Abort<'a>> {
    let Transfer { id, kind, from, to, step, .. } = transfer;
    let is_replacing = *kind == Kind::Restore && *step == Step::Working && !transfer.relocates();
    if transfer.is_cancelled {
        return Err(Abort::Cancelled { is_replacing });
    }
    // A deployment may have come at the same moment as the conversion.
    if transfer.converts() && !users(state, transfer).is_empty() {
        return Err(Abort::Deployed);
    }
    let needs_command = *kind == Kind::Backup || *step == Step::Receiving;
    if needs_command && facts.silent.contains(id) {
        return Err(Abort::CommandGone);
    }
    for host in from.iter().filter(|_| *kind == Kind::Move).chain([to]) {
        let is_gone = match state.standing(host) {
            Standing::Up => false,
            Standing::Removed => true,
            _ => {
                !is_replacing
                    && state.down_for.get(host).is_some_and(|duration| *duration >= ABSENCE_MAX)
            }
        };
        if is_gone {
            return Err(Abort::HostDown(host));
        }
    }
    // A host keeps a container that has written to an empty volume as it stopped.
    if *step == Step::Stopping
        && transfer.relocates()
        && let Err(misfit @ Misfit::User { why: UserMisfit::OtherData { .. }, .. }) =
            check_host(state, transfer)
    {
        return Err(Abort::Misfit(misfit));
    }
    match (step, facts.results.get(id)) {
        (Step::Stopping, _) if have_stopped(state, transfer) => Ok(Step::Working),
        (Step::Stopping, _) if facts.late.contains(id) => Err(Abort::UsersRun),
        (Step::Working, Some(Err(error))) => Err(Abort::Failed { error, is_replacing }),
        // If the host's list lacked the volume, the planner would treat it as deleted.
        (Step::Working, Some(Ok(()))) if has_arrived(state, transfer) => {
            if transfer.relocates() {
                check_host(state, transfer).map_err(Abort::Misfit)?;
            }
            Ok(Step::Done)
        }
        _ => Ok(step.clone()),
    }
}

/// Whether the new host is up and lists the volumes. No host lists anonymous ones.
pub fn has_arrived(state: &State, transfer: &Transfer) -> bool {
    let to = &transfer.to;
    let has = |name| state.hosts.get(to).is_some_and(|record| record.volumes.contains_key(name));
    let arrivals = transfer.arrivals().into_iter().map(|(_, name)| name);
    let mut named = arrivals.filter(|name| transfer.converts() || transfer.volumes.contains(*name));
    state.standing(to) == Standing::Up && named.all(has)
}
