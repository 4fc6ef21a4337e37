//! What is known of a host.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::copy_data::CopyData;
use super::former::FormerContainer;
use super::placement::Port;
use crate::problem::Problem;

/// What a host reports of itself. The record stays while the host is down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct Host {
    /// The node's id.
    pub id: String,
    /// The address at which other hosts reach it.
    pub address: String,
    /// The platform of its Engine.
    pub platform: Platform,
    /// Its processors and its memory.
    pub capacity: Resources,
    /// Roughly how much of them is in use.
    pub used: Resources,
    /// The named volumes of its Engine, each with the Compose project that has created it.
    pub volumes: BTreeMap<String, Option<String>>,
    /// What it has of the files of projects; `None` if its agent is too old to send and receive them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<HostFiles>,
    /// The [`log_id`](super::Project::log_id) of each project of which it has saved logs; `None` if its agent is
    /// too old to save any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved_logs: Option<BTreeSet<String>>,
    /// The networks that only its Engine has.
    pub local_networks: BTreeSet<String>,
    /// The subnets that it has routes to. Empty if its agent is too old to report them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub routes: BTreeSet<Ipv4Net>,
    /// Changes whenever its Engine deletes an image.
    pub image_removals: u64,
    /// The fixed ports of running containers that Portolan did not start, each with its container.
    pub foreign_ports: BTreeMap<String, Vec<Port>>,
    /// The projects that Docker Compose runs here, each with the services of its containers by name.
    pub foreign_projects: BTreeMap<String, BTreeMap<String, String>>,
    /// The first containers that an earlier agent has left here, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub former_containers: BTreeMap<String, FormerContainer>,
    /// Why it doesn't forward the published ports of services, by `PROJECT:SERVICE`.
    pub closed_ports: netspec::PortProblems,
    /// The published ports that it has looked at, by `PROJECT:SERVICE`. `None` if it forwards no ports, or
    /// runs a release that doesn't report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checked_ports: Option<BTreeMap<String, BTreeSet<netspec::HostPort>>>,
    /// Why it can't run containers, such as an Engine that doesn't answer.
    pub problem: Option<String>,
    /// Whether its agent was stopped while the containers went on, as for an upgrade.
    pub is_away: bool,
    /// Whether its agent was stopped after its Engine, as at a reboot. Its reports may lack what the containers did as they stopped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_shut_down: bool,
    /// Whether the containers of other hosts can't reach its containers, and the cause is on its side.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_off: bool,
    /// The version of its agent, for [`Self::supports`]; 0 if that is too old to report it.
    pub agent_version: u32,
    /// Whether its agent is new enough for `x-per-copy`, `x-primary` and `x-store`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub knows_replication: bool,
    /// Whether it is new enough for `forward_auth`, `strip_path` and `scheme` of a route.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub knows_forward_auth: bool,
    /// Whether it is new enough for `pre_start`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub knows_pre_start: bool,
    /// Whether it is new enough to give a container the anonymous volumes that a move has brought.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub takes_anonymous_volumes: bool,
    /// Whether it is new enough for `x-publish: balanced`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub knows_balanced_ports: bool,
    /// Whether it can keep data with `x-standby`; `None` if its agent is too old for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::standby::Support>,
}

/// What a host has of the files of projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostFiles {
    /// The projects for which it stores files.
    pub projects: BTreeSet<String>,
    /// Its folders with a writable file that has travelled.
    pub writable: BTreeSet<String>,
    /// Roughly the sizes of its named volumes. They may be some hours old.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_bytes: BTreeMap<String, u64>,
    /// Whether it has the program restic; `None` if its agent is too old to number and test backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_restic: Option<bool>,
}

/// What an administrator has said of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostSettings {
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Whether its containers leave it, and it gets no new ones.
    pub is_drained: bool,
    /// Whether the drain also moves containers with anonymous volumes, which start with empty ones.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub discards_anonymous: bool,
    /// What containers may reserve. Where this has 0, the host's own figure counts.
    pub capacity: Resources,
}

/// The leader's finding that a host is gone, so that its containers run elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Loss {
    /// The version of the host's record. The host writes a new one when it comes back.
    pub version: u64,
}

/// The host that has the data of a named volume. The record outlasts `down`, and says that the volume has had data, unless
/// [`CopyData::is_empty`] is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeHost {
    /// Its name.
    pub host: String,
    /// Its node id. A later host with the same name doesn't have the data.
    pub id: String,
    /// The project whose `down -v` deletes it; empty for an external volume.
    pub project: String,
    /// What it holds.
    #[serde(skip_serializing_if = "CopyData::is_default")]
    pub data: CopyData,
    /// The newest [stamp](crate::volumes::STAMP_FILE) that it is known to have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stamp: Option<u64>,
}

/// Processor time and memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// Thousandths of a processor.
    pub millicpus: u64,
    /// Bytes of memory.
    pub memory: u64,
}

/// An operating system and an architecture, in Go's spelling: `linux`, `amd64`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Platform {
    /// The operating system.
    pub os: String,
    /// The architecture, without a variant.
    pub architecture: String,
}

impl Platform {
    /// Whether it runs an image that is made for these platforms. An image whose platforms are unknown may run anywhere.
    pub fn runs(&self, platforms: &BTreeSet<Self>) -> bool {
        platforms.is_empty() || platforms.contains(self)
    }
}

impl std::fmt::Display for Platform {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)
    }
}

impl Host {
    /// Whether its agent was stopped, so that its containers may have written more than it has reported.
    pub fn is_unwatched(&self) -> bool {
        self.is_away || self.is_shut_down
    }

    /// Why ports are not open on this host, whose name is `name`.
    pub fn port_problems(&self, name: &str) -> impl Iterator<Item = Problem> {
        self.closed_ports.iter().flat_map(move |(id, reasons)| {
            let (project, service) = netspec::split_service_id(id);
            reasons.iter().map(move |why| Problem::PortClosed {
                project: project.to_owned(),
                service: service.to_owned(),
                host: name.to_owned(),
                why: why.clone(),
            })
        })
    }
}
