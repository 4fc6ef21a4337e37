//! Why a container is on its host, why it should leave, and why no host fits.
//!
//! The sentence for each rule that a host can break is beside that rule, in [`crate::fit`].

use std::collections::BTreeMap;
use std::fmt;

use fleet_types::{Attribute, Constraint};

pub(crate) use crate::fit::Unfit;

impl<'a> Unfit<'a> {
    /// Adds the host that doesn't fit.
    pub(crate) fn of(self, host: &'a str) -> UnfitHost<'a> {
        UnfitHost { host, unfit: self }
    }
}

/// A host that doesn't fit, and why.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{host} {unfit}")]
pub(crate) struct UnfitHost<'a> {
    host: &'a str,
    unfit: Unfit<'a>,
}

impl<'a> UnfitHost<'a> {
    pub(crate) fn is_of(self, host: &str) -> bool {
        self.host == host
    }

    /// The constraint that the host doesn't meet, if that is the reason.
    pub(crate) fn constraint(self) -> Option<&'a Constraint> {
        if let Unfit::Constraint(constraint) = self.unfit { Some(constraint) } else { None }
    }
}

/// Why none of the hosts fits. Each reason has its first host and the number of other hosts.
#[derive(Clone, Debug)]
pub(crate) struct NoHostFits<'a>(BTreeMap<Unfit<'a>, (&'a str, usize)>);

impl<'a> FromIterator<UnfitHost<'a>> for NoHostFits<'a> {
    fn from_iter<I: IntoIterator<Item = UnfitHost<'a>>>(hosts: I) -> Self {
        let mut reasons = BTreeMap::new();
        for UnfitHost { host, unfit } in hosts {
            reasons.entry(unfit).and_modify(|(_, others)| *others += 1).or_insert((host, 0));
        }
        Self(reasons)
    }
}

impl fmt::Display for NoHostFits<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REASONS_MAX: usize = 4;
        if self.0.is_empty() {
            return f.write_str("no host has an agent with a Docker Engine");
        }
        let mut reasons: Vec<_> = self.0.iter().collect();
        reasons.sort_by_key(|(_, (host, _))| *host);
        for (at, (unfit, (host, others))) in reasons.into_iter().take(REASONS_MAX).enumerate() {
            write!(f, "{}{host} {unfit}", if at == 0 { "no host fits: " } else { "; " })?;
            if *others > 0 {
                write!(f, " (and so for {others} more)")?;
            }
        }
        Ok(())
    }
}

/// Why a member of a cluster avoids the hosts of the others. It has the names of all.
#[derive(Clone, Debug, thiserror::Error)]
#[error("spread as peers: {0} have the same image and separate data")]
pub(crate) struct SpreadPeers(pub String);

