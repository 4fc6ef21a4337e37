//! What the leader stores for one container.
//!
//! | part | what it says | read by |
//! |---|---|---|
//! | [`Instance`] itself | which container it is, and what its host shall do next | the host and the planner |
//! | [`OrderOptions`] | how the host does that | the host |
//! | [`Spec`] | what the container is made from | the host |
//! | [`Rollout`] | how it takes the place of an older container | the host and the planner |
//! | [`Basis`] | which commands the order includes | the planner |
//! | [`History`] | what has happened to it | the planner |
//!
//! The parts exist only in the code. The stored form is one JSON object with the fields of all of them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::assignment::Report;
use super::project::Restart;
use super::role::Handover;
use super::update::{RolloutCheck, RolloutStatus};
use super::upkeep::{Healing, JobRun, Move};
use crate::reasons::{Sentence, stored};
use crate::volumes::Luggage;

/// One copy of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Instance {
    /// The service.
    pub service: String,
    /// The copy's number, from 1.
    pub number: u32,
    /// The version of the service, a dot and a random part. The container has this text as a label, and the
    /// host replaces a container whose label differs.
    pub incarnation: String,
    /// The id of the order: a random number that changes whenever the host gets something to do. A report
    /// names the order that it answers.
    pub order: u64,
    /// What the host shall do.
    pub wanted: Wanted,
    /// If it has data: the node id of its host. A later host with the same name must not run it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_id: Option<String>,
    /// How the host does it.
    #[serde(flatten)]
    pub options: OrderOptions,
    /// What the container is made from.
    #[serde(flatten)]
    pub spec: Spec,
    /// How it takes the place of an older container.
    #[serde(flatten)]
    pub rollout: Rollout,
    /// Which commands the order includes.
    #[serde(flatten)]
    pub basis: Basis,
    /// What has happened to it.
    #[serde(flatten)]
    pub history: History,
    /// With `x-cron`: the run that it is. The host starts it at most once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<JobRun>,
    /// Whether it is a former primary or an empty copy, and another copy has newer data. Its host then gives it no
    /// clients, even if it passes the test of `x-primary`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_superseded: bool,
    /// Those of its named volumes that have had data. If one is gone, its host must not create it anew.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub needed_volumes: BTreeSet<String>,
    /// The same for its anonymous volumes, by their paths in the container.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub needed_anonymous: BTreeMap<String, String>,
    /// The newest [stamp](crate::volumes::STAMP_FILE) that each of these volumes is known to have, by its name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stamps: BTreeMap<String, u64>,
    /// Whether it is an only replica that another host could run. Unless it listens on a port, its host stops it
    /// when the lease ends, as it stops a singleton.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_fenced: bool,
    /// Whether it is an only replica without a restart policy that has never listened on a port. After a reboot, its host doesn't
    /// start it again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_be_job: bool,
    /// Its anonymous volumes, from the begin of a move until it has a container again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub luggage: Option<Luggage>,
}

impl Instance {
    /// Whether it was meant for an earlier host than the one with this node id.
    pub fn is_of_other_machine(&self, id: &str) -> bool {
        self.host_id.as_ref().is_some_and(|own| own != id)
    }

    /// The names of all its volumes that have had data.
    pub fn volumes_with_data(&self) -> impl Iterator<Item = &String> {
        self.needed_volumes.iter().chain(self.needed_anonymous.values())
    }

    /// How far its rollout check is; `None` if it has none, or is not meant to run.
    pub fn rollout_status<'a>(&self, report: &'a Report) -> Option<&'a RolloutStatus> {
        let check = self.rollout.check.filter(|_| self.wanted == Wanted::Run)?;
        let reported = report.rollout_status.as_ref().filter(|(id, _)| *id == check.id);
        Some(reported.map_or(&RolloutStatus::Pending, |(_, status)| status))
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
    /// Do nothing, because it has ended by itself.
    Keep,
    /// Do nothing. It keeps running until its successor on another host is ready.
    Retire,
    /// Stop and remove it.
    Remove,
    /// Stop and remove it, and delete its anonymous volumes.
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

/// How a host carries out an order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct OrderOptions {
    /// The name that the container had before its `container_name` changed. The host replaces the container
    /// with that name.
    pub former_name: Option<String>,
    /// The host starts the container again if its last start was at this time. A start changes that time, so a
    /// host that repeats the order doesn't repeat the start.
    #[serde(rename = "stale_start")]
    pub restart_if_started_at: Option<String>,
    /// The grace period for this order in seconds, in place of [`Spec::stop_seconds`].
    pub timeout: Option<u32>,
    /// For [`Wanted::Stop`] and [`Wanted::Keep`]: whether the host also removes the container, because its
    /// volume leaves the host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub vacates: bool,
    /// For an order that removes the container because its anonymous volumes are empty: the host only stops it if they
    /// have content by then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub spares_content: bool,
    /// For [`Wanted::Run`]: whether the steps of `pre_start` come before the start that this order asks for.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub runs_pre_start: bool,
    /// For the commands that stop or restart it: whether it keeps running if its `pre_stop` fails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_pre_stop: bool,
    /// For [`Wanted::Remove`]: whether the host keeps the stopped container for some days, because no user has asked for its end.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_container: bool,
}

