//! Keeps a container from starting without the disk of a writable bind mount.
//!
//! If a host boots without that disk, the Engine creates the path on the root file system, and a database begins anew. The path
//! belongs to its owner, so it gets no stamp, and deleting it is a usual way to start over. Instead the host notes on which disk each
//! instance runs. The note holds all containers with that path, and ends with its instance, so `down` gives the data up.
//!
//! After a boot, the Engine starts a container outside of overlay networks by itself. So those that run are checked too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fleet_types::Instance;
use fleet_types::binds::mounted_paths;
use fleet_types::template::Template;
use tokio::task::JoinSet;

use super::link::Assignments;
use crate::runtime::{
    Container, Containers, Disk, Disks, FoundDisks, Runtime, RuntimeError, Volumes,
};

/// The writable paths of instances, by the names of these.
type Paths = BTreeMap<String, BTreeSet<String>>;

pub(super) struct DiskGate<R> {
    runtime: Arc<R>,
    noted: BTreeMap<String, Disks>,
    /// The paths of the running containers at the last look.
    looked: Paths,
    /// Those of them that this look has found without their disks.
    misplaced: BTreeSet<String>,
    /// A file server that stalls must not hold the reconciler up.
    looking: JoinSet<FoundDisks>,
}

impl<R: Runtime> DiskGate<R> {
    /// `noted` is what [`Self::noted`] of the last agent has returned.
    pub(super) fn new(runtime: Arc<R>, noted: BTreeMap<String, Disks>) -> Self {
        Self {
            runtime,
            noted,
            looked: Paths::new(),
            misplaced: BTreeSet::new(),
            looking: JoinSet::new(),
        }
    }

    pub(super) fn noted(&self) -> &BTreeMap<String, Disks> {
        &self.noted
    }

    /// Whether a later call of [`Self::follow`] has to take in a look.
    pub(super) fn is_looking(&self) -> bool {
        !self.looking.is_empty()
    }

    /// Whether some container runs without its disk.
    pub(super) fn has_misplaced(&self) -> bool {
        !self.misplaced.is_empty()
    }

    /// Whether the container of this instance runs without its disk. The caller has to stop it.
    pub(super) fn take_misplaced(&mut self, name: &str) -> bool {
        self.misplaced.remove(name)
    }

    /// Notes the disks of the running containers, and forgets the instances that have ended. Returns whether the notes have changed.
    pub(super) fn follow(&mut self, assignments: &Assignments, containers: &Containers) -> bool {
        let before = self.noted.clone();
        if let Some(Ok(found)) = self.looking.try_join_next() {
            self.take_in(&found);
        }
        self.noted.retain(|name, disks| !disks.is_empty() && keeps_note(assignments, name));

        let running = running_paths(assignments, containers, &self.runtime.volumes());
        if running != self.looked && self.looking.is_empty() {
            let paths = running.values().flatten().cloned().collect();
            let runtime = Arc::clone(&self.runtime);
            self.looking.spawn(async move { runtime.look_at(paths).await });
            self.looked = running;
            self.misplaced.clear();
        }
        self.noted != before
    }

    fn take_in(&mut self, found: &FoundDisks) {
        for (name, paths) in &self.looked {
            if lacking(&self.disks_of(paths), found).is_some() {
                self.misplaced.insert(name.clone());
                continue;
            }

            let disks = self.noted.entry(name.clone()).or_default();
            // A path that can't be read keeps its note.
            disks.retain(|path, _| paths.contains(path) && !found.contains_key(path));
            disks.extend(
                paths.iter().filter_map(|path| Some((path.clone(), found.get(path)?.clone()?))),
            );
        }
    }

    /// The disks that [`require`] has to find before a container is created or started.
    pub(super) fn needed(&self, template: &Template, container: Option<&Container>) -> Disks {
        // Only the container has the paths with their placeholders filled in.
        let mut paths = container.map_or_default(|container| container.bound_paths.clone());
        paths.extend(mounted_paths(template).map(|(path, _)| path.to_owned()));
        self.disks_of(&paths)
    }

    /// The notes of all instances count, because a new replica or the run of a job has none yet.
    fn disks_of(&self, paths: &BTreeSet<String>) -> Disks {
        let own = self.noted.values().flatten().filter(|(path, _)| paths.contains(*path));
        own.map(|(path, disk)| (path.clone(), disk.clone())).collect()
    }
}

/// The first path whose disk is missing.
fn lacking<'a>(disks: &'a Disks, found: &FoundDisks) -> Option<(&'a String, &'a Disk)> {
    disks.iter().find(|(path, disk)| found.get(*path).is_some_and(|found| !disk.is(found.as_ref())))
}

/// Fails if the host lacks one of these disks. The step is tried again, so it succeeds when the disk is back.
pub(super) async fn require(runtime: &impl Runtime, disks: &Disks) -> Result<(), RuntimeError> {
    if disks.is_empty() {
        return Ok(());
    }

    let found = runtime.look_at(disks.keys().cloned().collect()).await;
    let Some((path, disk)) = lacking(disks, &found) else { return Ok(()) };
    let is_mounted = found[path].as_ref().is_some_and(|new| new.mount_point == disk.mount_point);
    let fate = if is_mounted { "another disk" } else { "no disk" };
    Err(RuntimeError::Failed(format!(
        "{path} was on the disk at {}, and {fate} is mounted there now. Mount the former disk. Or, once the path has the data that \
         you want, run \"portolan compose down SERVICE\" for each service that mounts it, and then \"up\"",
        disk.mount_point
    )))
}

/// The pool of a standby takes the place of a disk, and has a gate of its own. An assignment that this release can't read may have any
/// instance.
fn keeps_note(assignments: &Assignments, name: &str) -> bool {
    assignments.values().any(|assignment| match assignment {
        Some(own) => own
            .instances
            .get(name)
            .is_some_and(|instance| !instance.wanted.is_leaving() && !instance.spec.uses_standby),
        None => true,
    })
}

fn running_paths(assignments: &Assignments, containers: &Containers, volumes: &Volumes) -> Paths {
    let mut running = Paths::new();
    for (project, containers) in containers {
        let Some(Some(assignment)) = assignments.get(&**project) else { continue };
        for container in containers.iter().filter(|container| container.report.phase.is_alive()) {
            let Some(instance) = assignment.instances.get(&container.instance) else { continue };
            let paths = paths_of(instance, container, volumes);
            if !paths.is_empty() {
                running.entry(container.instance.clone()).or_default().extend(paths);
            }
        }
    }
    running
}

/// The bind mounts of a container, and the paths to which the options of its volumes lead.
fn paths_of(instance: &Instance, container: &Container, volumes: &Volumes) -> BTreeSet<String> {
    let bound =
        instance.needed_volumes.iter().filter_map(|name| volumes.get(name)?.bound_to.as_ref());
    container.bound_paths.iter().chain(bound).cloned().collect()
}