/// Why a group of services is tied to one host, or why it can have none. Each `why` is from a record.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum PinReason<'a> {
    #[error("volume {volume} is on {host}")]
    Volume { volume: &'a str, host: &'a str },
    /// The service is named only if its group has several.
    #[error("{} needs the home host {home}: {why}", .service.unwrap_or("it"))]
    Home { service: Option<&'a str>, home: &'a str, why: &'a str },
    #[error("x-standby keeps its data on {0}")]
    Standby(&'a str),
    #[error(
        "its data was on {0}, which has left the fleet; \"portolan status\" says whether the standby can take over"
    )]
    LostStandby(&'a str),
    #[error("{container} has data on {host}: {why}")]
    OwnData { container: &'a str, host: &'a str, why: &'a str },
    #[error("Docker Compose has run {service} on {host}")]
    TakenOver { service: &'a str, host: &'a str },
    #[error("{service} has written to a path of {host}")]
    WrittenPath { service: &'a str, host: &'a str },
    #[error("the data of {service} was restored on {host}")]
    Restored { service: &'a str, host: &'a str },
    #[error("volume {0} is created here")]
    NewVolume(&'a str),
    #[error("{service} stays with {other}: {why}")]
    Together { service: &'a str, other: &'a str, why: &'a str },
    #[error("{0}; the home host {1}")]
    AwayFromHome(Box<PinReason<'a>>, UnfitHost<'a>),
    #[error("{0}")]
    Peers(SpreadPeers),

    #[error("{0}, but {1}{cure}", cure = way_out(.0, .1))]
    Conflict(Box<PinReason<'a>>, Box<PinReason<'a>>),
    #[error(
        "both {one} and {other} have a volume {volume}; delete one, or choose with a constraint"
    )]
    TwoVolumes { volume: &'a str, one: &'a str, other: &'a str },
    #[error(
        "volume {volume} was on {host}, which has left the fleet; \"portolan volume restore\" brings a \
         backup, and \"portolan volume forget {volume}\" an empty one"
    )]
    LostVolume { volume: &'a str, host: &'a str },
    #[error(
        "volume {volume} was on {host}, which has left the fleet; \"portolan volume refill {volume}\" starts the \
         replica empty, so that it fills from the others, and \"portolan volume restore\" brings a backup"
    )]
    LostCopy { volume: &'a str, host: &'a str },
    #[error(
        "volume {volume} was on {host}, which has left the fleet; {other} has another one with that \
         name, which may be empty; \"portolan volume restore\" brings a backup, and \"portolan volume \
         forget {volume}\" takes the other one"
    )]
    OnlyTwinLeft { volume: &'a str, host: &'a str, other: &'a str },
    #[error(
        "it needs the home host: {why}; but the machine that was {home} has left the fleet. Restore \
         the project's files on a host, and name that with \"portolan compose home HOST\""
    )]
    LostHome { home: &'a str, why: &'a str },
    #[error("no host has the external volume {0}")]
    NoExternalVolume(&'a str),
    #[error("{0}")]
    NoHostFits(NoHostFits<'a>),
}

/// What the owner can do about two demands for different hosts.
fn way_out(one: &PinReason<'_>, other: &PinReason<'_>) -> String {
    use PinReason::{Home, Volume};
    match (one, other) {
        (Volume { volume, host }, Home { home, .. })
        | (Home { home, .. }, Volume { volume, host }) => {
            format!(
                "; \"portolan volume move {volume} {home}\" brings the volume there. Unless the service \
                 mounts a path of the project, the constraint \"node.hostname == {host}\" overrules the \
                 home host"
            )
        }
        (Volume { host, .. }, Volume { volume, .. }) => {
            format!("; \"portolan volume move {volume} {host}\" brings them together")
        }
        _ => String::new(),
    }
}

/// Why a new container gets its host.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum WhyHere<'a> {
    #[error("{0}")]
    Pinned(PinReason<'a>),
    #[error("{0}")]
    Preferred(Preference<'a>),
    #[error("{0}; {1}")]
    Constrained(&'a Constraint, Preference<'a>),
    /// The home host doesn't meet this constraint.
    #[error("{0}")]
    Constraint(&'a Constraint),
    #[error("{0}")]
    Rebalanced(Imbalance<'a>),
    #[error("{0}")]
    Peers(SpreadPeers),
    #[error("Docker Compose has run it here")]
    TakenOver,
    #[error("each host runs one")]
    Global,
    #[error("the last run was here")]
    LastRun,
    /// The run of a job at this time, as its time zone shows it.
    #[error("the run of {0}")]
    JobRun(String),
    #[error("was on {from}; {why}")]
    Moved { from: &'a str, why: Box<WhyHere<'a>> },
}

/// Why a host is the best of those that fit.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Preference<'a> {
    #[error("its ports are expected at the home host")]
    Ports,
    #[error("the project's home host")]
    Home,
    #[error("the project stays together here; the home host {0}")]
    AwayFromHome(UnfitHost<'a>),
    #[error("spread over {0}")]
    SpreadOver(&'a Attribute),
    #[error("the fullest host that fits")]
    Fullest,
    #[error("spread over the hosts")]
    Spread,
    #[error("the emptiest host")]
    Emptiest,
}

/// Why rebalancing moves a copy. The pairs have the host that gives first, and the host that takes second.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Imbalance<'a> {
    #[error("{from} uses {} % of its {resource}, and {to} {} %", .percent[0], .percent[1])]
    Load { from: &'a str, to: &'a str, resource: &'static str, percent: [u64; 2] },
    #[error("its replicas are not even over {}", join(.0))]
    Zones(&'a [Attribute]),
    #[error("{from} has {} replicas of {service}, and {to} has {}", .copies[0], .copies[1])]
    Copies { from: &'a str, to: &'a str, service: &'a str, copies: [u32; 2] },
    #[error("{from} runs {} containers, and {to} runs {}", .containers[0], .containers[1])]
    Containers { from: &'a str, to: &'a str, containers: [u32; 2] },
    #[error("the home host {0} has room for it again")]
    Home(&'a str),
}

fn join(attributes: &[Attribute]) -> String {
    attributes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

/// Why a container should not stay on its host.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum WhyLeave<'a> {
    #[error("{0}")]
    Unfit(UnfitHost<'a>),
    #[error("{0}")]
    PinnedElsewhere(PinReason<'a>),
    #[error("its ports are expected at the home host {0}")]
    PortsAtHome(&'a str),
    #[error("{0} is the project's new home host")]
    NewHome(&'a str),
}
