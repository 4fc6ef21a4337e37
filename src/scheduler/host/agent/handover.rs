//! Runs the command that makes a primary give up its role, and adds the result to its report.
//!
//! Nothing is stored. After a restart the agent begins again, which runs no command in a copy that is no longer
//! the primary. The command's output may have secrets, so a result has only its exit code.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Client, Collection, StoreError};
use fleet_types::template::{RoleCommands, Template};
use fleet_types::{Handover, HandoverResult, Phase, Report, Status, keys, redact};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::link::Assignments;
use crate::runtime::{Runtime, RuntimeError};
use crate::store;

/// The pause after a command that has failed, besides one interval of the check.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Why a copy is still the primary.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Failure {
    #[error("the host can't find the handover command; run \"compose up\" again")]
    NoCommand,
    #[error("the test of x-primary had no result within handover_timeout")]
    Unchecked,
    #[error("the handover command has not ended within handover_timeout")]
    Unfinished,
    #[error("the handover command exited with {0}")]
    Exited(i64),
    #[error("the handover command can't be run: {0}")]
    Engine(&'static str),
    #[error("the replica still passes the test of x-primary after the handover command")]
    NoEffect,
}

/// One handover.
struct Attempt {
    /// The latest report of the copy.
    report: watch::Sender<Report>,
    task: AbortHandle,
    result: Option<Result<(), Failure>>,
}

/// A project, the name of an instance, and the id of its handover.
type Key = (String, String, u64);

/// The handovers that the assignments ask for.
pub(super) struct Handovers<R> {
    runtime: Arc<R>,
    client: Client,
    attempts: BTreeMap<Key, Attempt>,
    tasks: JoinSet<(Key, Result<(), Failure>)>,
}

impl<R: Runtime> Handovers<R> {
    pub(super) fn new(runtime: Arc<R>, client: Client) -> Self {
        Self { runtime, client, attempts: BTreeMap::new(), tasks: JoinSet::new() }
    }

    /// Starts the new handovers, ends those that were withdrawn, and sets [`Report::handover`].
    pub(super) fn add(
        &mut self,
        assignments: &Assignments,
        statuses: &mut BTreeMap<String, Status>,
    ) {
        let mut known = std::mem::take(&mut self.attempts);
        for (project, status) in statuses {
            let Some(Some(assignment)) = assignments.get(project) else { continue };
            for (name, report) in &mut status.reports {
                let instance = assignment.instances.get(name);
                let Some(handover) =
                    instance.and_then(|instance| instance.rollout.handover.as_ref())
                else {
                    continue;
                };
                let key = (project.clone(), name.clone(), handover.id);
                let attempt =
                    known.remove(&key).unwrap_or_else(|| self.start(key.clone(), handover, report));
                attempt.report.send_replace(report.clone());
                report.handover = attempt.result.as_ref().map(|result| HandoverResult {
                    id: handover.id,
                    error: result.as_ref().err().map(ToString::to_string),
                });
                self.attempts.insert(key, attempt);
            }
        }
        for withdrawn in known.values() {
            withdrawn.task.abort();
        }
    }

    fn start(&mut self, key: Key, handover: &Handover, report: &Report) -> Attempt {
        let (report, reports) = watch::channel(report.clone());
        let templates = store::records_of(&self.client, keys::BLOB, &key.0);
        let template = handover.template.clone();
        let runtime = Arc::clone(&self.runtime);
        let task = self.tasks.spawn(async move {
            let result = match load(&templates, &template).await {
                Some(commands) => {
                    let id = reports.borrow().id.clone();
                    hand_over(&commands, reports, || runtime.execute(&id, &commands.handover)).await
                }
                None if has_given_up(&reports.borrow()) => Ok(()),
                None => Err(Failure::NoCommand),
            };
            (key, result)
        });
        Attempt { report, task, result: None }
    }

