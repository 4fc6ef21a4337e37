//! The leader's work for transfers: it copies and replaces data, and tidies up after that.
//!
//! Nothing here has to be remembered. A new leader copies again, and each request to a host can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::Engines;
use engines::volumes::{Installation, Remote, Request, VolumeError};
use fleet_types::volumes::{Kind, Step, Transfer, Update, incoming_for, old_name};
use fleet_types::{Service, Standing, State};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use planner::transfers::{Facts, advance, has_arrived};
use planner::{Plan, WorkError, log_transfer, users};
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, sleep_until};

/// How long a command may be silent. This covers several renewals, and an election.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long the users may take to stop, besides [`Service::longest_stop`].
const STOPPING_MAX: Duration = Duration::from_mins(2);
/// How long a host may take to list a volume that it has got.
const LISTING_MAX: Duration = Duration::from_mins(1);
/// How often the data of a transfer is tried, and the pause after a failure.
const ATTEMPTS_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_secs(2);
/// The longest pause between two attempts to tidy up.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Maximum number of requests that tidy up at the same time.
const TIDYING_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    /// Copies or replaces the data of a transfer.
    Work(u64),
    /// Deletes an unfinished copy on a host.
    Discard(String, String),
    /// Renames a leftover on a host.
    SetAside(String, String),
}

#[derive(Default)]
struct Attempts {
    running: Option<AbortHandle>,
    failures: u32,
    /// When the last one has ended, and how.
    last: Option<(Instant, Result<(), WorkError>)>,
}

impl Attempts {
    /// Whether this task carries out the attempt that is under way.
    fn runs_as(&self, task: Id) -> bool {
        self.running.as_ref().is_some_and(|handle| handle.id() == task)
    }
}

pub(crate) struct Lead {
    engines: Option<Arc<dyn Engines>>,
    chores: BTreeMap<Chore, Attempts>,
    tasks: JoinSet<Result<(), VolumeError>>,
    /// For each transfer: its last count of renewals, and when this leader first saw it.
    heard: BTreeMap<u64, (u64, Instant)>,
    /// Since when the users of transfers are stopping.
    stopping: BTreeMap<u64, Instant>,
    reviewed: Instant,
}

impl Lead {
    pub(crate) fn new(engines: Option<Arc<dyn Engines>>) -> Self {
        let (chores, heard, stopping) = Default::default();
        Self { engines, chores, tasks: JoinSet::new(), heard, stopping, reviewed: time::now() }
    }

    /// Starts the work that is due, and returns the records that change.
    pub(crate) fn review(&mut self, state: &State) -> Option<Update> {
        self.reviewed = time::now();
        if !state.unreadable.is_empty() {
            return None;
        }
        let needed = needed(state);
        self.chores.retain(|chore, attempts| {
            let is_needed = needed.contains(chore);
            attempts.running.iter().filter(|_| !is_needed).for_each(AbortHandle::abort);
            is_needed
        });
        for chore in &needed {
            self.start(state, chore);
        }
        advance(state, &self.facts(state))
    }

    fn facts(&mut self, state: &State) -> Facts {
        self.heard.retain(|id, _| state.transfers.open().any(|transfer| transfer.id == *id));
        self.stopping.retain(|id, _| self.heard.contains_key(id));
        let mut facts = Facts::default();
        for transfer @ Transfer { id, renewals, step, .. } in state.transfers.open() {
            if *step == Step::Stopping {
                let waited = self.stopping.entry(*id).or_insert_with(time::now).elapsed();
                let services = users(state, transfer).into_iter().filter_map(|user| {
                    state.projects.get(user.project)?.services.get(user.service)
                });
                let longest =
                    Duration::from_secs(services.map(Service::longest_stop).max().unwrap_or(0));
                facts.late.extend((waited > longest + STOPPING_MAX).then_some(id));
            }
            let heard = self.heard.entry(*id).or_insert((*renewals, time::now()));
            if heard.0 != *renewals {
                *heard = (*renewals, time::now());
            }
            facts.silent.extend((heard.1.elapsed() > SILENCE_MAX).then_some(id));
        }
        for (chore, Attempts { failures, last, .. }) in &self.chores {
            match (chore, last) {
                (Chore::SetAside(host, name), Some((_, Ok(())))) => {
                    facts.renamed.insert((host.clone(), name.clone()));
                }
                (Chore::Work(id), Some((at, result)))
                    if result.is_ok() || *failures >= ATTEMPTS_MAX =>
                {
                    let mut open = state.transfers.open();
                    let is_lost = result.is_ok()
                        && at.elapsed() > LISTING_MAX
                        && open.any(|transfer| {
                            transfer.id == *id
                                && (transfer.relocates() || transfer.converts())
                                && !has_arrived(state, transfer)
                        });
                    let result = if is_lost { Err(WorkError::NotListed) } else { result.clone() };
                    facts.results.insert(*id, result);
                }
                _ => {}
            }
        }
        facts
    }

