//! Which cluster a host name belongs to, and what was seen at an address. The names of the fields are the stored format.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Maximum number of addresses that a sentence lists.
const ADDRESSES_MAX: usize = 5;

/// What tells a cluster from the one whose backup it was restored from. Both have the same account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    /// A short hash of the cluster's id. A restored cluster finds that of its source here, and replaces it.
    pub cluster: String,
    /// Of two clusters with the same account, the one with the higher rank keeps a name. It is 0 in a cluster that was
    /// never restored, and else the time of the restore in seconds since 1970.
    pub rank: u64,
}

/// What a test has found at ports 80 and 443 of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// A proxy of this cluster answers at both. The variants are ordered from the best to the worst.
    Open,
    /// It answers at port 80, and port 443 is closed.
    OnlyHttp,
    /// Port 80 is closed, and port 443 accepts connections.
    OnlyHttps,
    /// A proxy of another cluster answers.
    OtherCluster,
    /// Another program answers.
    OtherProgram,
    /// Both ports are closed.
    Closed,
    /// The tester has no route to the address.
    #[serde(other)]
    Untested,
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Open => "the site answers there",
            Self::OnlyHttp => "port 443 is closed there",
            Self::OnlyHttps => "port 80 is closed there",
            Self::OtherCluster => "another cluster answers there",
            Self::OtherProgram => "another program answers there",
            Self::Closed => "ports 80 and 443 are closed there",
            Self::Untested => "no host has a route to it",
        })
    }
}

/// Who else gets the visitors of a name. Only an administrator can give them to this cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conflict {
    /// Another cluster has marked the name.
    Cluster {
        /// Its id.
        owner: String,
        /// Whether it has the same account, so that one of the two clusters comes from a backup.
        is_related: bool,
    },
    /// The name has address records that no cluster has made.
    Records(BTreeSet<IpAddr>),
    /// The name has no records, and a wildcard record leads it elsewhere.
    Wildcard {
        /// The name of that record.
        name: String,
        /// Its addresses, or the target of its CNAME.
        target: String,
        /// The parent of the name, if the wildcard answers for that too, and would stop doing so.
        hidden: Option<String>,
    },
}

impl Conflict {
    /// Whether an administrator who has agreed to `self` has also agreed to the `present` conflict.
    pub fn covers(&self, present: &Self) -> bool {
        match (self, present) {
            (Self::Records(agreed), Self::Records(found)) => found.is_subset(agreed),
            _ => self == present,
        }
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster { owner, is_related: true } => write!(
                f,
                "another cluster (id {owner}) keeps the name. One of the two clusters was restored from a backup, so their data may differ, and only one should run"
            ),
            Self::Cluster { owner, .. } => write!(f, "another cluster (id {owner}) keeps the name"),
            Self::Records(addresses) => {
                let listed: Vec<_> =
                    addresses.iter().take(ADDRESSES_MAX).map(IpAddr::to_string).collect();
                let more = if addresses.len() > ADDRESSES_MAX { " and more" } else { "" };
                write!(
                    f,
                    "it has address records that this cluster has not made ({}{more})",
                    listed.join(", ")
                )
            }
            Self::Wildcard { name, target, hidden } => {
                write!(f, "the wildcard record {name} leads its visitors to {target}")?;
                match hidden {
                    Some(parent) => write!(
                        f,
                        ", and would no longer answer for {parent} or the other names below that"
                    ),
                    None => Ok(()),
                }
            }
        }
    }
}
