//! Why the planner gives a container or a service no further order. [`Progress`](crate::Progress) stores these reasons.

use serde::{Deserialize, Serialize};

use super::sentence::{Explanation, Sentence};
use super::stored;
use super::trouble::Trouble;
use crate::records::Condition;
use crate::volumes::{Kind, Transfer};

/// Why a new or restarted container doesn't work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum Failure {
    /// It has failed its rollout check. `why` is from the host's report.
    #[error("{container} on {host} {why}")]
    Check {
        container: String,
        host: String,
        #[serde(flatten, with = "stored::why")]
        why: Sentence,
    },
    /// Its host can't carry out the order.
    #[error("{container} on {host} {trouble}")]
    Order { container: String, host: String, trouble: Trouble },
    #[error("no new replica has passed the check of x-primary after the handover of {0}")]
    NoTakeover(String),
    /// A copy is out of service with its volume.
    #[error(
        "{host} is down with {volume} (\"portolan volume refill {volume}\" replaces that replica)"
    )]
    HostDown { host: String, volume: String },
    /// It has no rollout check, and something is wrong with it.
    #[error("{container} {trouble}")]
    Unchecked { container: String, trouble: Trouble },
}

impl Explanation for Failure {
    fn quoted_error(&self) -> Option<&str> {
        match self {
            Self::Check { why, .. } => why.quoted_error(),
            Self::Order { trouble, .. } | Self::Unchecked { trouble, .. } => trouble.quoted_error(),
            Self::NoTakeover(_) | Self::HostDown { .. } => None,
        }
    }
}

/// What a service waits for. The text follows "waits for".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum Awaited {
    #[error("{service} to {}", verb(*.condition))]
    Dependency { service: String, condition: Condition },
    /// A job on a schedule is never blocked, because the dependency may be back before a later run.
    #[error("{0}")]
    FailedDependency(DependencyFailure),
    #[error("the {kind} of volume {volumes}")]
    Transfer { kind: Kind, volumes: String },
    #[error("the conversion of its data by x-standby")]
    StandbyConversion,
    #[error("the planned move to the standby host")]
    StandbyMove,
    /// What that move waits for itself, in the planner's words.
    #[error("{0}")]
    StandbyDelay(String),
    #[error("{0} to open its data")]
    StandbyData(String),
    #[error("{0} to have a primary")]
    Primary(String),
    #[error("{0} to hand the role of the primary over")]
    Handover(String),
    #[error("replica {0}, which has the restored data, to become the primary")]
    RestoredCopy(u32),
    #[error("replica {0}, which has the newest data, to become the primary")]
    NewestCopy(u32),
    #[error("a replica with data to become the primary, before the empty ones start")]
    FilledCopy,
    #[error("its steps of pre_start")]
    PreStart,
    #[error("{host} to rename its old data of volume {volume}")]
    OldData { host: String, volume: String },
}

impl From<&Transfer> for Awaited {
    fn from(transfer: &Transfer) -> Self {
        Self::Transfer { kind: transfer.kind, volumes: transfer.names() }
    }
}

impl Explanation for Awaited {
    fn quoted_error(&self) -> Option<&str> {
        if let Self::FailedDependency(failure) = self { failure.quoted_error() } else { None }
    }
}

fn verb(condition: Condition) -> &'static str {
    match condition {
        Condition::Started => "start",
        Condition::Healthy => "be healthy",
        Condition::Completed => "finish",
    }
}

/// Why a dependency won't meet its condition without help.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum DependencyFailure {
    #[error("{container} has not got past its steps of pre_start")]
    PreStart { container: String },
    /// The dependency is blocked itself. This quotes the reason that the last plan has stored.
    #[error("{why}")]
    Blocked {
        #[serde(flatten, with = "stored::why")]
        why: Sentence,
    },
    #[error("{service} has no host")]
    Unplaced { service: String },
    #[error("the host of {container} is down")]
    HostDown { container: String },
    #[error("{container} has exited with code {code}")]
    Exited { container: String, code: i64 },
    #[error("{container} has no health check")]
    NoHealthCheck { container: String },
    #[error("{container} is unhealthy")]
    Unhealthy { container: String },
}

