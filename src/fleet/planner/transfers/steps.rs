//! The next step of each transfer (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::api::{Action, Decision};
use model::volumes::{Kind, Step, Transfer, Update};
use model::{Standing, State};

use super::command::placed;
use crate::plan::{check_host, have_stopped, users};

/// How long a host may be down before its transfer is given up. A new leader may have ended its lease.
const ABSENCE_MAX: Duration = Duration::from_secs(5);

/// What the leader knows besides the records.
#[derive(Debug, Default)]
pub struct Facts {
    /// The transfers whose command has not been heard of for long.
    pub silent: BTreeSet<u64>,
    /// Those whose users have not stopped for long.
    pub late: BTreeSet<u64>,
    /// How the copying or replacing of transfers has ended.
    pub results: BTreeMap<u64, Result<(), String>>,
    /// The leftovers that their hosts have renamed, each as its host and its name.
    pub renamed: BTreeSet<(String, String)>,
}

/// Returns the records after the next steps; `None` if nothing changes.
pub fn advance(state: &State, facts: &Facts) -> Option<Update> {
    let mut update = Update { transfers: state.transfers.clone(), ..Update::default() };
    for (host, volumes) in &mut update.transfers.leftovers {
        // Until the host's list follows, the planner would find the volume in it.
        let is_listed =
            |name| state.hosts.get(host).is_some_and(|it| it.volumes.contains_key(name));
        let is_gone = |name: &String| facts.renamed.contains(&(host.clone(), name.clone()));
        *volumes = volumes.iter().filter(|it| !is_gone(it) || is_listed(*it)).cloned().collect();
    }
    update.transfers.leftovers.retain(|_, volumes| !volumes.is_empty());
    for (at, transfer) in state.transfers.list.iter().enumerate().filter(|(_, it)| it.is_open()) {
        let step = next(state, transfer, facts).unwrap_or_else(Step::Failed);
        if step == transfer.step {
            continue;
        }
        let volumes = transfer.volumes.iter().cloned();
        match step {
            Step::Done if transfer.relocates() => {
                let hosts =
                    volumes.clone().map(|it| (it.clone(), placed(state, &it, &transfer.to)));
                update.hosts.extend(hosts);
                if let Some(from) = &transfer.from {
                    update.transfers.leave(from, volumes);
                }
            }
            // The copy may have the volume's name already.
            Step::Failed(_) if transfer.relocates() && transfer.step == Step::Working => {
                update.transfers.leave(&transfer.to, volumes);
            }
            _ => {}
        }
        let (name, host, reason) =
            (transfer.names(), transfer.to.clone(), explain(transfer, &step));
        let decision = Decision { action: Action::MoveVolume, name, host, reason };
        let projects: BTreeSet<_> = users(state, transfer).iter().map(|it| it.project).collect();
        update.decisions.extend(projects.into_iter().map(|it| (it.to_owned(), decision.clone())));
        update.transfers.list[at].step = step;
    }
    (update.transfers != state.transfers).then_some(update)
}

/// An error says why the transfer is given up.
fn next(state: &State, transfer: &Transfer, facts: &Facts) -> Result<Step, String> {
    let Transfer { id, kind, from, to, step, .. } = transfer;
    // The data may be replaced already, and then the command must not hear that it is not.
    let is_replacing = *kind == Kind::Restore && *step == Step::Working && !transfer.relocates();
    let doubt = if is_replacing { ", perhaps after the data was replaced" } else { "" };
    if transfer.is_cancelled {
        return Err(format!("its command has failed, or it was cancelled{doubt}"));
    }
    let needs_command = *kind == Kind::Backup || *step == Step::Receiving;
    if needs_command && facts.silent.contains(id) {
        return Err("its command is gone".to_owned());
    }
    for host in from.iter().filter(|_| *kind == Kind::Move).chain([to]) {
        let is_gone = match state.standing(host) {
            Standing::Up => false,
            Standing::Removed => true,
            _ => !is_replacing && state.down_for.get(host).is_some_and(|it| *it >= ABSENCE_MAX),
        };
        if is_gone {
            return Err(format!("{host} is down"));
        }
    }
    match (step, facts.results.get(id)) {
        (Step::Stopping, _) if have_stopped(state, transfer) => Ok(Step::Working),
        (Step::Stopping, _) if facts.late.contains(id) => {
            Err("its users don't stop; \"compose ps\" shows why".to_owned())
        }
        (Step::Working, Some(Err(why))) => Err(format!("{why}{doubt}")),
        // If the host's list lacked the volume, the planner would take it for deleted.
        (Step::Working, Some(Ok(()))) if has_arrived(state, transfer) => {
            if transfer.relocates() {
                check_host(state, transfer)?;
            }
            Ok(Step::Done)
        }
        _ => Ok(step.clone()),
    }
}

/// Whether the new host is up and lists the volumes.
pub fn has_arrived(state: &State, Transfer { to, volumes, .. }: &Transfer) -> bool {
    let has = |name| state.hosts.get(to).is_some_and(|it| it.volumes.contains_key(name));
    state.standing(to) == Standing::Up && volumes.iter().all(has)
}

fn explain(transfer: &Transfer, step: &Step) -> String {
    let (kind, from) = (transfer.kind, transfer.from.as_deref().unwrap_or_default());
    match (step, kind) {
        (Step::Failed(why), _) => format!("the {kind} is given up: {why}"),
        (Step::Done, Kind::Move) => {
            format!("the copy is verified, and takes the place of that on {from}")
        }
        (Step::Done, _) => "the data of an archive has taken its place".to_owned(),
        (_, Kind::Move) => format!("its users have stopped, so it is copied from {from}"),
        (..) => format!("its users have stopped for a {kind}"),
    }
}
