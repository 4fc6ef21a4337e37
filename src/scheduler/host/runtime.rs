//! What the scheduler needs of a host's container engine. Docker and the simulation implement it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fleet_types::images::KeptImages;
use fleet_types::template::{Credentials, Template};
use fleet_types::{Host, Report, Sample};
use serde::{Deserialize, Serialize};

use crate::Candidates;

/// Why the engine did not do something.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeError {
    /// The engine can't be reached.
    #[error("the Docker Engine doesn't answer: {0}")]
    Unreachable(String),
    /// The host lacks the image, and no registry gives it.
    #[error("{0}")]
    NoImage(String),
    /// The host still waits for files of the project.
    #[error("{0}")]
    NoFiles(String),
    /// The container has data with `x-standby`, which is not open on this host.
    #[error("the host waits until the project's data is open there")]
    DataClosed,
    /// The container runs, but its `post_start` has failed. To repeat the start would not run it again.
    #[error("{0}")]
    Hook(String),
    /// A step of `pre_start` has failed. It may be a migration, so only another order runs it again.
    #[error("{0}")]
    PreStart(String),
    /// The container has stopped, but its `pre_stop` has failed.
    #[error("{0}")]
    PreStop(String),
    /// The container runs on, because its `pre_stop` has failed.
    #[error("{0}")]
    NotStopped(String),
    /// Anything else. The text is for the user.
    #[error("{0}")]
    Failed(String),
}

/// What an engine knows of its host: all of [`Host`] but `id`, `address`, `problem`, `is_away` and `is_shut_down`.
pub type Inventory = Host;

/// A container that the scheduler has created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Container {
    /// Its project.
    pub project: String,
    /// The name of its instance. The container has this name too, except while it replaces another.
    pub instance: String,
    /// The incarnation of its instance.
    pub incarnation: String,
    /// Whether it still has the temporary name of a replacement.
    pub has_temporary_name: bool,
    /// Whether it is a singleton.
    pub is_singleton: bool,
    /// Whether a reboot or the end of the engine has stopped it, or has kept it from starting again.
    pub was_interrupted: bool,
    /// Whether the engine doesn't answer for it. All else is then what was last known, and may lack the effects of calls.
    pub is_unknown: bool,
    /// The host's paths that it mounts writable, unless its data has a standby.
    pub bound_paths: BTreeSet<String>,
    /// Its state. `order`, `rollout_status`, `error` and `lacks_image` are not set.
    pub report: Report,
}

/// The containers of each project that has any. An engine may return the same list for as long as it is right.
pub type Containers = BTreeMap<Arc<str>, Arc<[Container]>>;

/// Groups containers, and keeps their order.
pub(crate) fn by_project(containers: impl IntoIterator<Item = Container>) -> Containers {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for container in containers {
        all.entry(container.project.clone()).or_default().push(container);
    }
    all.into_iter().map(|(project, list)| (project.into(), list.into())).collect()
}

/// The instances that must not run before the agent has heard from the servers. An agent needs this list before it has any
/// assignment, so the list is kept on the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Guarded {
    /// The names of the [fenced](fleet_types::Instance::is_fenced) ones, by project.
    pub fenced: BTreeMap<String, BTreeSet<String>>,
    /// The names of those whose volumes have had data, or that have `disks`.
    pub with_data: BTreeSet<String>,
    /// The disks on which instances have last run, by the names of the instances.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<String, Disks>,
}

impl Guarded {
    pub(crate) fn is_fenced(&self, instance: &str) -> bool {
        self.fenced.values().any(|names| names.contains(instance))
    }
}

/// A file system of the host that keeps data, other than its root.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// Where it is mounted.
    pub mount_point: String,
    /// When it was created, in seconds since 1970. `None` if that is unknown.
    pub created: Option<u64>,
}

impl Disk {
    /// Whether `present` is this disk. Content proves nothing, because anything may have written to a bare mount point or a new disk.
    pub(crate) fn is(&self, present: Option<&Self>) -> bool {
        present.is_some_and(|present| {
            present.mount_point == self.mount_point
                && present.created.zip(self.created).is_none_or(|(new, old)| new == old)
        })
    }
}

/// The disk of each writable path of a container. A path without one has no entry.
pub type Disks = BTreeMap<String, Disk>;

/// The disk on which each path is, or would be created.
pub type FoundDisks = BTreeMap<String, Option<Disk>>;

/// All volumes of an engine by their names, also the anonymous ones.
pub type Volumes = BTreeMap<String, FoundVolume>;

/// A volume that an engine has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundVolume {
    /// Its [stamp](fleet_types::volumes::STAMP_FILE), which is 0 before the first one. `None` if it can have none, because
    /// its data is in no folder that the agent can read.
    pub stamp: Option<u64>,
    /// The host's path to which its options bind it.
    pub bound_to: Option<String>,
    /// The running containers of other programs that may write to it, by name. Each has its Compose project.
    pub foreign_writers: BTreeMap<String, Option<String>>,
}

