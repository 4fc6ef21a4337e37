//! A project as its administrator wants it.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::{Ipv4Net, Ipv6Net};
use netspec::NetworkOptions;
use serde::{Deserialize, Serialize};

use super::host::{Host, Platform};
use super::placement::Placement;
use super::reach::Reach;
use super::release::ReleasePart;
use super::role::PrimaryRule;
use super::update::{Policy, Setback, Version};
use super::upkeep::{Cron, Upkeep};
use crate::ingress::Route;
use crate::outcome::Expectation;
use crate::peers::Traits;

/// The name of a host for each replica, by its service and its number.
pub type DataHosts = BTreeMap<String, BTreeMap<u32, String>>;

/// A Compose project. It has none of the secrets of its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Project {
    /// Grows with each command that changes the project.
    pub revision: u64,
    /// The server on which `up` first ran. Services that need a host's files or addresses stay there.
    pub home: String,
    /// The node id of the home host. A later host with the same name doesn't have the files. The leader fills
    /// this in where it is missing, and leaves it empty if the host is gone by then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home_id: Option<String>,
    /// The revision at which `compose home` has last given the project another home host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home_since: Option<u64>,
    /// The hosts from which its standby has taken over. They go on forwarding its published ports.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub former_homes: BTreeSet<String>,
    /// The Compose files of the last `up`.
    pub config_files: Vec<String>,
    /// The services, by name.
    pub services: BTreeMap<String, Service>,
    /// The Portolan networks of the services, by their full names.
    pub networks: BTreeMap<String, Network>,
    /// The external networks that only some Engines have.
    pub local_networks: BTreeSet<String>,
    /// The named volumes of the services, by their full names.
    pub volumes: BTreeMap<String, Volume>,
    /// The host on which Docker Compose ran the project before. Its containers there are replaced.
    pub taken_over: Option<String>,
    /// The hosts on which replicas have [written to a path](Service::writes_to_own_host), as of the last command.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data_hosts: DataHosts,
    /// Whether `down` removes the project.
    pub is_ending: bool,
    /// Whether `down` also deletes the volumes.
    pub deletes_volumes: bool,
    /// Whether its keys in `x-store` stay even then, because they may describe an external volume.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_keys: bool,
    /// The grace period that the last command has given all containers (`--timeout`), in seconds.
    pub timeout: Option<u32>,
    /// The removed services whose anonymous volumes are deleted.
    pub purged: BTreeSet<String>,
    /// A random text that goes into the ids of templates, so that no host can guess one.
    pub salt: String,
    /// The last versions, the oldest first.
    pub history: Vec<Version>,
    /// The blobs that those versions need. The leader keeps them without reading the versions.
    pub kept_blobs: BTreeSet<String>,
    /// What the last deployment waits for, until it has an outcome. See [`Self::open_expectation`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expectation: Option<Expectation>,
    /// What the failed deployments of the newest version have waited for, until that is met. See
    /// [`Self::unmet_expectation`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unmet: Option<Expectation>,
}

impl Project {
    /// Whether a new image of a service may change a database, by itself or through its migration.
    pub fn may_migrate(&self, name: &str) -> bool {
        let Some(service) = self.services.get(name) else { return false };
        let jobs = self.jobs();
        // Many files name no dependency on the database.
        let has_database =
            self.services.iter().any(|(other, own)| other != name && own.may_own_data());
        has_database
            || service.names_database
            || service.has_pre_start
            || service.depends_on.keys().any(|other| jobs.contains(other.as_str()))
    }

    /// The host on which a replica has written to a path, if its service still does that.
    pub fn data_host(&self, service: &str, number: u32) -> Option<&str> {
        let host = self.data_hosts.get(service)?.get(&number)?;
        self.services.get(service)?.writes_to_own_host().then_some(host)
    }

    /// Whether the machine that is the home host has left the fleet. `host` is the one that has its name now.
    pub fn has_lost_home(&self, host: Option<&Host>) -> bool {
        self.home_id.as_ref().is_some_and(|id| host.is_none_or(|host| host.id != *id))
    }

    /// Whether another service waits for the end of this one.
    pub fn is_job(&self, service: &str) -> bool {
        self.services.values().any(|other| other.awaits_end_of(service))
    }

