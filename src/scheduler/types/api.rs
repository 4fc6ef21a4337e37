//! What the command line and a server exchange, as JSON on the admin socket.
//!
//! | request | body | answer |
//! |---|---|---|
//! | `GET /v1/internal/compose/projects` | | a [`ProjectView`] for each project |
//! | `GET /v1/internal/compose/project/NAME` | | [`ProjectView`], or 404 |
//! | `PUT /v1/internal/compose/project/NAME`, also with [`Manner`] as parameters | [`Change`] | [`Accepted`] |
//! | `PUT /v1/internal/compose/files/NAME`, also with `?host=HOST` | | `true`, when the copies of its files are up to date |
//! | `GET /v1/internal/compose/images/NAME` | | [`ImageMemory`](crate::images::ImageMemory), or 404 while a server is too old for it |
//! | `PUT /v1/internal/compose/images/NAME` | [`ImageOrder`](crate::images::ImageOrder) | `true` |
//! | `GET /v1/internal/compose/secrets/NAME`; with `?values` also these | | [`Secrets`](crate::secrets::Secrets) |
//! | `GET /v1/internal/compose/secrets/NAME?users` | | [`SecretListing`](crate::deployed_secrets::SecretListing) |
//! | `PUT /v1/internal/compose/secrets/NAME` | [`SecretChange`](crate::secrets::SecretChange) | each [`SecretOutcome`](crate::secrets::SecretOutcome), by name |
//! | `GET /v1/internal/compose/incidents/NAME` | | each [`Incident`](crate::incidents::Incident) |
//! | `PUT /v1/internal/compose/risks/NAME` | | the [`Risks`](crate::what_if::Risks) that no earlier call has returned |
//! | `PUT /v1/internal/compose/activity/NAME` | [`Activity`] | `true`, when it is in the server's log |
//! | `GET /v1/internal/compose/summary` | | [`Summary`](crate::summary::Summary) |
//! | `GET /v1/internal/compose/use`; with `?project=NAME` also its containers | | [`UseView`] |
//! | `GET /v1/internal/compose/glance/…` | | see [`overview`](crate::overview) |
//! | `GET /v1/internal/compose/hosts` | | [`FleetView`] |
//! | `PUT /v1/internal/compose/host/NAME` | [`HostChange`] | [`HostView`] |
//! | `GET` or `PUT /v1/internal/compose/options` | [`Options`](crate::records::Options) | the same |
//! | `GET /v1/internal/compose/ingress` | | [`IngressView`](crate::ingress::IngressView) |
//! | `PUT /v1/internal/compose/ingress` | [`IngressChange`](crate::ingress::IngressChange) | the same |
//! | `GET /v1/internal/compose/volumes` | | each [`VolumeView`](crate::volumes::VolumeView); with `?transfers`, [`Transfers`](crate::volumes::Transfers) |
//! | `PUT /v1/internal/compose/volumes` | [`VolumeChange`](crate::volumes::VolumeChange) | its [`Transfer`](crate::volumes::Transfer), or null |
//! | `PUT /v1/internal/compose/backups` | [`BackupCommand`](crate::backups::BackupCommand) | see there |
//!
//! With `?index=N`, the read of a project waits until its [`ProjectView::index`] is above `N`, but at
//! most for a few seconds.
//!
//! A `PUT` may have `?by=USER`, which is how the caller names itself in the log and in the history. A change
//! with [harms](crate::harms) needs `?accept=NAME,NAME`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::outcome::Unreachable;
use crate::reasons::{Sentence, stored};
use crate::records::{
    Entry, Host, HostSettings, Instance, Network, Progress, Project, Report, Service, Volume,
};
use crate::sample::Sample;
use crate::template::{Credentials, Template};

/// A command for a project. An empty list of services means all of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Adds or replaces services, and starts them.
    Up(Box<Deployment>),
    /// Starts the stopped containers of these services and of their dependencies.
    Start(BTreeSet<String>),
    /// Stops the containers of these services.
    Stop(BTreeSet<String>),
    /// Restarts the containers of these services.
    Restart(BTreeSet<String>),
    /// Sets the numbers of copies.
    Scale(BTreeMap<String, u32>),
    /// Removes these services with their containers. An empty list removes nothing.
    Remove {
        /// The services.
        services: BTreeSet<String>,
        /// Whether their anonymous volumes are deleted.
        volumes: bool,
    },
    /// Brings back a version of the history; by default the last one before the newest that has not failed.
    Rollback(Option<u64>),
    /// Makes this host the home host. It moves no data; the answer says what has to be moved.
    Home(String),
    /// Makes the standby host the active one. If that is down, the writes that the standby lacks are given up.
    Failover {
        /// The epoch that the user has seen. In a later one, the command is refused.
        epoch: u64,
        /// Whether the user has confirmed the loss, and without `max_loss` that the active host is off.
        is_confirmed: bool,
    },
    /// Removes all containers and networks, and then the project.
    Down {
        /// Whether its named and anonymous volumes are deleted.
        volumes: bool,
        /// If the command has the files: the volumes that they declare as their own. No other named
        /// volume is deleted then.
        only: Option<BTreeSet<String>>,
    },
}