/// A container that was replaced while its host was away. It is stopped, and is not among [`Runtime::containers`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedContainer {
    /// Its id.
    pub id: String,
    /// Its project.
    pub project: String,
    /// When it was put aside, in seconds since 1970.
    pub since: u64,
    /// Whether it runs.
    pub is_running: bool,
}

/// A container to create.
#[derive(Clone, Copy, Debug)]
pub struct Creation<'a> {
    /// Its project.
    pub project: &'a str,
    /// The name of its instance.
    pub instance: &'a str,
    /// The copy's number.
    pub number: u32,
    /// The incarnation of its instance.
    pub incarnation: &'a str,
    /// Whether it is a singleton. The engine must never start such a container by itself.
    pub is_singleton: bool,
    /// Its description.
    pub template: &'a Template,
    /// The id of the container that it will replace. The new one gets a temporary name, and inherits the
    /// anonymous volumes and the changed travelling files.
    pub predecessor: Option<&'a str>,
    /// The names of the last container's anonymous volumes, by their paths in it. If a user has removed that container, the new
    /// one inherits those that still exist.
    pub former_volumes: &'a BTreeMap<String, String>,
    /// Whether its predecessor runs on until it is ready, so that it is worth finding that out soon.
    pub is_awaited: bool,
    /// See [`fleet_types::Instance::needed_volumes`].
    pub needed_volumes: &'a BTreeSet<String>,
    /// See [`fleet_types::Instance::luggage`].
    pub luggage: Option<&'a fleet_types::volumes::Luggage>,
    /// See [`fleet_types::Spec::uses_standby`].
    pub uses_standby: bool,
}

impl Creation<'_> {
    /// Fails if an empty volume must not take the place of this one, which the host lacks. The gate has found it, but a prune
    /// may have come since.
    pub(crate) fn allow_new_volume(&self, name: &str) -> Result<(), RuntimeError> {
        if self.needed_volumes.contains(name) {
            return Err(RuntimeError::Failed(format!("its volume {name} is gone")));
        }
        Ok(())
    }
}

