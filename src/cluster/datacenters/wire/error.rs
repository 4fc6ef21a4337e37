//! Why a link is refused, why a connection ends, and why a call has no answer.

use std::io::{self, ErrorKind};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum length of a text from another datacenter, in characters.
const TEXT_CHARS_MAX: usize = 400;

/// Why one side refuses a link. Each text is true on both sides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// Both servers belong to one cluster.
    #[error("a datacenter can't be linked to itself")]
    Itself,
    /// Two clusters have one name.
    #[error(
        "both datacenters have the same name. Rename one: stop all its agents, change \"datacenter\" \
         in their configuration, and start them again. Its data stays"
    )]
    SameName,
    /// A third cluster has the name of one side.
    #[error(
        "another cluster is already linked under the same name. If it is gone, remove it with \
         \"portolan datacenter unlink\""
    )]
    NameTaken,
    /// There is no record of this link.
    #[error("the two datacenters are not linked")]
    NotLinked,
    /// An administrator has removed the link.
    #[error("the link was removed with \"portolan datacenter unlink\"")]
    Unlinked,
    /// The secret is that of no open invitation.
    #[error(
        "the invitation is unknown, was used or has expired. \"portolan datacenter invite\" makes a \
         new one"
    )]
    Invitation,
    /// A server has not proved the expected link key.
    #[error("the key is not the expected one, so the server belongs to another cluster")]
    WrongKey,
    /// The link has another connection.
    #[error("the link already has a connection")]
    Duplicate,
    /// The limit of datacenters is reached.
    #[error("there are too many datacenters")]
    TooMany,
    /// There is no common version of the protocol.
    #[error("the two releases of Portolan have no common protocol. Upgrade the older one")]
    Version,
    /// One side requires a gossip key that the other lacks.
    #[error(
        "the two datacenters have no gossip key in common. Give them one, or link them with \
         \"portolan datacenter invite\""
    )]
    GossipKey,
    /// One side requires a server's certificate of its authority.
    #[error("both need a server's certificate of the same authority, but {0}")]
    Certificate(String),
    /// A secure cluster has no authority that it could share.
    #[error("a secure cluster is linked with \"portolan datacenter invite\", not with join --wan")]
    NeedsInvitation,
    /// A server's address is outside of the allowed networks.
    #[error("the address is not in serf_wan_allowed_cidrs")]
    Address,
    /// The refusing side can't decide at the moment.
    #[error("{0}")]
    Unavailable(String),
    /// Any other cause, such as one of a later version.
    #[error("{0}")]
    Other(String),
}

/// A refusal as it is sent. A version that doesn't know the cause shows the text.
#[derive(Serialize, Deserialize)]
pub(super) struct SentRefusal {
    cause: Value,
    text: String,
}

impl From<Refusal> for SentRefusal {
    fn from(refusal: Refusal) -> Self {
        let refusal = refusal.printable();
        Self { text: refusal.to_string(), cause: serde_json::to_value(refusal).unwrap_or_default() }
    }
}

impl From<SentRefusal> for WireError {
    fn from(SentRefusal { cause, text }: SentRefusal) -> Self {
        Self::Refused(serde_json::from_value(cause).unwrap_or(Refusal::Other(text)).printable())
    }
}

impl Refusal {
    /// Makes a text that the other side has chosen safe for logs and terminals.
    pub(super) fn printable(mut self) -> Self {
        if let Self::Certificate(text) | Self::Unavailable(text) | Self::Other(text) = &mut self {
            let visible = |letter: char| if letter.is_ascii_graphic() { letter } else { ' ' };
            *text = text.chars().take(TEXT_CHARS_MAX).map(visible).collect();
        }
        self
    }
}

/// Why a connection could not be opened, or has ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The other side refuses. During the handshake, it may not have proved who it is.
    #[error("the other side refuses: {0}")]
    Refused(Refusal),
    /// This side refuses.
    #[error("{0}")]
    Rejected(Refusal),
    /// There is no TCP connection.
    #[error("{0}")]
    Unreachable(String),
    /// Something else listens at the address.
    #[error(
        "{0}. Links need the port serf_wan (8302) of a Portolan server, and don't work with Consul"
    )]
    NoLinkPort(&'static str),
    /// The handshake has taken too long.
    #[error("the other side has not answered in time")]
    Timeout,
    /// Not even pings have arrived for a long time.
    #[error("the other side has stopped answering")]
    Silent,
    /// One side has closed the connection.
    #[error("the connection was closed")]
    Closed,
    /// TCP or TLS has failed.
    #[error("the connection has failed: {0}")]
    Broken(String),
    /// The other side has sent what it must not.
    #[error("the other side has sent {0}")]
    Protocol(&'static str),
}

impl From<io::Error> for WireError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Broken(error.to_string()),
        }
    }
}

/// Why a call has no answer. Only after `Unknown` may it have been carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("the link was closed before the request was sent")]
    NotSent,
    #[error("the link carries too many requests")]
    Busy,
    #[error("the request is too large for a link")]
    TooLarge,
    #[error("the link has lost the answer")]
    Unknown,
}
