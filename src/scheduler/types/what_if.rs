//! What the loss of a host would do, for `status -what-if`, the web interface and `cluster reboot`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The effects of the loss of each host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Forecast {
    /// The hosts that were examined, each with its effects, the worst first.
    pub hosts: BTreeMap<String, Vec<Effect>>,
    /// The hosts that were left out, because the fleet is too large to examine all at once.
    pub skipped: BTreeSet<String>,
    /// The containers that should run and don't work yet. The forecast doesn't count on them.
    pub unready: BTreeSet<String>,
}

/// One thing that the loss of a host does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Effect {
    /// How bad it is.
    pub harm: Harm,
    /// What is harmed.
    pub target: Target,
    /// Its name: `PROJECT/SERVICE`, a project with a standby, or a host name.
    pub name: String,
    /// What happens, in a sentence.
    pub text: String,
    /// The line of a Compose file or the command that prevents it, if there is one.
    pub remedy: Option<String>,
}

/// How bad an [`Effect`] is, the worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// Data is gone, unless the host comes back.
    Loses,
    /// Something is away until the host is back, or until an administrator acts.
    #[default]
    Stops,
    /// Something is away for some seconds, and comes back by itself.
    Pauses,
    /// A service goes on with fewer copies, or a project without its standby.
    Weakens,
}

/// What an [`Effect`] harms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The quorum of the servers.
    Quorum,
    /// The way of visitors to a host name.
    Site,
    /// The data of a service.
    Data,
    /// The copies of a service.
    #[default]
    Service,
    /// The role of the primary, which a drain hands over.
    Primary,
    /// The role of the primary, for which the service has no `handover`.
    PrimaryWithoutHandover,
    /// The published ports of a service.
    Ports,
}

impl std::fmt::Display for Harm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Self::Loses => "loss",
            Self::Stops => "outage",
            Self::Pauses => "pause",
            Self::Weakens => "fewer",
        })
    }
}
