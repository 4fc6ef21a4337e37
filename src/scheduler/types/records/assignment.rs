//! What the leader asks of a host, and what the host reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::instance::Instance;
use super::role::{HandoverResult, Role};
use super::update::RolloutStatus;
use crate::reasons::{Awaited, Blocker, Hold, NoPlace, Reason, Stuck, stored};
use crate::volumes::AnonymousVolume;

/// The [`Report::start_allowance`] of a container without a longer start period.
const START_ALLOWANCE_MIN: Duration = Duration::from_secs(30);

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
    /// The last time that it has ended without being stopped by Portolan, also if it runs again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_exit: Option<Exit>,
    /// When it was last started, as the Engine writes it; empty if it never was.
    pub started_at: String,
    /// Whether the Engine has restarted it, and it has not run for long since.
    pub is_crashing: bool,
    /// How often it was started again without running for a minute in between.
    pub restarts: u32,
    /// The `start_period` of its health check in seconds, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_seconds: Option<u32>,
    /// Whether it has ended for lack of memory, or has lost a process to that within the last minute.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_out_of_memory: bool,
    /// The id of its rollout check, and how far that is.
    #[serde(flatten, with = "stored::verdict", skip_serializing_if = "Option::is_none")]
    pub rollout_status: Option<(u64, RolloutStatus)>,
    /// The end of its log, if it has failed its rollout check.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<String>,
    /// Whether it runs and is ready for requests: it is healthy, or has no health check and listens on a
    /// port. If its service has an address, the store has it among the ready copies by now.
    pub is_serving: bool,
    /// Whether it has a health check, runs, and listens on no port. Without a health check, `is_serving` says that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_no_port: bool,
    /// Whether it has exited, and only a command starts it again, as after `docker stop`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stopped: bool,
    /// Whether it [may be a job](Instance::may_be_job), and a reboot or the end of the Engine has ended it. Its exit code then says
    /// nothing about its work.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_short: bool,
    /// The [stamps](crate::volumes::STAMP_FILE) of its volumes with data, by their names, while it runs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stamps: BTreeMap<String, u64>,
    /// Whether it listens on each of [`Spec::route_ports`](super::Spec::route_ports). `None` if it doesn't
    /// run, or if its host can't see its sockets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub route_ports: Option<BTreeMap<u16, bool>>,
    /// Its published ports, such as `0.0.0.0:8080->80/tcp`.
    pub ports: Vec<String>,
    /// Why it has data that only this host has, such as a travelling file that it has changed.
    pub keeps_data: Option<String>,
    /// Its anonymous volumes by their paths in it, if nothing else is a reason for `keeps_data`. Older agents report none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub anonymous: BTreeMap<String, AnonymousVolume>,
    /// The names of its anonymous volumes by their paths in it, if `anonymous` doesn't list them: it may have other data, or
    /// it was removed and its host is about to create it again. Only the host reads this.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unwatched_volumes: BTreeMap<String, String>,
    /// A read-only path of the project that was replaced under its mount, so that it still has the old one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_path: Option<String>,
    /// Why the host can't carry out the order. It keeps trying.
    pub error: Option<String>,
    /// What the order waits for on the host, if it has waited for a few seconds.
    #[serde(flatten, with = "stored::hold", skip_serializing_if = "Option::is_none")]
    pub hold: Option<Reason<Hold>>,
    /// The order that has failed with that error. Older agents don't report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_order: Option<u64>,
    /// A `pre_stop` that has failed. See [`OrderOptions::needs_pre_stop`](super::OrderOptions::needs_pre_stop).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_hook: Option<FailedHook>,
    /// Whether the host lacks the image, and can't get it from a registry.
    pub lacks_image: bool,
    /// Its role. `None` if it doesn't run, has no `x-primary`, or was not checked yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Whether it passes the test, and has no role because it [is superseded](Instance::is_superseded).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub claims_primary: bool,
    /// How the handover that its instance asks for has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handover: Option<HandoverResult>,
}

impl Report {
    /// Whether it runs, and listens on a TCP port.
    pub fn listens(&self) -> bool {
        let has_port = if self.health.is_some() { !self.has_no_port } else { self.is_serving };
        self.phase == Phase::Running && has_port
    }

    /// The volume that its host lacks, or has with older data.
    pub fn lost_volume(&self) -> Option<&str> {
        match self.hold.as_ref()?.kind.as_ref()? {
            Hold::LostData(lost) => Some(&lost.volume),
            _ => None,
        }
    }

    /// Whether it passes the check of `x-primary`.
    pub fn is_primary(&self) -> bool {
        matches!(self.role, Some(Role::Primary { .. }))
    }

    /// For how long after its first start it may exit, if its restart policy starts it again. Many programs
    /// exit until their database answers.
    pub fn start_allowance(&self) -> Duration {
        Duration::from_secs(self.start_seconds.unwrap_or(0).into()).max(START_ALLOWANCE_MIN)
    }

    /// The ports of routes on which it doesn't listen.
    pub fn closed_route_ports(&self) -> impl Iterator<Item = u16> {
        self.route_ports.iter().flatten().filter(|(_, listens)| !**listens).map(|(port, _)| *port)
    }
}

/// A hook that has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedHook {
    /// The order for which it has run.
    pub order: u64,
    /// Its exit code and the end of its output.
    pub error: String,
}

/// The end of one run of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exit {
    /// When it has ended, in seconds since 1970 on its host's clock.
    pub at: u64,
    /// Its exit code.
    pub code: i64,
    /// Whether the kernel has killed it for lack of memory.
    pub is_out_of_memory: bool,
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
    #[serde(flatten, with = "stored::unplaced")]
    pub unplaced: BTreeMap<String, Reason<NoPlace>>,
    /// The services of these containers.
    pub unplaced_services: BTreeSet<String>,
    /// The number of all containers that have no host.
    pub unplaced_count: usize,
    /// The services that wait, each with what for.
    #[serde(flatten, with = "stored::waiting")]
    pub waiting: BTreeMap<String, Reason<Awaited>>,
    /// The services that can't go on because a dependency or a new copy has failed, each with the reason.
    #[serde(flatten, with = "stored::blocked")]
    pub blocked: BTreeMap<String, Reason<Blocker>>,
    /// The containers that should leave a drained or lost host and can't, each with the reason.
    #[serde(flatten, with = "stored::stuck")]
    pub stuck: BTreeMap<String, Reason<Stuck>>,
    /// Those of them that break a rule of their service, such as a constraint.
    pub held_back: BTreeSet<String>,
    /// The services with `x-cron`, each with the time of its next run.
    pub scheduled: BTreeMap<String, String>,
    /// The services with `x-autoscale` that lack measurements, each with the reason.
    pub unmeasured: BTreeMap<String, String>,
    /// The first sets of [peers](crate::peers) that share a host, by their first service. Each has a sentence with the remedy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub peers_together: BTreeMap<String, String>,
    /// The services that should run and have no running container, each with the time since then, in seconds since 1970.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub down_since: BTreeMap<String, u64>,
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
    /// When the `--wait-timeout` of that deployment began, in seconds since 1970. A new leader counts from there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited_since: Option<u64>,
}
