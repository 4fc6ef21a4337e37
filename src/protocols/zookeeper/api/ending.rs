//! Why a connection ends, and the log of what clients were refused.

use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use base::model::Unavailable;
use base::time;
use parking_lot::Mutex;
use tokio::time::Instant;
use zookeeper_proto::DecodeError;

/// Maximum number of warnings in one [`PERIOD`]. A refused client usually tries again at once.
const WARNINGS_MAX: usize = 30;
const PERIOD: Duration = Duration::from_secs(30);
const PATH_CHARACTERS_MAX: usize = 256;

/// Why a connection ends. None of these ends its session.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Ending {
    #[error("the client has left")]
    Left,
    #[error("the client has been silent for too long")]
    Silent,
    #[error("the session has ended")]
    SessionEnded,
    #[error("the session has moved to another connection")]
    SessionMoved,
    #[error("this server has no contact with a leader")]
    NoLeader,
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error("the client is not authenticated")]
    NotAuthenticated,
    #[error("the leader's reply doesn't match the command")]
    InvalidReply,
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("the write to {path:?} is too long: {error}")]
    LongWrite { path: String, error: DecodeError },
    #[error("the operation {0} is unknown")]
    UnknownOperation(i32),
    #[error(
        "the client has seen the zxid {0:#x}, which this ensemble has not reached; restart the client"
    )]
    Ahead(i64),
    #[error("this server has reached its limit of {0} connections")]
    TooManyConnections(usize),
    #[error("the client's address has reached its limit of {0} connections")]
    TooManyFromAddress(usize),
    #[error("the ensemble has reached its limit of sessions")]
    TooManySessions,
    #[error("the client's watches exceed the limit")]
    TooManyWatches,
    #[error("the client reads the events of its watches too slowly")]
    SlowReader,
    #[error(
        "the buffers of all connections have reached their limit, and this client's are the largest"
    )]
    BuffersFull,
    #[error("this server has skipped changes that the client may be watching")]
    MissedEvents,
}

/// The start of a client's path, for the log.
pub(crate) fn shortened(path: &str) -> String {
    path.chars().take(PATH_CHARACTERS_MAX).collect()
}

/// Logs warnings at a limited rate.
#[derive(Default)]
pub(crate) struct ClientLog {
    /// The start of the period, and its number of warnings.
    period: Mutex<Option<(Instant, usize)>>,
}

impl ClientLog {
    pub(crate) fn may_warn(&self) -> bool {
        let mut period = self.period.lock();
        period.take_if(|(start, _)| start.elapsed() >= PERIOD);
        let (_, count) = period.get_or_insert_with(|| (time::now(), 0));
        *count += 1;
        *count <= WARNINGS_MAX
    }

    pub(crate) fn closed(&self, client: SocketAddr, cause: &Ending) {
        let is_usual = matches!(
            cause,
            Ending::Left
                | Ending::Silent
                | Ending::SessionEnded
                | Ending::SessionMoved
                | Ending::NoLeader
                | Ending::NotAuthenticated
        );
        if !is_usual && self.may_warn() {
            tracing::warn!(%client, %cause, "closed the connection of a ZooKeeper client");
        } else {
            tracing::debug!(%client, %cause, "the connection of a ZooKeeper client has ended");
        }
    }

    pub(crate) fn refused(&self, client: SocketAddr, cause: impl Display) {
        if self.may_warn() {
            tracing::warn!(%client, %cause, "refused a request of a ZooKeeper client");
        }
    }
}