    /// Returns when a handover has ended. Cancel safe.
    pub(super) async fn finished(&mut self) {
        let Some(ended) = self.tasks.join_next().await else { return std::future::pending().await };
        if let Ok((key, result)) = ended
            && let Some(attempt) = self.attempts.get_mut(&key)
        {
            attempt.result = Some(result);
        }
    }
}

/// Waits for the store, without which no result could be reported either.
async fn load(templates: &Collection<Template>, id: &str) -> Option<RoleCommands> {
    loop {
        match templates.get(id).await {
            Err(StoreError::Unavailable(_)) => sleep(RETRY_PAUSE).await,
            found => {
                return found.ok()??.value.primary.filter(|commands| !commands.handover.is_empty());
            }
        }
    }
}

fn has_given_up(report: &Report) -> bool {
    !matches!(report.phase, Phase::Running | Phase::Paused)
        || report.role.is_some() && !report.is_primary()
}

async fn hand_over<F: Future<Output = Result<i64, RuntimeError>>>(
    commands: &RoleCommands,
    mut reports: watch::Receiver<Report>,
    execute: impl Fn() -> F,
) -> Result<(), Failure> {
    let mut failure = None;
    let attempts = async {
        drop(reports.wait_for(|report| report.role.is_some() || has_given_up(report)).await);
        while reports.borrow().is_primary() {
            failure.get_or_insert(Failure::Unfinished);
            let why = match execute().await {
                Ok(0) => Failure::NoEffect,
                Ok(code) => Failure::Exited(code),
                Err(error) => Failure::Engine(redact::cause(&error.to_string())),
            };
            // To repeat a command that has succeeded could change the primary twice.
            if *failure.insert(why) == Failure::NoEffect {
                break;
            }
            let pause = RETRY_PAUSE + RoleCommands::time(commands.interval_ms);
            drop(timeout(pause, reports.wait_for(has_given_up)).await);
        }
        drop(reports.wait_for(has_given_up).await);
    };
    let is_done = timeout(RoleCommands::time(commands.handover_timeout_ms), attempts).await.is_ok();
    if is_done || has_given_up(&reports.borrow()) {
        Ok(())
    } else {
        Err(failure.unwrap_or(Failure::Unchecked))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use fleet_types::Role;

    use super::*;

    async fn end_with(code: Option<i64>) -> Result<i64, RuntimeError> {
        let Some(code) = code else { return std::future::pending().await };
        Ok(code)
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_is_repeated_only_while_it_fails_in_a_primary() {
        let commands = RoleCommands {
            interval_ms: 1000,
            handover_timeout_ms: 5000,
            ..RoleCommands::default()
        };
        let primary = Some(Role::Primary { term: 1 });
        // Each run has its exit code, or hangs. `demotes` says whether the last one has an effect.
        for (phase, role, runs, demotes, expected) in [
            (Phase::Running, primary, &[Some(1), Some(0)][..], true, Ok(())),
            (Phase::Running, primary, &[Some(1)], true, Ok(())),
            (Phase::Running, primary, &[None], true, Ok(())),
            (Phase::Running, primary, &[Some(1), Some(1), Some(2)], false, Err(Failure::Exited(2))),
            (Phase::Running, primary, &[Some(0)], false, Err(Failure::NoEffect)),
            (Phase::Running, primary, &[None], false, Err(Failure::Unfinished)),
            (Phase::Running, Some(Role::Replica), &[], false, Ok(())),
            (Phase::Running, None, &[], false, Err(Failure::Unchecked)),
            (Phase::Exited, None, &[], false, Ok(())),
        ] {
            let (sender, reports) = watch::channel(Report { phase, role, ..Report::default() });
            let count = Cell::new(0);
            let execute = || {
                let code = runs[count.replace(count.get() + 1)];
                let is_demoted = demotes && count.get() == runs.len();
                let role = is_demoted.then_some(Role::Replica).or(role);
                sender.send_modify(|report| report.role = role);
                end_with(code)
            };
            assert_eq!(hand_over(&commands, reports, execute).await, expected, "{runs:?}");
            assert_eq!(count.get(), runs.len());
        }
    }
}
