//! What the loss of a host would do, for `status -what-if`, the web interface, `cluster reboot` and `up`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::peers;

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

/// The services of a project that the loss of a single host would stop until that host is back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Risks {
    /// The names of the services and the host names of their routes, by the host that they need.
    pub hosts: BTreeMap<String, Vec<String>>,
    /// The lines of a Compose file and the commands that prevent it.
    pub remedies: Vec<String>,
    /// Whether a service that an earlier `up` has named is still at risk. The line must not read as if that were solved.
    pub has_earlier: bool,
}

/// The record of the [`Risks`] that `up` has named, so that it doesn't repeat them. It ends with its project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownRisks {
    /// The names of the services.
    pub services: BTreeSet<String>,
    /// The host names that have only one entry host.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub sites: BTreeSet<String>,
    /// A hash of what the risks depend on. While it is the same, there are no new ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<u64>,
}

impl Risks {
    /// The line with which `up` ends. `None` if there is no risk.
    #[must_use]
    pub fn line(&self) -> Option<String> {
        const HOSTS_MAX: usize = 3;
        if self.hosts.is_empty() {
            return None;
        }

        let mut parts = Vec::new();
        for (host, services) in self.hosts.iter().take(HOSTS_MAX) {
            let names: Vec<_> = services.iter().map(String::as_str).collect();
            parts.push(format!("of {host} would stop {}", peers::listed(&names)));
        }
        let more = if self.hosts.len() > HOSTS_MAX { "; other hosts are needed too" } else { "" };
        let advice = if self.remedies.is_empty() {
            String::new()
        } else {
            format!(" Prevented by: {}.", self.remedies.join("; and by: "))
        };
        let losses = parts.join("; the loss ");
        let earlier = if self.has_earlier { " Risks that were named earlier remain." } else { "" };
        Some(format!(
            "The loss {losses}{more}.{advice}{earlier} See \"portolan status --what-if\"."
        ))
    }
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