/// A container engine. It never touches a container that the scheduler did not create, except in
/// [`Runtime::take_over`] and [`Runtime::remove_former`]. Each method may be repeated after a crash, and its future may be dropped.
pub trait Runtime: Send + Sync + 'static {
    /// Describes the host.
    fn inventory(&self) -> impl Future<Output = Result<Inventory, RuntimeError>> + Send;

    /// The volumes that the last call of [`Self::inventory`] has found.
    fn volumes(&self) -> Arc<Volumes>;

    /// Gives volumes a new stamp. It is on the disk before [`Self::volumes`] has it.
    fn stamp(
        &self,
        volumes: BTreeSet<String>,
        stamp: u64,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// Looks at paths of the host. The result lacks those that can't be read.
    fn look_at(&self, paths: BTreeSet<String>) -> impl Future<Output = FoundDisks> + Send;

    /// What [`Self::remember_guarded`] has stored last, also for an earlier agent.
    fn remembered_guarded(&self) -> Guarded;

    /// Stores which instances are guarded, for the next agent.
    fn remember_guarded(
        &self,
        guarded: Guarded,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// Whether a restore has left anonymous volumes for the next container of a replica.
    fn has_restored_volumes(&self, _project: &str, _service: &str, _number: u32) -> bool {
        false
    }

    /// All containers of the scheduler. They include the effects of all calls that have returned. This
    /// is cheap if little has changed since the last call.
    fn containers(&self) -> impl Future<Output = Result<Containers, RuntimeError>> + Send;

    /// Returns when [`Self::containers`] or [`Self::inventory`] may have another result than at the last
    /// return of this method. Cancel safe. It has only one caller at a time.
    fn changed(&self) -> impl Future<Output = ()> + Send;

    /// Measures what the host and its containers have used since the last call, and counts the connections
    /// of the instances in `counted`. `None` at the first call, and while the engine is away. It has only
    /// one caller at a time.
    fn sample(
        &self,
        counted: &BTreeSet<String>,
    ) -> impl Future<Output = Result<Option<Sample>, RuntimeError>> + Send;

    /// Whether the host has the template's image.
    fn has_image(
        &self,
        template: &Template,
    ) -> impl Future<Output = Result<bool, RuntimeError>> + Send;

    /// Pulls the template's image.
    fn pull(
        &self,
        template: &Template,
        credentials: Option<&Credentials>,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// The last lines of a container's log; none if that can't be read.
    fn last_lines(&self, _id: &str, _count: usize) -> impl Future<Output = Vec<String>> + Send {
        std::future::ready(Vec::new())
    }

    /// The TCP ports on which a running container accepts connections from others; `None` if they can't be seen.
    fn listeners(&self, _id: &str) -> impl Future<Output = Option<BTreeSet<u16>>> + Send {
        std::future::ready(None)
    }

    /// Checks the roles of the containers with `x-primary`, for their reports. It has only one caller.
    fn check_roles(&self) -> impl Future<Output = std::convert::Infallible> + Send {
        std::future::pending()
    }

    /// Gives the running containers their leases. Returns the projects in which one with data in a standby has none, or `None` if that is
    /// unknown. This works while the engine is away.
    fn lease_traffic(
        &self,
        leases: &crate::Leases,
    ) -> impl Future<Output = Option<BTreeSet<String>>> + Send;

    /// Says which containers may become primaries. Before the first call, and after one with `None`, no other copy does.
    fn set_candidates(&self, _candidates: Option<Candidates>) {}

    /// Runs a program in a container, and returns its exit code.
    fn execute(
        &self,
        _id: &str,
        _command: &[String],
    ) -> impl Future<Output = Result<i64, RuntimeError>> + Send {
        std::future::ready(Err(RuntimeError::Failed("this engine runs no commands".to_owned())))
    }

    /// The time between two calls of [`Self::sweep_images`]; `None` if this engine removes no images.
    fn sweep_interval(&self) -> Option<Duration> {
        None
    }

    /// Removes the images that Portolan has brought, and that were neither kept nor in use in all calls for a
    /// while. `None` means that the kept ones are unknown.
    fn sweep_images(
        &self,
        _kept: Option<&KeptImages>,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Creates a container with its volumes, files and secrets, and returns its id.
    fn create(
        &self,
        creation: Creation<'_>,
    ) -> impl Future<Output = Result<String, RuntimeError>> + Send;

    /// Gives a replacement the name of its instance.
    fn rename(&self, id: &str, name: &str)
    -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// Runs the steps of `pre_start` for a container that doesn't run.
    fn pre_start(
        &self,
        _id: &str,
        _template: &Template,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Removes what [`Self::pre_start`] has left, and ends a step that still runs.
    fn end_pre_start(&self, _id: &str) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Lets each `up` that shows a container attach to it before [`Self::start`], so that it gets the first lines. A
    /// command that has fallen silent makes this take seconds.
    fn announce_start(&self, _id: &str) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Starts a container that doesn't run. Secrets that a reboot has erased are written again first.
    fn start(
        &self,
        id: &str,
        template: &Template,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// Runs a container's `pre_stop` to its end, and stops it within its grace period, or within `timeout` seconds. One
    /// that doesn't run or is gone is no error.
    fn stop(
        &self,
        id: &str,
        timeout: Option<u32>,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// The same, but a `pre_stop` that fails leaves the container running.
    fn stop_unless_hook_fails(
        &self,
        id: &str,
        timeout: Option<u32>,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        self.stop(id, timeout)
    }

    /// As [`Self::stop`], but `pre_stop` gets only one grace period, so that the container ends within
    /// [`fleet_types::Spec::stop_seconds`]. With `has_begun`, another call is stopping it, and runs that hook. Afterwards the
    /// container [was interrupted](Container::was_interrupted).
    fn stop_in_time(
        &self,
        id: &str,
        _has_begun: bool,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        self.stop(id, None)
    }

    /// Removes a stopped container, its secrets, and the travelling files that nothing has changed or
    /// still uses. Its anonymous volumes are deleted only `with_volumes`. One that is gone is no error.
    fn remove(
        &self,
        id: &str,
        with_volumes: bool,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// The containers that [`Self::remove_stray`] has put aside. [`Self::remove`] takes their ids.
    fn replaced_containers(&self) -> Vec<ReplacedContainer> {
        Vec::new()
    }

    /// Takes a stopped container that no assignment has out of [`Self::containers`]. One without data in volumes is only put
    /// aside. Of any other, the content of its anonymous volumes becomes a volume that was
    /// [left behind](fleet_types::volumes::left_behind_name).
    fn remove_stray(&self, id: &str) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        self.remove(id, false)
    }

    /// Removes a stopped container, and keeps its named volumes and those of its luggage safe from prunes.
    fn remove_for_move(
        &self,
        id: &str,
        _luggage: &fleet_types::volumes::Luggage,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        self.remove(id, false)
    }

    /// Stops and removes one of [`Host::former_containers`], and keeps all its volumes.
    fn remove_former(&self, _id: &str) -> impl Future<Output = Result<(), RuntimeError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Keeps the content that [`Self::remove_stray`] could not keep at once, also before a restart of the agent.
    fn keep_left_behind(&self) -> impl Future<Output = std::convert::Infallible> + Send {
        std::future::pending()
    }

    /// Whether an anonymous volume is not known to be empty. This works while the engine is away.
    fn may_have_content(&self, _volume: &str) -> bool {
        true
    }

    /// Deletes named volumes. One that is gone, or that another container uses, is no error.
    fn delete_volumes(
        &self,
        names: &BTreeSet<String>,
    ) -> impl Future<Output = Result<(), RuntimeError>> + Send;

    /// Stops the containers that Docker Compose has made for a project, and removes its local networks.
    /// Returns these containers, with their names as `instance` and an empty `incarnation`. They may be
    /// predecessors then, and be removed.
    fn take_over(
        &self,
        project: &str,
    ) -> impl Future<Output = Result<Vec<Container>, RuntimeError>> + Send;
}
