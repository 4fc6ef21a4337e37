//! Why a container can't leave its host, or gets none. The sentences name the rules of placement, so they are the planner's.
//! [`fleet_types::Progress`] stores each with its kind.

use fleet_types::reasons::{Explanation, Failure, NoPlace, Reason, Stuck};

use super::placement::{NoHostFits, PinReason, UnfitHost, WhyHere, WhyLeave};

/// Why a container or a volume stays on a host that it should leave.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum WhyStuck<'a> {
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
    SuccessorFailed(Failure),
    #[error("it stays until one of the other replicas works")]
    LastThatWorks,
    #[error("it is the run of a job, so it may finish")]
    JobRun,
}

impl<'a> WhyStuck<'a> {
    /// Joins the two reasons. If its group can have no host, they are the same one.
    pub(crate) fn of(why: WhyLeave<'a>, obstacle: Immovable<'a>) -> Self {
        match (why, obstacle) {
            (WhyLeave::PinnedElsewhere(_), Immovable::Pinned(reason)) => Self::Pinned(reason),
            (why, obstacle) => Self::CantMove(why, obstacle),
        }
    }

    /// The reason as a record has it.
    pub(crate) fn stored(&self) -> Reason<Stuck> {
        let kind = match self {
            Self::CantMove(..) | Self::Pinned(_) | Self::GlobalWithData { .. } => Stuck::CantMove,
            Self::RemovalWaitsFor(_) | Self::DeletionWaitsFor(_) => Stuck::HostDown,
            Self::SuccessorFailed(_) | Self::LastThatWorks => Stuck::NoSuccessor,
            Self::JobRun => Stuck::JobRun,
        };
        Reason { sentence: self.sentence(), kind: Some(kind) }
    }
}

impl Explanation for WhyStuck<'_> {
    fn quoted_error(&self) -> Option<&str> {
        if let Self::SuccessorFailed(failure) = self { failure.quoted_error() } else { None }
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
    #[error(
        "it has begun its work there, which must not run twice; if that host is really off, \"portolan compose up -d {0}\" \
         starts it again elsewhere"
    )]
    JobBegun(&'a str),
    #[error(
        "it has no port and may end, so it may be a job that must not run twice; if that host is really off, \
         \"portolan compose up -d {0}\" starts it again elsewhere. With \"restart: always\", it fails over by itself"
    )]
    MayBeJob(&'a str),
    #[error("this only replica listens on no port, and may still run there")]
    Worker,
    #[error("this singleton may still run there")]
    Singleton,
}

/// Why a new container has no host.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum WhyUnplaced<'a> {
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

impl WhyUnplaced<'_> {
    /// The reason as a record has it.
    pub(crate) fn stored(&self) -> Reason<NoPlace> {
        let kind = match self {
            Self::NoHostFits(_) => NoPlace::NoHostFits,
            Self::Pinned(_) | Self::OnlyHostUnfit(..) | Self::Global(_) => NoPlace::TiedToHost,
            Self::DataAway => NoPlace::DataAway,
        };
        Reason { sentence: self.to_string().into(), kind: Some(kind) }
    }
}

/// Why a service can't scale by its load.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{host} sends no measurements of it, so no replica is removed; \"compose stats\" says why")]
pub(crate) struct Unmeasured<'a> {
    pub host: &'a str,
}
