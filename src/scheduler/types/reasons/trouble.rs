//! What the report of a host shows to be wrong with a container.

use serde::{Deserialize, Serialize};

use super::hold::Severity;
use super::sentence::Explanation;
use crate::records::{Health, Instance, Phase, Report, Restart, Wanted};

/// What is wrong with a container. The names of the variants are a stored format.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error,
)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// Its host can't carry out the order.
    #[error("can't start: {0}")]
    Error(String),
    /// It has exited, and should run.
    #[error("has exited with code {0}")]
    Exited(i64),
    /// Its health check fails.
    #[error("is unhealthy")]
    Unhealthy,
    /// It exits again and again.
    #[error("keeps restarting")]
    Restarting,
}

impl Trouble {
    /// What is wrong with a container on a host that is up. Code that explains a container to users asks for its
    /// [diagnosis](crate::diagnosis) instead.
    pub fn of(instance: &Instance, report: &Report) -> Option<Self> {
        if report.order != instance.order && instance.wanted != Wanted::Keep {
            let hold = report.hold.as_ref().and_then(|reason| reason.kind.as_ref());
            if let Some(hold) = hold.filter(|hold| hold.severity() == Severity::Refusal) {
                return Some(Self::Error(hold.to_string()));
            }

            let is_stale = report.failed_order.is_some_and(|order| order != instance.order);
            return report
                .error
                .clone()
                .filter(|_| !report.lacks_image && !is_stale)
                .map(Self::Error);
        }
        match (instance.wanted, report.phase) {
            (Wanted::Keep, phase) if !phase.is_alive() => instance
                .history
                .ended
                .filter(|code| *code != 0 && instance.history.has_run)
                .map(Self::Exited),
            (Wanted::Run, Phase::Exited)
                if report.exit_code != 0
                    || report.is_cut_short
                    || instance.spec.restart == Restart::Always =>
            {
                Some(Self::Exited(report.exit_code))
            }
            (Wanted::Run, Phase::Restarting) => Some(Self::Restarting),
            (Wanted::Run, Phase::Running) => match report.health {
                Some(Health::Unhealthy) => Some(Self::Unhealthy),
                Some(Health::Healthy) => None,
                _ => report.is_crashing.then_some(Self::Restarting),
            },
            _ => None,
        }
    }
}

impl Explanation for Trouble {
    fn quoted_error(&self) -> Option<&str> {
        if let Self::Error(error) = self { Some(error) } else { None }
    }
}

/// How a container has failed its rollout check. The host writes the sentence, and a report has no room for its error a third time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckFailure {
    /// The Engine or a hook has refused it.
    CantStart,
    /// It has exited, keeps restarting, or is unhealthy.
    DoesntWork,
    /// It has no health check, and doesn't listen.
    NoPort,
}