    fn start(&mut self, state: &State, chore: &Chore) {
        let Some(engines) = self.engines.clone() else { return };
        let (attempts, is_work) =
            (self.chores.entry(chore.clone()).or_default(), matches!(chore, Chore::Work(_)));
        let pause = (PAUSE * attempts.failures.max(1)).min(PAUSE_MAX);
        let is_due = match &attempts.last {
            Some((_, result))
                if is_work && (result.is_ok() || attempts.failures >= ATTEMPTS_MAX) =>
            {
                false
            }
            Some((at, _)) => at.elapsed() >= pause,
            None => true,
        };
        if !is_due || attempts.running.is_some() || !is_work && self.tasks.len() >= TIDYING_MAX {
            return;
        }

        let work: BoxFuture<'static, _> = match chore {
            Chore::Discard(host, name) => ask(engines, host, Request::Discard(name.clone())),
            Chore::SetAside(host, name) => ask(engines, host, Request::SetAside(name.clone())),
            Chore::Work(id) => {
                let transfer = state
                    .transfers
                    .open()
                    .find(|transfer| transfer.id == *id)
                    .filter(|transfer| are_hosts_up(state, transfer));
                let Some(transfer) = transfer else { return };
                carry_out(engines, transfer.clone()).boxed()
            }
        };
        attempts.running = Some(self.tasks.spawn(work));
    }

    /// Returns when a review may have another result although no record has changed. Cancel safe.
    pub(crate) async fn changed(&mut self) {
        let is_waiting = !self.chores.is_empty() || !self.heard.is_empty();
        let joined = tokio::select! {
            Some(joined) = self.tasks.join_next_with_id() => joined,
            () = sleep_until(self.reviewed + PAUSE / 2), if is_waiting => return,
            else => std::future::pending().await,
        };
        let (task, result) = match joined {
            Ok((task, result)) => (task, result.map_err(|error| error.to_string())),
            Err(error) => (error.id(), Err(error.to_string())),
        };
        let result = result.map_err(WorkError::Failed);

        if let Some((chore, attempts)) =
            self.chores.iter_mut().find(|(_, attempts)| attempts.runs_as(task))
        {
            let last = attempts.last.as_ref().map(|(_, result)| result);
            if let Some(error) = result.as_ref().err().filter(|_| last != Some(&result)) {
                tracing::warn!(
                    ?chore,
                    error = error.to_string(),
                    "the work on a volume has failed"
                );
            }
            attempts.failures = attempts.failures.saturating_add(result.is_err().into());
            (attempts.running, attempts.last) = (None, Some((time::now(), result)));
        }
    }
}

/// Adds the steps to the plans of their projects.
pub(crate) fn explain(update: &Update, state: &State, plans: &mut [Plan]) {
    for plan in plans {
        for (project, decision) in &update.decisions {
            if *project == plan.project {
                log_transfer(state, plan, decision);
            }
        }
    }
}

fn needed(state: &State) -> BTreeSet<Chore> {
    let (transfers, mut needed) = (&state.transfers, BTreeSet::new());
    // A fleet that has never had a transfer has nothing to tidy up.
    if transfers.list.is_empty() && transfers.leftovers.is_empty() {
        return needed;
    }

    let working = transfers
        .open()
        .filter(|transfer| transfer.step == Step::Working && transfer.kind != Kind::Backup);
    needed.extend(working.map(|transfer| Chore::Work(transfer.id)));

    for (host, record) in &state.hosts {
        let mut leftovers = transfers.leftovers.get(host).cloned().unwrap_or_default();
        for name in record.volumes.keys() {
            let Some((volume, id)) = incoming_for(name) else { continue };
            if transfers.open().all(|transfer| transfer.id != id) && is_up(state, host) {
                needed.insert(Chore::Discard(host.clone(), name.clone()));
                // A late request could still give this copy the volume's name.
                leftovers.remove(volume);
            }
        }

        let leftovers = leftovers.into_iter().filter(|_| is_up(state, host));
        needed.extend(leftovers.map(|name| Chore::SetAside(host.clone(), name)));
    }
    needed
}

fn is_up(state: &State, host: &str) -> bool {
    state.standing(host) == Standing::Up
}

/// Whether the target of a transfer is up, and for a move also its source.
fn are_hosts_up(state: &State, transfer: &Transfer) -> bool {
    is_up(state, &transfer.to)
        && (transfer.kind != Kind::Move || transfer.from.iter().all(|host| is_up(state, host)))
}

/// The work that sends one request to a host.
fn ask(
    engines: Arc<dyn Engines>,
    host: &str,
    request: Request,
) -> BoxFuture<'static, Result<(), VolumeError>> {
    let remote = Remote::new(engines, host);
    async move { remote.ask::<()>(&request).await }.boxed()
}

/// Gives the new host the data of a transfer under the volumes' names.
async fn carry_out(engines: Arc<dyn Engines>, transfer: Transfer) -> Result<(), VolumeError> {
    let target = Remote::new(Arc::clone(&engines), &transfer.to);
    let source = transfer.from.as_ref().filter(|_| transfer.kind == Kind::Move);
    let source = source.map(|host| Remote::new(engines, host));
    let mut installations = Vec::new();
    for (volume, name) in transfer.arrivals() {
        let incoming = transfer.incoming(name);
        let (inode, labels, time) = match &source {
            Some(source) => {
                let labels = source.inspect(volume, false).await?.labels;
                let is_remappable = transfer.remappable.contains(volume);
                let inode = source.copy(volume, &target, &incoming, is_remappable).await?;
                (inode, labels, time::wall_seconds())
            }
            None => (transfer.inode, BTreeMap::new(), transfer.began),
        };
        let old = old_name(name, time);
        installations.push(Installation { volume: name.clone(), incoming, inode, labels, old });
    }
    for installation in installations {
        target.ask::<()>(&Request::Install(installation)).await?;
    }
    Ok(())
}