    /// All services for which [`Self::is_job`] holds.
    pub fn jobs(&self) -> BTreeSet<&str> {
        let dependencies = self.services.values().flat_map(|service| &service.depends_on);
        let awaited = dependencies.filter(|(_, on)| on.condition == Condition::Completed);
        awaited.map(|(name, _)| name.as_str()).collect()
    }

    /// The services, each after those that it depends on. Those in a cycle or behind one are missing.
    pub fn in_order(&self) -> Vec<&str> {
        let (mut open, mut dependents) = (BTreeMap::new(), BTreeMap::<&str, Vec<&str>>::new());
        for (name, service) in &self.services {
            let known = service.depends_on.keys().filter(|on| self.services.contains_key(*on));
            known.clone().for_each(|on| dependents.entry(on).or_default().push(name));
            open.insert(name.as_str(), known.count());
        }
        let free = open.iter().filter(|(_, count)| **count == 0);
        let (mut order, mut at) = (free.map(|(name, _)| *name).collect::<Vec<_>>(), 0);
        while let Some(done) = order.get(at) {
            for dependent in dependents.remove(done).unwrap_or_default() {
                let count = open.entry(dependent).and_modify(|count| *count -= 1).or_default();
                order.extend((*count == 0).then_some(dependent));
            }
            at += 1;
        }
        order
    }
}

/// What the planner knows of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct Service {
    /// The number of copies. It has no effect on a global service.
    pub replicas: u32,
    /// Whether each host that fits runs one copy (`mode: global`).
    pub is_global: bool,
    /// The name of the only container, if the file or `run` chooses it.
    pub container_name: Option<String>,
    /// The image.
    pub image: Image,
    /// Where the copies may run.
    #[serde(deserialize_with = "Placement::decode")]
    pub placement: Placement,
    /// How clients reach it.
    pub reach: Reach,
    /// The services that start first.
    pub depends_on: BTreeMap<String, Dependency>,
    /// What happens when a container exits.
    pub restart: Restart,
    /// Whether two copies must never run at the same time (`x-singleton`).
    pub is_singleton: bool,
    /// Whether the server has set `is_singleton`, because the only replica writes to a remote volume.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_singleton_implied: bool,
    /// Whether a replica may write to a remote volume beside its replacement (`x-singleton: false`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allows_several_writers: bool,
    /// The host names and paths under which the entry hosts serve it (`x-ingress`).
    pub routes: Vec<Route>,
    /// How long a container may take to stop, in seconds.
    pub stop_seconds: u32,
    /// For the container of `run`: the service that it was made from.
    pub one_off_of: Option<String>,
    /// Whether it leaves the project when its container has exited (`run --detach --rm`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_disposable: bool,
    /// Whether its template has steps of `pre_start`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_pre_start: bool,
    /// Whether its variables, its command or its secrets may lead to a database, which may be outside of the project.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub names_database: bool,
    /// Whether its template has a `pre_stop`, so that `down` knows that without the files.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_pre_stop: bool,
    /// Why a copy must not run beside its replacement, in a few words for the user.
    pub exclusive: Option<String>,
    /// Whether a copy may use its storage together with its replacement (`order: start-first`).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_storage: bool,
    /// How its copies are replaced, moved and restarted.
    pub update: Policy,
    /// How they go back to an earlier version.
    pub rollback: Policy,
    /// What the fleet does for it without a command.
    pub upkeep: Upkeep,
    /// When it runs, if it is a job on a schedule. It has no `replicas` then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<Cron>,
    /// `x-primary`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<PrimaryRule>,
    /// `x-store`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_store: bool,
    /// The variables that have had a value. `None` if an earlier release has deployed the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variables: Option<NotedVariables>,
    /// For each large path that travels, by its target: a hash of what all clones of a commit have in common.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tree_contents: BTreeMap<String, String>,
    /// For each such path with certificates or lists of passwords, by its name: a hash of these.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tree_credentials: BTreeMap<String, String>,
    /// What tells its [peers](crate::peers). `None` if it has no data, or if an earlier release has deployed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_traits: Option<Traits>,
    /// `x-peers: false`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_no_peers: bool,

    /// The id of the template. The server sets this field and all that follow.
    pub template: String,
    /// The id of the registry's credentials.
    pub credentials: Option<String>,
    /// The id of the blob with the [secrets that it was deployed with](crate::deployed_secrets), if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets: Option<String>,
    /// Only in [`Self::previous`]: the secrets that get an older value if the update goes back to it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub older_secrets: BTreeSet<String>,
    /// The read-only paths that a rollback has brought back, and that don't follow their originals.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub held_files: BTreeSet<String>,
    /// What the last command has asked for.
    pub goal: Goal,
    /// The dependencies that the last command doesn't wait for, as with `--no-deps`.
    pub skipped: BTreeSet<String>,
    /// The revision of the last command that starts stopped containers.
    pub started: u64,
    /// The revision of the last command that restarts all containers.
    pub restarted: u64,
    /// The revision of the last command that replaces all containers, even unchanged ones.
    pub recreated: u64,
    /// The host on which the data of its lost copy was restored, so that the new copy has to run there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_on: Option<String>,
    /// The number of the copy into which a backup was restored. The others are empty, and start only when it works.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored_copy: Option<u32>,
    /// The release that has changed it, while that is under way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleasePart>,
    /// While an update or its release is under way: the service as it has last worked.
    pub previous: Option<Box<Service>>,
    /// Whether a copy of that update has worked. This is only noted if the update changes routes.
    pub has_worked: bool,
    /// Whether its copies are going back to an earlier version.
    pub is_restoring: bool,
    /// Whether a rollback has brought this version back, and no `up` has deployed it since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
    /// Why the last update has failed.
    pub setback: Option<Setback>,
}

