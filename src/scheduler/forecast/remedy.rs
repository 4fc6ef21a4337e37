//! The advice for a service that the loss of a host would stop. `advisor` chooses it.

use std::fmt;

use fleet_types::standby::Rule;

/// The `max_loss` that is advised, unless the snapshots are too rare for it.
pub(crate) const MAX_LOSS_SECONDS: u64 = 30;

const STANDBY: &str = "x-standby: {max_loss: 30s}";
const CONVERT: &str = "added with \"up -d --convert\"";

/// One step against the outage of a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Remedy {
    Standby,
    /// These services have their data on several hosts on purpose, and a standby keeps all data of a project on one.
    StandbyWithout(String),
    /// `up` would refuse the key, or no host could be the standby host. The text says why, and what to do.
    StandbyAfter(String),
    MaxLoss {
        seconds: u64,
    },
    ReadyStandby,
    /// Other projects may use the volume, so `x-standby` can't keep it.
    FileServer,
    SharedPlugin,
    Replicas(usize),
    /// All replicas have their own volumes on one host, and nothing moves those unasked.
    ReplicasApart,
    /// It is one of two peers, which have no majority without it.
    ThirdPeer {
        allows_standby: bool,
    },
    /// Half of its peers or more share its host.
    PeersApart,
    /// A majority of its peers is on other hosts. Only the user knows whether they do its work.
    PeersGoOn,
    Constraints,
    AnotherHost,
    ThreeServers,
}

impl Remedy {
    /// The `max_loss` for a standby that has none. It must be at least twice as long as `every`.
    pub(crate) fn max_loss(rule: &Rule) -> Self {
        let least = rule.every_ms.saturating_mul(2).div_ceil(1000);
        Self::MaxLoss { seconds: least.clamp(MAX_LOSS_SECONDS, Rule::TIME_MAX.as_secs()) }
    }

    /// Whether it brings a failover, which only a quorum of the servers can order.
    pub(crate) fn needs_quorum(&self) -> bool {
        !matches!(
            self,
            Self::Replicas(_)
                | Self::ReplicasApart
                | Self::ThirdPeer { .. }
                | Self::PeersApart
                | Self::PeersGoOn
                | Self::AnotherHost
        )
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Standby => write!(f, "{STANDBY}, {CONVERT}"),
            Self::StandbyWithout(services) => {
                write!(f, "{STANDBY}, {CONVERT} in a project without {services}")
            }
            Self::StandbyAfter(why) => write!(f, "x-standby, but only once this is solved: {why}"),
            Self::MaxLoss { seconds } => write!(f, "x-standby: {{max_loss: {seconds}s}}"),
            Self::ReadyStandby => {
                f.write_str("a standby that is ready; \"portolan status\" says what it lacks")
            }
            Self::FileServer => {
                f.write_str("an NFS volume, or x-standby for a volume that only this project has")
            }
            Self::SharedPlugin => {
                f.write_str("x-shared: true on its volume, if all hosts reach that storage")
            }
            Self::Replicas(count) => {
                write!(f, "deploy: {{replicas: {count}, placement: {{max_replicas_per_node: 1}}}}")
            }
            Self::ReplicasApart => {
                f.write_str("a host for each replica (portolan volume move VOLUME HOST)")
            }
            Self::ThirdPeer { allows_standby: true } => write!(
                f,
                "a third peer and a host for each, or, if the two are not one cluster, {STANDBY}, {CONVERT}"
            ),
            Self::ThirdPeer { allows_standby: false } => {
                f.write_str("a third peer and a host for each, if the two are one cluster")
            }
            Self::PeersApart => f.write_str("a host for each peer; \"portolan status\" says how"),
            Self::PeersGoOn => {
                f.write_str("its peers on the other hosts, if they are members of one cluster")
            }
            Self::Constraints => {
                f.write_str("deploy.placement.constraints that a second host meets")
            }
            Self::AnotherHost => f.write_str("portolan node add USER@HOST"),
            Self::ThreeServers => {
                f.write_str("three servers (portolan node promote HOST, or node add USER@HOST)")
            }
        }
    }
}