/// How a [`Change`] is carried out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Manner {
    /// `?dry-run`: the answer only says what would happen.
    pub is_dry_run: bool,
    /// `?timeout=SECONDS`: the grace period of all containers that the change stops.
    pub timeout: Option<u32>,
}

/// What `up` sends. Services of the stored project that it doesn't name stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Deployment {
    /// The Compose files.
    pub config_files: Vec<String>,
    /// The services, by name.
    pub services: BTreeMap<String, Definition>,
    /// Their Portolan networks, and external ones, by their full names.
    pub networks: BTreeMap<String, Network>,
    /// Their named volumes, by their full names.
    pub volumes: BTreeMap<String, Volume>,
    /// The own certificates of their routes, by the ids that the routes have.
    pub certificates: BTreeMap<String, crate::ingress::Bundle>,
    /// The stored services to remove (`--remove-orphans`).
    pub orphans: BTreeSet<String>,
    /// The services whose containers are replaced even if nothing has changed (`--force-recreate`).
    pub recreate: BTreeSet<String>,
    /// The services that the sender removes before the deployment, as for `--renew-anon-volumes`. A dry run
    /// still finds their containers.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub removed_first: BTreeSet<String>,
    /// The networks that are created anew if their subnets differ. The sender stops their containers first. An earlier
    /// server ignores this, and refuses such a deployment.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub renewed_networks: BTreeSet<String>,
    /// For a dry run: whether the sender first takes the data along where `x-per-copy` has changed (`--convert`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub converts: bool,
    /// `x-standby`. A standby ends only with [`Self::knows_standby`], because an older command line ignores the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::standby::Rule>,
    /// Whether the sender has looked for that key in the project's files.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub knows_standby: bool,
    /// Whether existing data may move into a standby or out of it (`--convert`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub converts_standby: bool,
    /// The services that stay as they are if the project has them, and are only started
    /// (`--no-recreate`).
    pub keep: BTreeSet<String>,
    /// Those of them that still get the number of copies of this deployment.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub rescale: BTreeSet<String>,
    /// The services whose containers are created but not started (`--no-start`, and that of `run`).
    pub create_only: BTreeSet<String>,
    /// The host on which Docker Compose runs this project, if the user has agreed to take it over.
    pub take_over: Option<String>,
    /// The folder of the home host in which the writable paths of the project begin, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_folder: Option<String>,
    /// Whether the deployment succeeds only when the containers are healthy (`--wait`).
    pub needs_health: bool,
    /// After how many seconds it fails (`--wait-timeout`).
    pub wait_seconds: Option<u64>,
    /// The git commit of the project's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Where an image comes from, in a few words, for each service that doesn't merely keep its own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub origins: BTreeMap<String, String>,
    /// What the sender's machine lacks of the variables of each service.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unset: BTreeMap<String, UnsetVariables>,
    /// The values that each service has got under the names of the project's secrets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, crate::secrets::Secrets>,
    /// The clone from which the files come.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkout: Option<Checkout>,
    /// Its folder, and what tells its application from another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<crate::origin::Origin>,
    /// The secrets that each service uses, although they were stored for an `env_file` that it doesn't read.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub foreign_secrets: BTreeMap<String, BTreeSet<String>>,
}

/// The variables of a service that are not set on the sender's machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnsetVariables {
    /// Those for which nothing, or an empty text, is used.
    pub emptied: BTreeSet<String>,
    /// Those for which the file's default is used.
    pub defaulted: BTreeSet<String>,
    /// Whether the service has an `env_file`, from which any variable may be missing.
    pub has_env_file: bool,
    /// Whether an `env_file` that is not required doesn't exist.
    pub lacks_env_file: bool,
}

/// What tells the owners and modes that a user has chosen from those that a clone happens to have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkout {
    /// The owner of the Compose file.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Its permissions, which show the umask.
    pub mode: u32,
    /// For each service, the targets of the read-only paths whose owner and mode the Compose file leaves open.
    pub targets: BTreeMap<String, BTreeSet<String>>,
}