impl Service {
    /// The name of the container with this number.
    pub fn container(&self, project: &str, service: &str, number: u32) -> String {
        self.container_name.clone().unwrap_or_else(|| format!("{project}-{service}-{number}"))
    }

    /// The ids of the blobs that it needs, also for a rollback.
    pub fn blobs(&self) -> impl Iterator<Item = &str> {
        let both = [self].into_iter().chain(self.previous.as_deref());
        let of_routes = both.clone().flat_map(|service| &service.routes).flat_map(Route::blobs);
        let own = both.flat_map(|service| {
            let Self { template, credentials, secrets, .. } = service;
            [Some(template.as_str()), credentials.as_deref(), secrets.as_deref()]
        });
        own.chain(of_routes).flatten()
    }

    /// Whether it starts only after another service has ended.
    pub fn awaits_end_of(&self, other: &str) -> bool {
        self.depends_on
            .get(other)
            .is_some_and(|dependency| dependency.condition == Condition::Completed)
    }

    /// How long an ordered stop may take, in seconds: for open requests, for `pre_stop`, and for the end of the process.
    pub fn longest_stop(&self) -> u64 {
        let hook = if self.has_pre_stop { crate::limits::HOOK_MAX.as_secs() } else { 0 };
        2 * u64::from(self.stop_seconds) + hook
    }

    /// Whether its file has `x-singleton: true`.
    pub fn is_declared_singleton(&self) -> bool {
        self.is_singleton && !self.is_singleton_implied
    }

    /// Takes a number of copies from `scale`, unless it can have only one.
    pub fn follow_scale(&mut self, replicas: u32) {
        if self.container_name.is_none() && !self.is_declared_singleton() && self.cron.is_none() {
            self.replicas = self.upkeep.autoscale.map_or(replicas, |rule| rule.bound(replicas));
        }
    }

    /// Sets the number of copies, also for a rollback.
    pub fn scale(&mut self, replicas: u32) {
        self.replicas = replicas;
        if let Some(previous) = &mut self.previous {
            previous.follow_scale(replicas);
        }
    }

    /// With `x-autoscale`, takes the number of copies of the service that it replaces.
    pub fn keep_count(&mut self, old: &Self) {
        if let Some(autoscale) = self.upkeep.autoscale {
            self.replicas = autoscale.bound(old.replicas);
        }
    }

    /// Whether an update or a rollback is under way.
    pub fn is_changing(&self) -> bool {
        self.previous.is_some() && !self.awaits_release() || self.is_restoring
    }

    /// The rules for the copies that change now.
    pub fn policy(&self) -> &Policy {
        if self.is_restoring { &self.rollback } else { &self.update }
    }

