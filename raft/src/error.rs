//! The errors of the public API. Their variants tell the caller what it may do next.

use tokio::sync::watch;

use crate::options::NodeId;

/// [`crate::Inbound`] refuses a connection. The peer receives the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConnectionRefusal(pub &'static str);

/// This node can't go on: its disk failed or its data is damaged. The node stops answering.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Fault(pub String);

impl Fault {
    /// Makes a fault that names the file where something went wrong.
    pub(crate) fn at(path: &std::path::Path, what: impl std::fmt::Display) -> Fault {
        Fault(format!("{}: {what}", path.display()))
    }
}

/// Sets the fault of this node, unless there is one already: the first fault is the cause.
pub(crate) fn set_fault(fault: &watch::Sender<Option<String>>, what: String) {
    fault.send_if_modified(|first| {
        let set = first.is_none();
        first.get_or_insert(what);
        set
    });
}

/// Why a proposal has no reply.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The proposal was certainly not applied, because this node is not the leader. Send the
    /// proposal to `leader`, if that is known.
    #[error("not the leader, which is {leader:?}")]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// The proposal was certainly not applied, for the given reason. The caller may try again.
    #[error("not applied: {0}")]
    NotApplied(String),
    /// The proposal may have been applied, or may be applied later. Try again only if it does no
    /// harm to apply the proposal twice.
    #[error("may have been applied: {0}")]
    Unknown(String),
    /// This node is stopping or has a fault. Whether the proposal was applied is unknown.
    #[error("this node has stopped")]
    Stopped,
}

/// Why a read barrier failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BarrierError {
    /// There was no leader with a majority during the whole time limit.
    #[error("no leader")]
    NoLeader,
    /// There was a leader, but this node had not applied enough entries within the time limit.
    #[error("timed out")]
    Timeout,
    /// This node is stopping or has a fault.
    #[error("this node has stopped")]
    Stopped,
}

/// Why a request to another node has no answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The node certainly did not receive the request. The caller may send it again, to this node
    /// or to another one.
    #[error("not sent: {0}")]
    NotSent(String),
    /// The node may have received the request and acted on it.
    #[error("may have been received: {0}")]
    Unknown(String),
}

/// Why a change of the membership or the leadership failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MembershipError {
    /// Only the leader can change the membership.
    #[error("not the leader, which is {leader:?}")]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// Another change is still under way.
    #[error("another change of membership is under way")]
    InProgress,
    /// The change is not possible in the current state, for the given reason.
    #[error("refused: {0}")]
    Refused(String),
    /// The change may have been carried out. The change may also have stopped halfway, in the joint
    /// configuration: see [`crate::Raft::settle`].
    #[error("may have been carried out: {0}")]
    Unknown(String),
    /// This node is stopping or has a fault.
    #[error("this node has stopped")]
    Stopped,
}