impl Explanation for DependencyFailure {
    fn quoted_error(&self) -> Option<&str> {
        if let Self::Blocked { why } = self { why.quoted_error() } else { None }
    }
}

/// Why a service can't go on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum Blocker {
    #[error("{0}")]
    Dependency(DependencyFailure),
    #[error("{0}")]
    Failed(Failure),
    #[error("{0}, so the other replicas stay as they are")]
    OthersWait(Failure),
    #[error("{0}, so the update is paused")]
    UpdatePaused(Failure),
    #[error(
        "{0}, so the update is paused. It is not rolled back, because the new image may have changed the data. \
         Fix it and repeat \"compose up\", or run \"compose rollback\" if the old image can read that data"
    )]
    PausedForData(Failure),
    #[error("{0}, so the rollback is paused")]
    RollbackPaused(Failure),
    #[error("another container still has the name {0}")]
    NameTaken(String),
    #[error("{0} can neither stay on its host nor leave it")]
    HeldBack(String),
    /// The host has taken the secrets out of this error.
    #[error(
        "{container} stays the primary, because its handover has failed; \"compose up\" tries again: {error}"
    )]
    Handover { container: String, error: String },
    #[error(
        "the newest data is in {volume}, whose host is down or gone. Bring that host back, or give that data up: \
         \"portolan volume trust VOLUME\" goes on with the volume of another replica"
    )]
    NewestAway { volume: String },
    #[error(
        "the newest data was in {volume}, which its host no longer has. \"portolan volume trust VOLUME\" goes on \
         with the volume of another replica"
    )]
    NewestIsGone { volume: String },
    #[error(
        "the replica with the newest data, in {volume}, has ended. Fix it, or give that data up: \
         \"portolan volume trust VOLUME\" goes on with the volume of another replica"
    )]
    NewestHasEnded { volume: String },
    #[error(
        "the newest data is in {volume}, so it needs {copies} replicas to start. Scale it down when it has a primary"
    )]
    NewestAboveScale { volume: String, copies: u32 },
    #[error(
        "no replica with data can run, and {volume} is empty. Bring such a replica back, or restore a backup"
    )]
    OnlyEmpty { volume: String },
    #[error(
        "the replica with {volume} passes the test of x-primary, but gets no clients, because another replica has \
         newer data. Bring that one back, or give its newer data up with \"portolan volume trust {volume}\""
    )]
    Superseded { volume: String },
    /// The text of a [`CronError`](crate::CronError).
    #[error("{0}")]
    Schedule(String),
}

impl Explanation for Blocker {
    fn quoted_error(&self) -> Option<&str> {
        match self {
            Self::Dependency(failure) => failure.quoted_error(),
            Self::Failed(failure)
            | Self::OthersWait(failure)
            | Self::UpdatePaused(failure)
            | Self::PausedForData(failure)
            | Self::RollbackPaused(failure) => failure.quoted_error(),
            _ => None,
        }
    }
}

/// Why a container or a volume stays on a host that it should leave.
///
/// The planner writes the sentence, because it names the rules of placement. So a new rule changes no stored type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stuck {
    /// Its data or a rule ties it to the host, or no other host fits.
    CantMove,
    /// It is to be removed, and its host is down.
    HostDown,
    /// It works, and the replicas that should take its place don't.
    NoSuccessor,
    /// It is the run of a job, which may finish.
    JobRun,
    /// The standby of its project can't take its data.
    Standby,
}

/// Why a new container has no host. The planner writes the sentence, as for [`Stuck`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoPlace {
    /// It could run anywhere, but each host breaks a rule or lacks room.
    NoHostFits,
    /// It needs one certain host, which is gone or doesn't fit.
    TiedToHost,
    /// It would start empty, and the hosts of all replicas with data are down.
    DataAway,
}
