//! Why a link can't be made or changed.

use base::model::Unavailable;

use crate::wire::{Refusal, WireError};

/// The text in [`Unavailable::NotApplied`] for a datacenter that is down. It is Consul's.
pub(crate) const UNREACHABLE: &str = "Remote DC has no server currently reachable";

/// Whether the text in [`Unavailable::NotApplied`] is that of a datacenter that is down. Servers of all versions send only
/// the text, and a released enum can't get another variant.
pub fn is_unreachable(why: &str) -> bool {
    why == UNREACHABLE
}

/// Why a link can't be made or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The store of this datacenter did not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// No other datacenter has this name.
    #[error("no other datacenter is named {0:?}")]
    UnknownDatacenter(String),
    /// A server of this datacenter can't use links.
    #[error("not all servers of this datacenter support links yet; upgrade them")]
    OldServers,
    /// This version must not replace a record.
    #[error("a newer version of Portolan wrote the records of the links; upgrade this server")]
    NewerRecord,
    /// Others have changed the records first.
    #[error("another server has changed the links at the same time; try again")]
    Contended,
    /// The text is no invitation.
    #[error(
        "this is not a whole invitation; copy the line that `portolan datacenter invite` prints"
    )]
    BadLine,
    /// The text is no address.
    #[error("{0:?} is not an address of the form HOST or HOST:PORT")]
    BadAddress(String),
    /// The name is invalid, or that of this datacenter.
    #[error("{0:?} can't be the name of another datacenter")]
    BadName(String),
    /// A limit is reached.
    #[error("there may be at most {most} {what}")]
    TooMany {
        /// What is limited.
        what: &'static str,
        /// The limit.
        most: usize,
    },
    /// No server of this datacenter listens for links, for this reason.
    #[error(
        "no server of this datacenter accepts links ({0}); open the port, or invite from the other side"
    )]
    NoPort(String),
    /// The other datacenter did not answer.
    #[error("{address}: {cause}")]
    Unreachable {
        /// The address that was dialled.
        address: String,
        /// What has happened there.
        cause: WireError,
    },
    /// No address of the other datacenter is known.
    #[error("its servers accept no links, so one of them has to connect")]
    NoAddress,
    /// Another datacenter than the expected one has answered.
    #[error("{0} belongs to another datacenter")]
    OtherDatacenter(String),
    /// The link needs the operator's consent, because the other side would decide about the tokens here.
    #[error("{name} at {address} would become the primary datacenter")]
    NewPrimary {
        /// The name of the other datacenter.
        name: String,
        /// The address that has answered.
        address: String,
    },
    /// One of the two sides has refused the link.
    #[error("{0}")]
    Refused(Refusal),
    /// The link is stored on both sides, but its connection has not answered.
    #[error(
        "the link is made, but its connection does not answer yet; see `portolan datacenter ls`"
    )]
    Unconfirmed,
}

impl LinkError {
    /// Whether the caller has to change the request.
    pub fn is_callers_fault(&self) -> bool {
        !self.is_transient()
            && matches!(
                self,
                Self::UnknownDatacenter(_)
                    | Self::BadLine
                    | Self::BadName(_)
                    | Self::BadAddress(_)
                    | Self::TooMany { .. }
                    | Self::Refused(_)
            )
    }

    /// Whether the cause usually ends within seconds, as an election does.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unavailable(_)
                | Self::Contended
                | Self::Unconfirmed
                | Self::Refused(Refusal::Unavailable(_))
        )
    }

    pub(crate) fn at(address: &str, cause: WireError) -> Self {
        match cause {
            WireError::Refused(refusal) | WireError::Rejected(refusal) => Self::Refused(refusal),
            cause => Self::Unreachable { address: address.to_owned(), cause },
        }
    }

    /// This error for the other side.
    pub(crate) fn refusal(&self) -> Refusal {
        match self {
            Self::Refused(refusal) => refusal.clone(),
            Self::OldServers | Self::NewerRecord => Refusal::Version,
            other => Refusal::Unavailable(other.to_string()),
        }
    }
}

impl From<Refusal> for LinkError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
