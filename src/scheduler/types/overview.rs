//! Short answers for pages that ask twice a second. Each has at most one page of containers.
//!
//! | `GET /v1/internal/compose/glance/…` | parameters | answer |
//! |---|---|---|
//! | `fleet` | | [`FleetOverview`] |
//! | `project` | [`Focus`] | [`ProjectOverview`], or 404 |
//! | `differences` | `project`, `version` | each [`Difference`] from the version before |
//! | `hosts` | | a [`HostLine`] for each name |
//! | `host` | [`Focus`] | [`HostOverview`], or 404 |
//! | `logs` | `host`, and a [`LogQuery`](crate::saved_logs::LogQuery) as JSON in `query` | each [`SavedLog`](crate::saved_logs::SavedLog) |
//! | `what-if` | `host`, or else all | [`Forecast`](crate::what_if::Forecast) |
//! | `volumes`, `ingress` | | as the routes of these names |

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::{ContainerView, HostView, ProjectView};
use crate::outcome::LastDeployment;
use crate::reasons::{Sentence, stored};
use crate::records::{Entry, Resources};
use crate::sample::{ContainerUse, HostUse};
use crate::standby::StandbyLine;

/// The number of containers in a [`Listing`].
pub const PAGE_ROWS: usize = 50;

/// Selects containers. An empty text selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Focus {
    /// Their project.
    pub project: String,
    /// Their service.
    pub service: String,
    /// Their host.
    pub host: String,
    /// The whole name of one.
    pub container: String,
    /// A part of their name or of that of their host, in lower case.
    pub search: String,
    /// The page, from 0.
    pub page: usize,
}

/// Counts of containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    /// Those that should run.
    pub wanted: usize,
    /// Those that run.
    pub running: usize,
    /// Those that have a trouble, or wait for their host.
    pub failing: usize,
    /// Those that an update has yet to replace.
    pub outdated: usize,
    /// What they use. Only the services of a project have this.
    pub used: Resources,
}

/// A problem, and where to look for its cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// The sentence that `status` prints.
    #[serde(flatten, with = "stored::text")]
    pub text: Sentence,
    /// The project that it concerns, if any.
    pub project: String,
    /// The container that fails, if any.
    pub container: String,
}

/// All projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FleetOverview {
    /// The first problems.
    pub problems: Vec<Finding>,
    /// The projects by name.
    pub projects: BTreeMap<String, ProjectLine>,
    /// The last things that the fleet has done by itself, each with its project, the latest first.
    pub events: Vec<(String, Entry)>,
}

/// One project among others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProjectLine {
    /// Its containers that have a host.
    pub tally: Tally,
    /// The number of those that have none.
    pub unplaced: usize,
    /// The number of its services.
    pub services: usize,
    /// The number of its last version that has not failed.
    pub version: u64,
    /// When that was stored, in seconds since 1970.
    pub changed_at: u64,
    /// Whether the leader still has something to do.
    pub is_busy: bool,
    /// Whether a service can't go on.
    pub is_blocked: bool,
    /// Whether the last update of a service has failed.
    pub has_setback: bool,
    /// What has become of its newest version.
    pub deployment: LastDeployment,
}

/// One project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProjectOverview {
    /// The project, without containers.
    pub view: ProjectView,
    /// The containers of each service.
    pub services: BTreeMap<String, Tally>,
    /// The services that have no primary or several, each with a sentence.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub primary_problems: BTreeMap<String, String>,
    /// Its standby, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyLine>,
    /// A sentence for each host with writes that a failover has lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_writes: Vec<String>,
    /// The selected containers.
    pub listing: Listing,
}

/// One page of containers, those with a trouble first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listing {
    /// The number of selected containers on all pages.
    pub count: usize,
    /// Those of this page.
    pub rows: Vec<Row>,
}

/// A container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Row {
    /// Its project.
    pub project: String,
    /// Its orders and its report.
    pub container: ContainerView,
    /// Why it can't leave its host, although it should.
    #[serde(flatten, with = "stored::stuck")]
    pub stuck: Option<Sentence>,
    /// What it uses, if that is known.
    pub used: Option<ContainerUse>,
}

/// One host among others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostLine {
    /// Whether it has a lease.
    pub is_up: bool,
    /// Whether it is drained.
    pub is_drained: bool,
    /// The number of its containers.
    pub containers: usize,
    /// Its address.
    pub address: String,
    /// Its processors and its memory.
    pub capacity: Resources,
    /// How much of them is in use.
    pub used: Resources,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Why it can't run containers.
    pub problem: Option<String>,
}

/// One host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostOverview {
    /// What it reports, and its settings.
    pub view: HostView,
    /// Its latest sample.
    pub used: Option<HostUse>,
    /// The selected containers.
    pub listing: Listing,
}

/// Something that a version has changed. Texts that may be secret are left empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Difference {
    /// The service.
    pub service: String,
    /// What has changed.
    pub what: String,
    /// The earlier value.
    pub before: String,
    /// The later value.
    pub after: String,
}
