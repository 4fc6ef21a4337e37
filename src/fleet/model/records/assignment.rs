//! What the leader asks of a host, and what the host reports.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::project::Restart;
use super::update::{RolloutCheck, RolloutStatus};
use super::upkeep::{Healing, JobRun, Move};

/// The containers of one project on one host. Those that it doesn't list are removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assignment {
    /// The containers, by name.
    pub instances: BTreeMap<String, Instance>,
    /// Whether the containers that Docker Compose has made for this project are replaced.
    pub takes_over: bool,
    /// The named volumes to delete when no container is left.
    pub delete_volumes: BTreeSet<String>,
}

/// One copy of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct Instance {
    /// The service.
    pub service: String,
    /// The copy's number, from 1.
    pub number: u32,
    /// A random number that changes with each change of this record. A report names the order that it
    /// answers.
    pub order: u64,
    /// What the host shall do.
    pub wanted: Wanted,
    /// The id of the template.
    pub template: String,
    /// The id of the registry's credentials.
    pub credentials: Option<String>,
    /// The version of the service, a dot and a random part. The container has it as a label, and one with
    /// another text is replaced.
    pub incarnation: String,
    /// The name that the container had before its `container_name` changed. That one is replaced.
    pub former_name: Option<String>,
    /// A container whose last start was at this time is started again. So a host that repeats an order
    /// doesn't repeat the start.
    pub stale_start: Option<String>,
    /// Whether the host must stop the container when it loses its lease.
    pub is_singleton: bool,
    /// What happens when the container exits. The agent does this for a singleton, and else the Engine.
    pub restart: Restart,
    /// How long the container may take to stop, in seconds.
    pub stop_seconds: u32,
    /// Takes the place of the grace period for this order, in seconds.
    pub timeout: Option<u32>,
    /// Whether it was ever ordered to run.
    pub has_run: bool,
    /// The exit code with which it has ended by itself, for [`Wanted::Keep`].
    pub ended: Option<i64>,
    /// The revision of the project whose commands this order includes.
    pub revision: u64,
    /// A hash of the versions of the services whose replacement or restart restarts this container.
    pub follows: u64,
    /// A hash of the ids of the containers whose namespaces or mounts it uses; 0 if there are none.
    pub attached_to: u64,
    /// What it has to show, because it is new or was restarted.
    #[serde(rename = "trial", skip_serializing_if = "Option::is_none")]
    pub rollout_check: Option<RolloutCheck>,
    /// The incarnation of the container on this host that runs on until this one works.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relieves: Option<String>,
    /// Its replacement, which is next in an update. The host creates it ahead of time if it can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upcoming: Option<Box<Instance>>,
    /// Whether the host counts its connections, because its service scales by them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub counts_connections: bool,
    /// How it came to this host, if it was on another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved: Option<Move>,
    /// With `x-heal`: how it has been unhealthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healing: Option<Healing>,
    /// With `x-cron`: the run that it is. The host starts it at most once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<JobRun>,
    /// For [`Wanted::Stop`] and [`Wanted::Keep`]: whether the container is removed too, because its volume leaves
    /// the host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub vacates: bool,
    /// Whether it has run before the transfer of a volume, and has not been started since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumes: bool,
    /// Why it is on this host.
    pub reason: String,
}

impl Instance {
    /// How far its rollout check is; `None` if it has none, or is not meant to run.
    pub fn rollout_status<'a>(&self, report: &'a Report) -> Option<&'a RolloutStatus> {
        let rollout_check = self.rollout_check.filter(|_| self.wanted == Wanted::Run)?;
        let reported = report.rollout_status.as_ref().filter(|(id, _)| *id == rollout_check.id);
        Some(reported.map_or(&RolloutStatus::Pending, |(_, rollout_status)| rollout_status))
    }
}

/// What a host shall do with a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wanted {
    /// Only get its image.
    #[default]
    Pull,
    /// Create it, or replace an outdated one, but neither start nor stop it.
    Prepare,
    /// Create it, or replace an outdated one, and start it once.
    Run,
    /// Stop it.
    Stop,
    /// Nothing: it has ended by itself.
    Keep,
    /// Nothing: it runs on until its successor on another host is ready.
    Retire,
    /// Stop and remove it.
    Remove,
    /// The same, with its anonymous volumes.
    Purge,
}