/// A command that goes straight to an Engine, such as `exec`, and that the server shall log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// The command's name.
    pub command: String,
    /// The services or containers, and the program of an `exec`. Its arguments may have secrets, and are left out.
    pub subject: String,
}

/// A service with its secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definition {
    /// What the planner needs.
    pub service: Service,
    /// What the hosts need.
    pub template: Template,
    /// The credentials for the registry of its image.
    pub credentials: Option<Credentials>,
}

/// The answer to a [`Change`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Accepted {
    /// The project's new revision. The change is planned when [`Progress::revision`] has reached it.
    pub revision: u64,
    /// For a dry run: all that would happen, in its order. For a rollback: its version, and what it removes.
    pub decisions: Vec<Decision>,
    /// The id of each service's template. Another id later means that another `up` has replaced it.
    pub templates: BTreeMap<String, String>,
    /// For [`Change::Home`]: what that means for the project's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relocation: Option<Relocation>,
    /// For `up`: what changes in each service, in a few words. They have no secrets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub changes: BTreeMap<String, String>,
    /// For a dry run with [`Deployment::converts`]: what has to happen before the deployment.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conversions: Vec<crate::volumes::ConversionPlan>,
    /// What the user should read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// For [`Change::Home`]: what DNS needs afterwards, in sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dns: Vec<String>,
}

/// The data that a project has on its former home host, and needs on the new one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Relocation {
    /// The former home host; `None` if that machine has left the fleet, or stays the home host.
    pub from: Option<String>,
    /// Whether that host is up, so that its data can be copied.
    pub is_reachable: bool,
    /// The paths that services mount on the home host.
    pub paths: BTreeMap<String, HomePath>,
    /// Whether former services may have written further paths, because the list of those is full.
    pub may_lack_paths: bool,
    /// The volumes to move. Those of one item have to move together.
    pub moves: Vec<BTreeSet<String>>,
    /// The volumes that can't be moved, each with the reason.
    pub unmoved: BTreeMap<String, String>,
}

/// A file or a folder of the home host that services mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HomePath {
    /// The services. There is none if only a service that the project no longer has mounts it.
    pub users: BTreeSet<String>,
    /// Whether one of them may write to it, or an earlier one has.
    pub is_written: bool,
    /// Whether it is the original of a read-only path that travels. The next `up` on the new host reads it there.
    pub travels: bool,
    /// Whether one of them has `userns_mode: host`, and so sees the owners as they are on the disk.
    pub has_host_ids: bool,
    /// The other projects that share this data on the former home host, also through a path in it or around it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub other_projects: BTreeSet<String>,
}

/// One thing that the planner has decided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// What happens.
    pub action: Action,
    /// The container, network or volume.
    pub name: String,
    /// Where it happens; empty if that is no single host.
    pub host: String,
    /// Why.
    #[serde(flatten, with = "stored::reason")]
    pub reason: Sentence,
}

/// What a [`Decision`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// A container gets a host.
    Create,
    /// A container is replaced on its host.
    Replace,
    /// A container starts.
    Start,
    /// A container is stopped and started.
    Restart,
    /// A container stops.
    Stop,
    /// A container is removed.
    Remove,
    /// A service goes back to its earlier version.
    RollBack,
    /// A service gets more copies for its load.
    ScaleUp,
    /// A service loses copies that its load doesn't need.
    ScaleDown,
    /// A container moves, so that the hosts are more even.
    Rebalance,
    /// A container stays after all, because its successor doesn't work.
    Stay,
    /// An unhealthy container is replaced.
    Heal,
    /// A job gets a schedule.
    Schedule,
    /// A job runs.
    Run,
    /// A run of a job is left out.
    Skip,
    /// A run of a job has ended.
    Finish,
    /// No host fits a container.
    Unplaced,
    /// A container can't leave its host.
    Stuck,
    /// A network is created.
    CreateNetwork,
    /// A volume is deleted.
    DeleteVolume,
    /// The move, the restore or the backup of a volume takes a step.
    MoveVolume,
    /// The primary is asked to give its role up.
    HandOver,
    /// A container has become the primary.
    Primary,
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Create => "create",
            Self::HandOver => "hand over",
            Self::Primary => "primary",
            Self::Replace => "replace",
            Self::Start => "start",
            Self::Restart => "restart",
            Self::Stop => "stop",
            Self::Remove => "remove",
            Self::RollBack => "roll back",
            Self::ScaleUp => "scale up",
            Self::ScaleDown => "scale down",
            Self::Rebalance => "rebalance",
            Self::Stay => "stay",
            Self::Heal => "heal",
            Self::Schedule => "schedule",
            Self::Run => "run",
            Self::Skip => "skip",
            Self::Finish => "finish",
            Self::Unplaced => "no place",
            Self::Stuck => "can't move",
            Self::CreateNetwork => "create network",
            Self::DeleteVolume => "delete volume",
            Self::MoveVolume => "transfer",
        })
    }
}

