//! Why a container or a service doesn't get on. These are the texts of [`fleet_types::Progress`].

use fleet_types::volumes::Transfer;
use fleet_types::{Condition, CronError, Trouble};

use super::placement::{NoHostFits, PinReason, UnfitHost, WhyHere, WhyLeave};

/// Why a new or restarted container doesn't work.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure<'a> {
    /// It has failed its rollout check. `why` is from the host's report.
    #[error("{container} on {host} {why}")]
    Check { container: &'a str, host: &'a str, why: &'a str },
    /// Its host can't carry out the order.
    #[error("{container} on {host} {trouble}")]
    Order { container: &'a str, host: &'a str, trouble: Trouble },
    #[error("no new replica has passed the check of x-primary after the handover of {0}")]
    NoTakeover(&'a str),
    /// A copy is out of service with its volume.
    #[error(
        "{host} is down with {volume} (\"portolan volume refill {volume}\" replaces that replica)"
    )]
    HostDown { host: &'a str, volume: &'a str },
    /// It has no rollout check, and something is wrong with it.
    #[error("{container} {trouble}")]
    Unchecked { container: &'a str, trouble: Trouble },
}

/// What a service waits for. The text follows "waits for".
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Awaited<'a> {
    #[error("{service} to {}", verb(*.condition))]
    Dependency { service: &'a str, condition: Condition },
    /// A job on a schedule is never blocked, because the dependency may be back before a later run.
    #[error("{0}")]
    FailedDependency(DependencyFailure<'a>),
    #[error("the {} of volume {}", .0.kind, .0.names())]
    Transfer(&'a Transfer),
    #[error("the conversion of its data by x-standby")]
    StandbyConversion,
    #[error("the planned move to the standby host")]
    StandbyMove,
    #[error("{0} to open its data")]
    StandbyData(&'a str),
    #[error("{0} to have a primary")]
    Primary(&'a str),
    #[error("{0} to hand the role of the primary over")]
    Handover(&'a str),
    #[error("replica {0}, which has the restored data, to become the primary")]
    RestoredCopy(u32),
    #[error("replica {0}, which has the newest data, to become the primary")]
    NewestCopy(u32),
    #[error("a replica with data to become the primary, before the empty ones start")]
    FilledCopy,
    #[error("its steps of pre_start")]
    PreStart,
    #[error("{host} to rename its old data of volume {volume}")]
    OldData { host: &'a str, volume: &'a str },
}

fn verb(condition: Condition) -> &'static str {
    match condition {
        Condition::Started => "start",
        Condition::Healthy => "be healthy",
        Condition::Completed => "finish",
    }
}

/// Why a dependency won't meet its condition without help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DependencyFailure<'a> {
    #[error("{container} has not got past its steps of pre_start")]
    PreStart { container: &'a str },
    /// The dependency is blocked itself. This quotes the reason that the last plan has stored.
    #[error("{0}")]
    Blocked(&'a str),
    #[error("{service} has no host")]
    Unplaced { service: &'a str },
    #[error("the host of {container} is down")]
    HostDown { container: &'a str },
    #[error("{container} has exited with code {code}")]
    Exited { container: &'a str, code: i64 },
    #[error("{container} has no health check")]
    NoHealthCheck { container: &'a str },
    #[error("{container} is unhealthy")]
    Unhealthy { container: &'a str },
}

/// Why a service can't go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Blocker<'a> {
    #[error("{0}")]
    Dependency(DependencyFailure<'a>),
    #[error("{0}")]
    Failed(Failure<'a>),
    #[error("{0}, so the other replicas stay as they are")]
    OthersWait(Failure<'a>),
    #[error("{0}, so the update is paused")]
    UpdatePaused(Failure<'a>),
    #[error("{0}, so the rollback is paused")]
    RollbackPaused(Failure<'a>),
    #[error("another container still has the name {0}")]
    NameTaken(&'a str),
    #[error("{0} can neither stay on its host nor leave it")]
    HeldBack(&'a str),
    /// This quotes the host's error.
    #[error(
        "{container} stays the primary, because its handover has failed; \"compose up\" tries again: {error}"
    )]
    Handover { container: &'a str, error: &'a str },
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
    #[error("{0}")]
    Schedule(CronError),
}

/// Why a container or a volume stays on a host that it should leave.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Stuck<'a> {
    #[error("{0}, but {1}")]
    CantMove(WhyLeave<'a>, Immovable<'a>),
    #[error("{0}")]
    Pinned(PinReason<'a>),
    /// The container of a global service has data. `why` is from a record.
    #[error("{host}, but it has data there: {why}")]
    GlobalWithData { host: UnfitHost<'a>, why: &'a str },
    #[error("it is to be removed, but {0} is down")]
    RemovalWaitsFor(&'a str),
    #[error("it is to be deleted, but {0} is down")]
    DeletionWaitsFor(&'a str),
    #[error("{0}")]
    SuccessorFailed(Failure<'a>),
    #[error("it stays until one of the other replicas works")]
    LastThatWorks,
    #[error("it is the run of a job, so it may finish")]
    JobRun,
}

impl<'a> Stuck<'a> {
    /// Joins the two reasons. If its group can have no host, they are the same one.
    pub(crate) fn of(why: WhyLeave<'a>, obstacle: Immovable<'a>) -> Self {
        match (why, obstacle) {
            (WhyLeave::PinnedElsewhere(_), Immovable::Pinned(reason)) => Self::Pinned(reason),
            (why, obstacle) => Self::CantMove(why, obstacle),
        }
    }
}

/// Why a container can't go to another host.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Immovable<'a> {
    /// `why` is from a record.
    #[error("it has data on {host}: {why}")]
    OwnData { host: &'a str, why: &'a str },
    #[error(
        "it has data on {host}: {why}; \"portolan node drain --discard-anonymous {host}\" moves it \
         without that data"
    )]
    AnonymousData { host: &'a str, why: &'a str },
    #[error(
        "it has data on {host}: {why}; \"portolan volume move {container} HOST\" moves it with that data"
    )]
    MovableData { container: &'a str, host: &'a str, why: &'a str },
    #[error(
        "it has data on {host}: {why}; \"portolan volume move {container} HOST\" moves it with that \
         data, and \"portolan node drain --discard-anonymous {host}\" without"
    )]
    MovableOrCache { container: &'a str, host: &'a str, why: &'a str },
    #[error(
        "it had data on that machine: it {why}; restore that on a host that fits, and \"portolan \
         compose up -d --force-recreate {service}\" starts it with what that host has"
    )]
    LostData { service: &'a str, why: &'a str },
    #[error("another service waits for its end, so it may finish")]
    Awaited,
    #[error("{0}")]
    Pinned(PinReason<'a>),
    #[error("{0}, and {1}")]
    PinnedToUnfit(PinReason<'a>, UnfitHost<'a>),
    #[error("{0}")]
    NoHostFits(NoHostFits<'a>),
    #[error("this singleton may still run there")]
    Singleton,
}

/// Why a new container has no host.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum NoPlace<'a> {
    #[error("{0}")]
    NoHostFits(NoHostFits<'a>),
    #[error("{0}")]
    Pinned(PinReason<'a>),
    #[error("{0}, but {1}")]
    OnlyHostUnfit(WhyHere<'a>, UnfitHost<'a>),
    #[error("it would start empty, and the hosts of all replicas with data are down")]
    DataAway,
    /// A host has no room for its container of a global service.
    #[error("{0}")]
    Global(UnfitHost<'a>),
}

/// Why a service can't scale by its load.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{host} sends no measurements of it, so no replica is removed; \"compose stats\" says why")]
pub(crate) struct Unmeasured<'a> {
    pub host: &'a str,
}
