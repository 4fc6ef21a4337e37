//! Why the transfer of a volume can't begin or is given up, and what the journal says of its steps.

use std::fmt;

use fleet_types::volumes::{Kind, Step, Transfer};

use super::placement::UnfitHost;

/// Why the copying or replacing of a transfer has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WorkError {
    /// The work has ended well, but the volume has not appeared in the host's record.
    #[error("the new host doesn't list the volume")]
    NotListed,
    /// This quotes the error of a host, or of the connection to it.
    #[error("{0}")]
    Failed(String),
}

/// Why a service should not be stopped for a transfer now. The text follows the service's name.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum WhyWait {
    /// It is a task, and runs.
    #[error("has not ended; wait for that, or stop it")]
    Task,
    /// An update is under way.
    #[error("is being updated; wait for that, or stop it")]
    Update,
}

/// Why the users of a volume can't follow it to its new host.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Misfit<'a> {
    #[error("{0} has left the fleet")]
    HostRemoved(&'a str),
    #[error("{service} of {project} can't run on {host}: {why}")]
    User { project: &'a str, service: &'a str, host: &'a str, why: UserMisfit<'a> },
}

/// Why one service can't follow a volume. Each `why` is from a record.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum UserMisfit<'a> {
    #[error("it needs the home host {home}: {why}")]
    Home { home: &'a str, why: &'a str },
    #[error("it has other data on {host}: {why}")]
    OtherData { host: &'a str, why: &'a str },
    #[error("{0}")]
    Unfit(UnfitHost<'a>),
}

/// Why a transfer is given up.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Abort<'a> {
    #[error("its command has failed, or it was cancelled{}", doubt(*.is_replacing))]
    Cancelled { is_replacing: bool },
    #[error("its command is gone")]
    CommandGone,
    #[error("{0} is down")]
    HostDown(&'a str),
    #[error("its users don't stop; \"compose ps\" shows why")]
    UsersRun,
    #[error("a service with the volume was deployed meanwhile")]
    Deployed,
    /// This quotes the error of the copying or replacing.
    #[error("{error}{}", doubt(*.is_replacing))]
    Failed { error: &'a WorkError, is_replacing: bool },
    #[error("{0}")]
    Misfit(Misfit<'a>),
}

/// While a restore replaces the data, the command must not be told that nothing has changed.
fn doubt(is_replacing: bool) -> &'static str {
    if is_replacing { ", perhaps after the data was replaced" } else { "" }
}

/// A transfer that reaches a step.
pub(crate) struct TransferEvent<'a>(pub &'a Transfer, pub &'a Step);

impl fmt::Display for TransferEvent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(transfer, step) = self;
        let (kind, from) = (transfer.kind, transfer.from.as_deref().unwrap_or_default());
        match (step, kind) {
            (Step::Failed(why), _) => write!(f, "the {kind} is given up: {why}"),
            (Step::Done, Kind::Move) => {
                write!(f, "the copy is verified, and takes the place of that on {from}")
            }
            (Step::Done, _) => f.write_str("the data of an archive has taken its place"),
            (_, Kind::Move) => write!(f, "its users have stopped, so it is copied from {from}"),
            (..) => write!(f, "its users have stopped for a {kind}"),
        }
    }
}