    /// Why a copy must not run beside its replacement, even on another host.
    pub fn why_exclusive(&self) -> Option<&str> {
        let placement = &self.placement;
        let has_storage = self.has_volumes() || placement.stays.is_some();
        let own = [
            (self.is_singleton_implied, "it is the only writer of a volume that all hosts reach"),
            (self.is_singleton, "it is a singleton"),
            (self.container_name.is_some(), "it has a container_name"),
            (has_storage && !self.shares_storage, "it has storage"),
        ];
        own.into_iter().find_map(|(holds, why)| holds.then_some(why)).or(self.exclusive.as_deref())
    }
}

/// The names of the variables that have had a value when a service was deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NotedVariables {
    /// Those that its lines of the Compose file use.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub used: BTreeSet<String>,
    /// Those that its `env_file` has given it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub from_files: BTreeSet<String>,
    /// Those of both kinds that have come from stored secrets.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub from_secrets: BTreeSet<String>,
    /// The lines of its `env_file` that have kept their value beside a stored secret with their name.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub own_lines: BTreeSet<String>,
    /// Those whose value was the file's default anyway.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub like_default: BTreeSet<String>,
}

/// What a command asks of the containers of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// They run.
    #[default]
    Running,
    /// They are stopped.
    Stopped,
    /// They exist, and the command line starts them, as for `run`.
    Created,
}

/// What happens when a container exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    /// It stays down.
    #[default]
    Never,
    /// It starts again unless its exit code is 0.
    OnFailure,
    /// It starts again.
    Always,
}

/// An entry of `depends_on`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependency {
    /// What the dependent waits for.
    pub condition: Condition,
    /// Whether the dependent starts even if the condition can't be met (`required: false`).
    pub is_optional: bool,
    /// Whether the dependent restarts when the dependency is replaced or restarted.
    pub restarts: bool,
    /// Whether the dependent is replaced with the dependency, because it uses that one's namespaces or
    /// mounts.
    pub is_attached: bool,
}

/// What a dependent waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// All copies were started.
    #[default]
    Started,
    /// All copies are healthy.
    Healthy,
    /// All copies have exited with 0.
    Completed,
}

/// An image whose bytes are fixed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Image {
    /// The name in the Compose file.
    pub name: String,
    /// The id that it has on `source`.
    pub id: String,
    /// `REPOSITORY@sha256:…`, if a registry has the image.
    pub digest: Option<String>,
    /// The platforms that can run it. Empty if they are unknown.
    pub platforms: BTreeSet<Platform>,
    /// The paths that the image declares as volumes.
    pub volumes: BTreeSet<String>,
    /// The TCP ports that the image exposes.
    pub ports: BTreeSet<u16>,
    /// The host on which `up` found, pulled or built it.
    pub source: String,
    /// When it was pulled, in seconds since 1970; 0 if it was not.
    pub pulled_at: u64,
    /// When the name was first resolved to these bytes, in seconds since 1970.
    pub resolved_at: u64,
    /// The id at which the name pointed during the last `up`, on each Engine that it has asked. With it,
    /// the next `up` tells a tag that a user has moved from one that is merely stale.
    pub tags_seen: BTreeMap<String, String>,
}

impl Image {
    /// The image without what may differ although the bytes are the same. A template has this form.
    #[must_use]
    pub fn pinned(&self) -> Self {
        let Self { name, id, digest, .. } = self.clone();
        Self { name, id, digest, ..Self::default() }
    }
}

/// A network of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Network {
    /// Whether it must exist already, and is never removed.
    pub is_external: bool,
    /// Without a subnet, the network gets a free one.
    pub subnet: Option<Ipv4Net>,
    /// The subnet that it had under Docker Compose. It gets this one if all hosts have it free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_subnet: Option<Ipv4Net>,
    /// Whether it has IPv6 addresses.
    pub has_ipv6: bool,
    /// Their prefix. Without one, the network gets a free one.
    pub ipv6: Option<Ipv6Net>,
    /// Its other options, with the labels of Compose.
    pub options: NetworkOptions,
}

/// A named volume of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    /// Whether it must exist already, and is never deleted.
    pub is_external: bool,
    /// Whether its data is on a file server, so that every host can mount it. `x-shared` declares that.
    pub is_remote: bool,
    /// Whether a plugin provides it. The server sets this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_plugin: bool,
}