impl Wanted {
    /// Whether the container runs or is about to, and so needs its ports and its reservation.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Pull | Self::Prepare | Self::Run)
    }

    /// Whether the container is being removed, or soon will be.
    pub fn is_leaving(self) -> bool {
        matches!(self, Self::Retire | Self::Remove | Self::Purge)
    }
}

/// What a host reports of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The containers of the assignment, by name.
    pub reports: BTreeMap<String, Report>,
    /// The volumes that the host has deleted as its assignment asks.
    pub deleted_volumes: BTreeSet<String>,
    /// Why something that concerns no single container has failed.
    pub error: Option<String>,
}

/// What a host reports of one container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct Report {
    /// The last order that the host has carried out in full; 0 if it has not.
    pub order: u64,
    /// The container's id; empty if there is none.
    pub id: String,
    /// Its state.
    pub phase: Phase,
    /// The result of its health check; `None` if it has none.
    pub health: Option<Health>,
    /// The exit code of its last run.
    pub exit_code: i64,
    /// When it was last started, as the Engine writes it; empty if it never was.
    pub started_at: String,
    /// Whether the Engine has restarted it, and it has not run for long since.
    pub is_crashing: bool,
    /// How often it was started again without running for a minute in between.
    pub restarts: u32,
    /// Whether it has ended for lack of memory, or has lost a process to that within the last minute.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_out_of_memory: bool,
    /// The id of its rollout check, and how far that is.
    #[serde(rename = "verdict", skip_serializing_if = "Option::is_none")]
    pub rollout_status: Option<(u64, RolloutStatus)>,
    /// The end of its log, if it has failed its rollout check.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<String>,
    /// Whether it runs and is ready for requests: it is healthy, or has no health check and listens on a
    /// port. If its service has an address, the store has it among the ready copies by now.
    pub is_serving: bool,
    /// Its published ports, such as `0.0.0.0:8080->80/tcp`.
    pub ports: Vec<String>,
    /// Why it has data that only this host has, such as a travelling file that it has changed.
    pub keeps_data: Option<String>,
    /// Why the host can't carry out the order. It keeps trying.
    pub error: Option<String>,
    /// Whether the host lacks the image, and can't get it from a registry.
    pub lacks_image: bool,
}

/// The state of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// There is no container.
    #[default]
    Absent,
    /// The host pulls its image.
    Pulling,
    /// It was never started.
    Created,
    /// It runs.
    Running,
    /// It is paused.
    Paused,
    /// It has exited, and the Engine will start it again.
    Restarting,
    /// It has exited.
    Exited,
}

impl Phase {
    /// Whether the container has processes, or will get some without being asked.
    pub fn is_alive(self) -> bool {
        matches!(self, Self::Running | Self::Paused | Self::Restarting)
    }
}

/// The result of a health check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// There is no result yet.
    #[default]
    Starting,
    /// The check passes.
    Healthy,
    /// The check fails.
    Unhealthy,
}

/// What the leader says of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The revision of the project that the assignments follow.
    pub revision: u64,
    /// The containers that have no host, each with the reason; of each service only the first few.
    pub unplaced: BTreeMap<String, String>,
    /// The services of these containers.
    pub unplaced_services: BTreeSet<String>,
    /// The number of all containers that have no host.
    pub unplaced_count: usize,
    /// The services that wait, each with what for.
    pub waiting: BTreeMap<String, String>,
    /// The services that can't go on because a dependency or a new copy has failed, each with the reason.
    pub blocked: BTreeMap<String, String>,
    /// The containers that should leave a drained or lost host and can't, each with the reason.
    pub stuck: BTreeMap<String, String>,
    /// Those of them that break a rule of their service, such as a constraint.
    pub held_back: BTreeSet<String>,
    /// The services with `x-cron`, each with the time of its next run.
    pub scheduled: BTreeMap<String, String>,
    /// The services with `x-autoscale` that lack measurements, each with the reason.
    pub unmeasured: BTreeMap<String, String>,
    /// The services for which the leader still has something to do.
    pub busy_services: BTreeSet<String>,
    /// What the leader has failed to do, such as to copy an image. It keeps trying.
    pub errors: BTreeSet<String>,
    /// Whether the last command had a `--timeout` and is carried out. Later stops don't get that.
    pub is_past_timeout: bool,
    /// Whether the leader still has something to do.
    pub is_busy: bool,
    /// Whether the leader follows the deployment of this revision, and will store its outcome.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_outcome: bool,
}
