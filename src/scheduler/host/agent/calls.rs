//! Carries out one step with calls to the engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fleet_types::Instance;
use fleet_types::template::Template;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

use super::disk_gate;
use super::steps::Step;
use super::work::{Done, Key, text};
use crate::runtime::{Creation, Disks, Runtime, RuntimeError};

/// What some steps need.
#[derive(Default)]
pub(super) struct StepInput {
    /// For a creation or a start.
    pub with: Option<(Instance, Arc<Template>)>,
    /// For a creation: see [`Creation::former_volumes`].
    pub former_volumes: BTreeMap<String, String>,
    /// For a stop.
    pub timeout: Option<u32>,
    /// For a stop: whether no user has ordered it, and it can't wait for a `pre_stop` that hangs.
    pub is_urgent: bool,
    /// For a stop: see [`fleet_types::OrderOptions::needs_pre_stop`].
    pub needs_pre_stop: bool,
    /// For a start.
    pub runs_pre_start: bool,
    /// For a creation or a start: the disks that the host must have.
    pub disks: Disks,
}

/// What a step has to wait for.
pub(super) struct Permits {
    /// Those of the host, which all projects share.
    pub calls: Arc<Semaphore>,
    /// Those of the step's project.
    pub starts: Arc<Semaphore>,
}

/// How a start learns of later orders, and tells them how far it is.
pub(super) struct Signals {
    pub has_passed_pre_start: Arc<AtomicBool>,
    /// Its end ends the steps of `pre_start`.
    pub superseded: oneshot::Receiver<()>,
    /// Its end ends the wait for `post_start`.
    pub is_left: oneshot::Receiver<()>,
}

pub(super) struct StepCall<R> {
    pub runtime: Arc<R>,
    pub key: Key,
    pub input: StepInput,
    /// `None` if the step begins at once.
    pub permits: Option<Permits>,
}

impl<R: Runtime> StepCall<R> {
    pub(super) async fn run(self, step: Step, signals: Signals) -> Result<Done, RuntimeError> {
        let Self { runtime, key, input, permits } = &self;

        // The command line itself starts the container of `run`, so a creation is checked too.
        if step.needs_template() {
            disk_gate::require(&**runtime, &input.disks).await?;
        }

        // A start takes its permits by itself.
        let _permit = match (&step, permits) {
            (Step::Start(_) | Step::Revive(_), _) | (_, None) => None,
            (_, Some(permits)) => permits.calls.acquire().await.ok(),
        };
        match (&step, &input.with) {
            (Step::Create { predecessor }, Some((instance, template))) => {
                let creation = Creation {
                    project: &key.project,
                    instance: &key.name,
                    number: instance.number,
                    incarnation: &instance.incarnation,
                    is_singleton: instance.spec.is_singleton,
                    template,
                    predecessor: predecessor.as_deref(),
                    former_volumes: &input.former_volumes,
                    is_awaited: instance.rollout.predecessor.is_some(),
                    needed_volumes: &instance.needed_volumes,
                    luggage: instance.luggage.as_ref(),
                    uses_standby: instance.spec.uses_standby,
                };
                runtime.create(creation).await?;
            }
            (Step::Start(id) | Step::Revive(id), Some((_, template))) => {
                // These steps may take long, so they hold no permit.
                let Signals { has_passed_pre_start, superseded, is_left } = signals;
                if input.runs_pre_start
                    && matches!(step, Step::Start(_))
                    && !pre_start(&**runtime, id, template, &has_passed_pre_start, superseded)
                        .await?
                {
                    return Ok(Done::Step(Step::Wait));
                }

                tokio::select! {
                    biased;
                    started = start(&**runtime, id, template, permits.as_ref()) => started?,
                    _ = is_left, if !template.post_start.is_empty() => {}
                }
            }
            (Step::Rename(id), _) => runtime.rename(id, &key.name).await?,
            (Step::Stop(id), _) => match stop(&**runtime, id, input).await {
                Err(error @ RuntimeError::PreStop(_)) => {
                    return Ok(Done::StoppedAfterFailedHook { id: id.clone(), why: text(&error) });
                }
                stopped => stopped?,
            },
            (Step::Remove { id, with_volumes }, _) => runtime.remove(id, *with_volumes).await?,
            (Step::RemoveStray(id), _) => runtime.remove_stray(id).await?,
            (Step::RemoveForMove(id, luggage), _) => runtime.remove_for_move(id, luggage).await?,
            (Step::Pull | Step::Wait, _)
            | (Step::Create { .. } | Step::Start(_) | Step::Revive(_), None) => {}
        }
        Ok(Done::Step(step))
    }
}

/// Announces a start, and carries it out. The announcement waits for the project's `up`, which may be suspended or cut off,
/// so it holds no permit that other projects need.
async fn start(
    runtime: &impl Runtime,
    id: &str,
    template: &Template,
    permits: Option<&Permits>,
) -> Result<(), RuntimeError> {
    let _of_project = permit(permits.map(|permits| &*permits.starts)).await;
    runtime.announce_start(id).await;

    let _of_host = permit(permits.map(|permits| &*permits.calls)).await;
    runtime.start(id, template).await
}

async fn permit(semaphore: Option<&Semaphore>) -> Option<SemaphorePermit<'_>> {
    semaphore?.acquire().await.ok()
}

async fn stop(runtime: &impl Runtime, id: &str, input: &StepInput) -> Result<(), RuntimeError> {
    if input.is_urgent {
        runtime.stop_in_time(id, false).await
    } else if input.needs_pre_stop {
        runtime.stop_unless_hook_fails(id, input.timeout).await
    } else {
        runtime.stop(id, input.timeout).await
    }
}

/// Runs the steps of `pre_start`. Returns false if another order has come first.
async fn pre_start(
    runtime: &impl Runtime,
    id: &str,
    template: &Template,
    has_passed: &AtomicBool,
    superseded: oneshot::Receiver<()>,
) -> Result<bool, RuntimeError> {
    let mut ended = Ok(true);
    if !has_passed.load(Ordering::Relaxed) {
        ended = tokio::select! {
            ended = runtime.pre_start(id, template) => ended.map(|()| true),
            _ = superseded => Ok(false),
        };
        has_passed.store(matches!(ended, Ok(true)), Ordering::Relaxed);
    }

    let removed = runtime.end_pre_start(id).await;
    ended.and_then(|has_run| removed.map(|()| has_run))
}
