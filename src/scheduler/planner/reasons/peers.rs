//! The warning about members of one cluster that share a host, with what would separate them.

use std::collections::BTreeSet;
use std::fmt;

use super::placement::NoHostFits;

/// The warning about peers that share a host.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{services} look like members of one cluster, but share the host {host} and fail together. {remedy}. If they \
     are independent, give them \"x-peers: false\""
)]
pub(crate) struct PeersTogether<'a> {
    pub services: String,
    pub host: &'a str,
    pub remedy: Separation<'a>,
}

/// What would separate peers. Each `why` is from a record.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Separation<'a> {
    #[error("To separate them, {}", in_turn(.0))]
    Moves(Vec<PeerMove<'a>>),
    #[error("To separate them, add a host")]
    TooFewHosts,
    #[error("To separate them, first run \"portolan node activate {0}\"")]
    Drained(&'a str),
    #[error("They can be separated when {0} is up")]
    Down(&'a str),
    #[error(
        "{service} {why}, which keeps it on the home host. To separate them, copy their data into named volumes, \
         and add :ro to the project's paths that they only read"
    )]
    BindMount { service: &'a str, why: &'a str },
    #[error("They can't be separated while {service} needs the home host: {why}")]
    Home { service: &'a str, why: &'a str },
    #[error(
        "They can't be separated while volume {0} is shared; a read-only bind mount gets the same files to all hosts"
    )]
    SharedVolume(&'a str),
    #[error(
        "They can't be separated while {user} mounts the volumes of {service} beside other data"
    )]
    AbsentUser { user: &'a str, service: &'a str },
    #[error("They can't be separated while the file ties them to each other, or to one service")]
    Linked,
    #[error(
        "{service} has data that can't move: {why}. To separate them, keep that data in a named volume"
    )]
    OwnData { service: &'a str, why: &'a str },
    #[error("They can't be separated, because {0}")]
    NoHostFits(NoHostFits<'a>),
}

/// A move of one member.
#[derive(Clone, Debug)]
pub(crate) struct PeerMove<'a> {
    pub service: &'a str,
    /// The arguments of `volume move`. There are none if it has no data on its host.
    pub cargo: BTreeSet<&'a str>,
    pub to: &'a str,
}

impl fmt::Display for PeerMove<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { service, cargo, to } = self;
        if cargo.is_empty() {
            return write!(f, "deploy {service} with the constraint \"node.hostname == {to}\"");
        }
        let names: Vec<_> = cargo.iter().copied().collect();
        write!(f, "run \"portolan volume move {} {to}\"", names.join(" "))
    }
}

/// A cluster keeps its majority only if one member moves at a time.
fn in_turn(moves: &[PeerMove<'_>]) -> String {
    moves.iter().map(ToString::to_string).collect::<Vec<_>>().join(", then ")
}