/// The settings of a service that a host needs for a container. A host can't read the project's record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct Spec {
    /// The id of the template.
    pub template: String,
    /// The id of the registry's credentials.
    pub credentials: Option<String>,
    /// Whether the host must stop the container when it loses its lease.
    pub is_singleton: bool,
    /// What happens when the container exits. The agent does this for a singleton, and else the Engine.
    pub restart: Restart,
    /// How long the container may take to stop, in seconds.
    pub stop_seconds: u32,
    /// Whether the host counts its connections, because its service scales by them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub counts_connections: bool,
    /// The ports to which the routes of its service lead. The host reports whether it listens on them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub route_ports: BTreeSet<u16>,
    /// Whether it has data with `x-standby`. The host creates and starts it only while that data is open there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_standby: bool,
    /// Whether another service waits for its end. Without a restart policy, it starts only once for each order.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_job: bool,
}

/// The part of a container in an update, a move or a restart. It is empty at other times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    /// What the container has to show, because it is new or was restarted.
    #[serde(rename = "trial", skip_serializing_if = "Option::is_none")]
    pub check: Option<RolloutCheck>,
    /// The incarnation of the older container on this host that keeps running until this one works.
    #[serde(rename = "relieves", skip_serializing_if = "Option::is_none")]
    pub predecessor: Option<String>,
    /// Its replacement, if that is next in an update. The host creates it ahead of time if it can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upcoming: Option<Box<Instance>>,
    /// Asks it to give up the role of the primary. This is no order: the container keeps running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handover: Option<Handover>,
}

/// The state of the project from which the planner has made an order. When that state changes, the container
/// needs a new order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Basis {
    /// The revision of the project. Each command raises it.
    pub revision: u64,
    /// A hash of the versions of the services whose replacement or restart restarts this container.
    #[serde(rename = "follows")]
    pub restart_hash: u64,
    /// A hash of the ids of the containers whose namespaces or mounts it uses; 0 if there are none.
    #[serde(rename = "attached_to")]
    pub attachment_hash: u64,
}

/// What the planner remembers of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct History {
    /// Whether it was ever ordered to run.
    pub has_run: bool,
    /// The exit code with which it has ended by itself, for [`Wanted::Keep`].
    pub ended: Option<i64>,
    /// How it came to this host, if it was on another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved: Option<Move>,
    /// Whether it had to leave the home host. Rebalancing brings the only copy of a service back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_left_home: bool,
    /// Whether it may return although it has anonymous volumes, while these are empty. Earlier releases never set this, so what
    /// they have placed stays.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub returns_if_empty: bool,
    /// With `x-heal`: how it has been unhealthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healing: Option<Healing>,
    /// Whether it has run before the transfer of a volume, and has not been started since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub resumes: bool,
    /// Whether a port has shown that it is no job. This is only noted where that is in doubt.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_listened: bool,
    /// Why it is on this host, in words for the user.
    #[serde(flatten, with = "stored::reason")]
    pub reason: Sentence,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The fields that are always stored.
    fn plain() -> Value {
        json!({
            "service": "web", "number": 2, "order": 7, "wanted": "run", "template": "t", "credentials": "c",
            "incarnation": "v.1", "former_name": "old", "stale_start": "noon", "is_singleton": true,
            "restart": "always", "stop_seconds": 10, "timeout": 3, "has_run": true, "ended": -1, "revision": 4,
            "follows": u64::MAX, "attached_to": 6, "reason": "the emptiest host",
        })
    }

    #[test]
    fn the_stored_form_is_one_object_with_the_released_names() {
        let optional = json!({
            "trial": {"id": 1, "is_update": true, "needs_port": true, "must_run": true, "delay_ms": 2, "monitor_ms": 3},
            "relieves": "v.0", "upcoming": plain(), "counts_connections": true, "moved": {"arrived": 9},
            "healing": {"since": 1, "count": 2, "at": 3}, "run": {"at": 5, "has_begun": true},
            "vacates": true, "resumes": true,
        });
        let mut full = plain();
        full.as_object_mut().unwrap().extend(optional.as_object().unwrap().clone());
        for stored in [plain(), full] {
            let instance: Instance = serde_json::from_str(&stored.to_string()).unwrap();
            assert_eq!(serde_json::to_value(instance).unwrap(), stored);
        }
    }

    #[test]
    fn missing_fields_have_defaults_and_unknown_ones_are_ignored() {
        let instance: Instance = serde_json::from_str(r#"{"later": {"field": 1}}"#).unwrap();
        assert_eq!(instance, Instance::default());
    }
}
