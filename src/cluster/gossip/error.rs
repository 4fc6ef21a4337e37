//! The errors of [`crate::Gossip`].

/// Why this member can't start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// This text is the member's address.
    #[error("{0:?} is not an IP address")]
    InvalidAddress(String),
    /// The member's id is not a UUID. The fields are the id and the parser's reason.
    #[error("{0:?}: {1}")]
    InvalidId(String, String),
    /// The member can't be announced in one packet.
    #[error("the name and the tags of this node are too long for a packet")]
    ProfileTooLong,
}

/// No member answered or accepted this one, or another living agent has the id of this agent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .reasons.join("; "))]
pub struct JoinError {
    /// Why each call has failed.
    pub(super) reasons: Vec<String>,
}
