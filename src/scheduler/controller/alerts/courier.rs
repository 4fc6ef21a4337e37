//! Runs the deliveries: one at a time for each webhook, with growing pauses after failures.

use std::collections::BTreeMap;
use std::time::Duration;

use base::telemetry::LastProblem;
use base::time;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::records::Webhooks;
use super::send::SendError;

/// The pause after the first failure. Each further one doubles it.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(5);
/// The longest pause that a webhook may ask for.
const ASKED_PAUSE_MAX: Duration = Duration::from_hours(1);
/// How long a shutdown waits for the deliveries that have begun. Otherwise they would be repeated.
pub(super) const FAREWELL_MAX: Duration = Duration::from_secs(2);

/// A delivery that has ended.
#[derive(Debug)]
pub(super) struct Attempt {
    /// The id of the message.
    pub id: String,
    pub result: Result<(), SendError>,
}

impl Attempt {
    pub(super) fn failure(&self) -> Option<String> {
        self.result.as_ref().err().map(ToString::to_string)
    }
}

#[derive(Debug, Default)]
struct Pace {
    is_busy: bool,
    failures: u32,
    not_before: Option<Instant>,
    /// When the webhook has last taken a message.
    succeeded: Option<Instant>,
    last_problem: LastProblem,
}

#[derive(Default)]
pub(super) struct Couriers {
    /// A delivery ends with `None` if it has found nothing to send.
    running: JoinSet<(String, Option<Attempt>)>,
    paces: BTreeMap<String, Pace>,
}

impl Couriers {
    /// Starts a delivery, unless the webhook has one or has to wait.
    pub(super) fn offer(
        &mut self,
        name: &str,
        delivery: impl Future<Output = Option<Attempt>> + Send + 'static,
    ) {
        let pace = self.paces.entry(name.to_owned()).or_default();
        if !pace.is_busy && pace.not_before.is_none_or(|at| at <= time::now()) {
            pace.is_busy = true;
            let name = name.to_owned();
            self.running.spawn(async move { (name, delivery.await) });
        }
    }

    /// Whether a webhook has taken a message within this time.
    pub(super) fn has_served(&self, name: &str, within: Duration) -> bool {
        self.paces.get(name).and_then(|pace| pace.succeeded).is_some_and(|at| at.elapsed() < within)
    }

    /// Forgets the webhooks that were removed.
    pub(super) fn retain(&mut self, webhooks: &Webhooks) {
        self.paces.retain(|name, pace| pace.is_busy || webhooks.contains_key(name));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    /// Waits until a delivery has ended, and returns it with the name of its webhook. Cancel safe.
    pub(super) async fn finished(&mut self) -> Option<(String, Attempt)> {
        let (name, attempt) = match self.running.join_next().await {
            Some(Ok(ended)) => ended,
            Some(Err(error)) => {
                tracing::error!(%error, "the delivery of an alert has failed");
                *self = Self::default();
                return None;
            }
            None => std::future::pending().await,
        };
        let pace = self.paces.entry(name.clone()).or_default();
        pace.is_busy = false;
        match attempt.as_ref().map(|last| &last.result) {
            Some(Ok(())) => *pace = Pace { succeeded: Some(time::now()), ..Pace::default() },
            Some(Err(error)) => {
                if pace.last_problem.is_new(&error.to_string()) {
                    tracing::warn!(webhook = name, %error, "cannot send an alert; trying again");
                }
                pace.not_before = Some(time::now() + pause(pace.failures, error));
                pace.failures = pace.failures.saturating_add(1);
            }
            None => pace.not_before = Some(time::now() + PAUSE_FIRST),
        }
        Some((name, attempt?))
    }
}

/// The pause after a failure that follows so many others.
pub(super) fn pause(earlier: u32, error: &SendError) -> Duration {
    let own = PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(earlier)).min(PAUSE_MAX);
    match error {
        SendError::Refused { pause: Some(asked), .. } => own.max(ASKED_PAUSE_MAX.min(*asked)),
        _ => own,
    }
}
