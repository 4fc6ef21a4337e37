//! Why the planner does something to a container, a service or a volume.

use std::fmt;

use fleet_types::reasons::{Awaited, Explanation, Failure, Sentence};
use fleet_types::volumes::Transfer;
use fleet_types::{Excess, Metric, ScalingReason};
use units::size;

use super::placement::{Imbalance, WhyLeave};

/// The reason of a decision. Times are texts, as the time zone of a job shows them.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Cause<'a> {
    // Stops and starts.
    #[error("a command stops it")]
    StopCommand,
    #[error("for {}", Awaited::from(*.0))]
    Transfer(&'a Transfer),
    #[error("for {}", Awaited::StandbyConversion)]
    StandbyConversion,
    #[error("for {}", Awaited::StandbyMove)]
    StandbyMove,
    #[error("an anonymous volume of the replica is no longer known to be empty")]
    AnonymousContent,
    #[error("a command restarts it")]
    RestartCommand,
    #[error("it restarts with a dependency")]
    DependencyRestarted,
    #[error("it has stopped")]
    Stopped,

    // Replacements.
    #[error("its image, its settings or its files have changed")]
    Changed,
    #[error(
        "{}; it stops first, because it has storage (\"order: start-first\" in update_config overrules that)",
        Cause::Changed
    )]
    ChangedWithStorage,
    #[error("it goes back to an earlier version")]
    Rollback,
    #[error("it has failed, and a command tries again")]
    Retry,
    #[error("a command replaces it")]
    RecreateCommand,
    #[error("it shares a namespace or mounts with a container that is replaced")]
    AttachmentReplaced,
    #[error("it has been unhealthy for {0} s")]
    Unhealthy(u64),
    #[error("it has been unhealthy for {seconds} s; this is replacement {number} in a row")]
    UnhealthyAgain { seconds: u64, number: u64 },
    #[error("{0}")]
    Failed(Failure),
    #[error("{0}, so it was rolled back")]
    RolledBack(Failure),

    // Removals.
    #[error("the project is removed")]
    ProjectRemoved,
    #[error("the project no longer has {0}")]
    ServiceRemoved(&'a str),
    #[error("{service} has {replicas} containers now")]
    FewerCopies { service: &'a str, replicas: u32 },
    #[error("each host runs one")]
    SecondOnHost,
    #[error("down deletes the volumes")]
    VolumesDeleted,

    // Moves.
    #[error("{0}")]
    Leaves(WhyLeave<'a>),
    #[error("it leaves its host")]
    LeavesHost,
    #[error("it moves to {0}")]
    MovesTo(&'a str),
    #[error("it moves from {from}: {why}")]
    Rebalanced { from: &'a str, why: Imbalance<'a> },
    #[error("it is not ready on {host} after {minutes} minutes")]
    NotReady { host: &'a str, minutes: u64 },
    #[error("{0} is gone")]
    HostGone(&'a str),

    // Roles.
    #[error("its volume has become old data, so it starts anew and fills from the others")]
    OldData,
    #[error("it is the primary, and is about to be taken out of service")]
    HandsOver,
    #[error("it passes the check of x-primary")]
    FirstPrimary,
    #[error("it has taken over from {0}")]
    TookOver(&'a str),

    // Autoscaling.
    #[error("from {from} to {to} replicas{}: {}", if *.is_most { ", the most" } else { "" }, Load(*.why))]
    Scaled { from: u32, to: u32, is_most: bool, why: ScalingReason },

    // Jobs.
    #[error("its first run is at {0}")]
    FirstRun(String),
    #[error("it is due at {0}")]
    Due(String),
    #[error("{0}")]
    Skipped(SkippedRun<'a>),
    #[error("it has exited with code {0}")]
    Exited(i64),
    #[error("its container was removed")]
    ContainerRemoved,
    #[error("it has not started")]
    NotStarted,
    /// This quotes the host's error.
    #[error("it has not started: {0}")]
    CantStart(&'a str),
    /// This quotes the reason that an earlier plan has stored with the run.
    #[error("{0}")]
    GivenUp(&'a Sentence),
    #[error("it is an old run")]
    OldRun,
}

impl Explanation for Cause<'_> {
    fn quoted_error(&self) -> Option<&str> {
        match self {
            Self::Failed(failure) | Self::RolledBack(failure) => failure.quoted_error(),
            Self::CantStart(error) => Some(error),
            Self::GivenUp(why) => why.quoted_error(),
            _ => None,
        }
    }
}

/// A run of a job that is left out.
#[derive(Clone, Debug, thiserror::Error)]
#[error("no run at {time}: {why}")]
pub(crate) struct SkippedRun<'a> {
    pub time: String,
    pub why: Missed<'a>,
}

/// Why a run is left out.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Missed<'a> {
    #[error("it could not begin within an hour")]
    TooLate,
    #[error("{0} has not ended")]
    Overlap(&'a str),
}

/// Shows a [`ScalingReason`].
struct Load(ScalingReason);

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            ScalingReason::Quiet { minutes, needed } => {
                write!(f, "for {minutes} minutes, the load has needed at most {needed}")
            }
            ScalingReason::Busy(Excess { copies, metric, total, target, is_throttled }) => {
                let verb = if copies == 1 { "replica uses" } else { "replicas use" };
                let (total, target) = (amount(metric, total), amount(metric, target));
                let limit = if is_throttled { "; they are at their limit" } else { "" };
                write!(f, "{copies} {verb} {total}, and each should use {target}{limit}")
            }
        }
    }
}

fn amount(metric: Metric, value: u64) -> String {
    match metric {
        Metric::Processors => format!("{}.{:02} CPUs", value / 1000, value % 1000 / 10),
        Metric::Memory => size::mebibytes(value),
        Metric::Connections => format!("{value} connections"),
    }
}
