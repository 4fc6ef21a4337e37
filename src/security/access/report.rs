//! What a host shows about its own identity.

use client::{Rejection, Role};

/// The state of a host's identity in a secure cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The role in its certificate; `None` if it has none.
    pub role: Option<Role>,
    /// The fingerprint of its key.
    pub key: String,
    /// Whether a server has confirmed the identity since this agent's start.
    pub is_confirmed: bool,
    /// What is wrong.
    pub problems: Vec<Problem>,
}

/// Something that is wrong with a host's identity. Each text names the cause and the cure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The host has joined without the join secret.
    #[error(
        "this host has joined without the join secret, and gets no networks until \"portolan node \
         approve {0}\" is run on a server. If it was a server and has lost its data folder, stop it, \
         run \"portolan node rm {0}\" on another server, and let it join again"
    )]
    Waiting(String),
    /// The servers give it no identity.
    #[error("{0}")]
    Rejected(Rejection),
    /// The configuration expects a secure cluster.
    #[error(
        "this host is set up for a secure cluster, but its servers have none. Join with the line that \
         \"portolan cluster token\" prints on one of them, or run \"portolan secure\" there"
    )]
    NotSecure,
    /// The servers have another authority than the join line names.
    #[error(
        "the servers are not those of the cluster that has printed the join line. Use the line that \
         \"portolan cluster token\" prints on one of them"
    )]
    OtherAuthority,
    /// The host is configured as a server, and has the role of an agent.
    #[error(
        "this host is configured as a server, but has the role of an agent. Run \"portolan node \
         promote {0}\" on a server"
    )]
    NotPromoted(String),
    /// The host can't keep what it has received.
    #[error("this host can't store its identity: {0}")]
    Disk(String),
    /// No server has answered the last question.
    #[error("no server confirms the identity of this host: {0}")]
    Unconfirmed(String),
    /// The clock differs from that of a server by so many minutes.
    #[error(
        "the clocks of this host and of a server differ by {0} minutes, so logs and the certificates \
         of other services mislead. \"timedatectl set-ntp true\" sets a clock"
    )]
    Clock(u64),
}

impl Problem {
    /// A word for programs.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Waiting(_) => "waiting",
            Self::Rejected(Rejection::WrongSecret) | Self::NotSecure | Self::OtherAuthority => {
                "line"
            }
            Self::Rejected(Rejection::Removed) => "removed",
            Self::Rejected(_) => "rejected",
            Self::NotPromoted(_) => "role",
            Self::Disk(_) => "disk",
            Self::Unconfirmed(_) => "unconfirmed",
            Self::Clock(_) => "clock",
        }
    }
}