/// A project with the state of its containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProjectView {
    /// The store's index at this read.
    pub index: u64,
    /// The project's name.
    pub name: String,
    /// What its administrator wants.
    pub project: Project,
    /// What the leader says.
    pub progress: Progress,
    /// What the fleet has lately done for it by itself, the oldest first.
    pub journal: Vec<Entry>,
    /// The containers that have a host, by service and number.
    pub containers: Vec<ContainerView>,
    /// What hosts report that concerns no single container, by host.
    pub errors: BTreeMap<String, String>,
    /// The address of the home host for each service whose published ports are open there.
    pub entrances: BTreeMap<String, String>,
    /// Why published ports are not open on hosts that should have them.
    pub closed_ports: Vec<String>,
    /// The published ports and the routes that don't lead to their services.
    pub unreachable: Unreachable,
    /// What DNS needs for the host names of its routes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, crate::ingress::NameView>,
    /// Where the logs of its removed containers are; `None` if the server is too old to know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved_logs: Option<Box<crate::saved_logs::LogSources>>,
}

/// A container that has a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerView {
    /// Its name.
    pub name: String,
    /// Its host.
    pub host: String,
    /// The host's address.
    pub address: String,
    /// Whether the host is up. If it is not, the report is the last one that it sent.
    pub is_host_up: bool,
    /// Why it is not up although its agent answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_problem: Option<String>,
    /// What the leader asks for.
    pub instance: Instance,
    /// What the host reports. It has done what the leader asks for if the two orders are equal.
    pub report: Report,
}

/// The hosts that can run containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct FleetView {
    /// Whether the caller has a token for single projects, and so sees only those.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_confined: bool,
    /// The server that answers.
    pub server: String,
    /// The hosts, by name.
    pub hosts: BTreeMap<String, HostView>,
    /// The host of each named volume that a project has used.
    pub volumes: BTreeMap<String, String>,
    /// The home host of each project that has had writable paths.
    pub data_homes: BTreeMap<String, crate::DataHome>,
    /// The version that all servers have, for [`Self::servers_support`]; 0 in the answer of an earlier release.
    pub server_version: u32,
    /// False in the answer of an earlier release, which would drop the options of routes.
    pub knows_route_options: bool,
    /// Whether all servers and hosts are new enough for `x-per-copy`, `x-primary` and `x-store`.
    pub knows_replication: bool,
    /// Whether all servers are new enough for `pre_start`, [`Service::is_disposable`] and [`Deployment::rescale`].
    pub knows_compose_steps: bool,
    /// Whether all servers are new enough for `x-standby`.
    pub knows_standby: bool,
    /// The standby of each project that has one, also after `down`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub standbys: BTreeMap<String, crate::standby::Standby>,
    /// Those of these projects whose standby host is up and not late.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub recent_standbys: BTreeSet<String>,
    /// Those whose active host has no agent, while a machine answers at its address. Only its removal allows a failover.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub blocked_standbys: BTreeSet<String>,
    /// Whether the packets of containers are encrypted between hosts.
    pub is_traffic_encrypted: bool,
    /// The networks of the cluster, each with the project that its label names.
    pub networks: BTreeMap<String, Option<String>>,
}

/// A host that can run containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostView {
    /// Whether it has a lease.
    pub is_up: bool,
    /// Whether it is a server.
    pub is_server: bool,
    /// What it reports.
    pub host: Host,
    /// What an administrator has said.
    pub settings: HostSettings,
    /// The number of its containers.
    pub containers: usize,
}

/// What hosts and containers use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UseView {
    /// The latest sample of each host, unless it is outdated.
    pub samples: BTreeMap<String, Sample>,
    /// Why figures of a host are missing.
    pub problems: BTreeMap<String, String>,
}

/// A command for a host. What is `None` stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostChange {
    /// Labels to set, or with `None` to remove.
    pub labels: BTreeMap<String, Option<String>>,
    /// Whether it is drained.
    pub is_drained: Option<bool>,
    /// With `is_drained`: whether containers with anonymous volumes move too, and get empty ones.
    pub discards_anonymous: bool,
    /// The thousandths of processors that containers may reserve; 0 for the host's own figure.
    pub millicpus: Option<u64>,
    /// The same for bytes of memory.
    pub memory: Option<u64>,
}
