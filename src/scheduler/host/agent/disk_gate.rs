//! Keeps a container from starting without the disk of a writable bind mount.
//!
//! If a host boots without that disk, the Engine creates the path on the root file system, and a database begins anew. The path
//! belongs to its owner, so it gets no stamp, and deleting it is a usual way to start over. Instead the host notes on which disk each
//! instance runs. The note ends with the instance, so `down` gives the data up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fleet_types::Instance;
use tokio::task::JoinSet;

use super::link::Assignments;
use crate::runtime::{Container, Containers, Disks, FoundPath, Runtime, RuntimeError, Volumes};

/// The writable paths of instances, by the names of these.
type Paths = BTreeMap<String, BTreeSet<String>>;

pub(super) struct DiskGate<R> {
    runtime: Arc<R>,
    noted: BTreeMap<String, Disks>,
    /// The paths of the running containers at the last look.
    looked: Paths,
    /// A file server that stalls must not hold the reconciler up.
    looking: JoinSet<BTreeMap<String, FoundPath>>,
}

impl<R: Runtime> DiskGate<R> {
    /// `noted` is what [`Self::noted`] of the last agent has returned.
    pub(super) fn new(runtime: Arc<R>, noted: BTreeMap<String, Disks>) -> Self {
        Self { runtime, noted, looked: Paths::new(), looking: JoinSet::new() }
    }

    pub(super) fn noted(&self) -> &BTreeMap<String, Disks> {
        &self.noted
    }

    /// Whether a later call of [`Self::follow`] has to take in a look.
    pub(super) fn is_looking(&self) -> bool {
        !self.looking.is_empty()
    }

    /// Notes the disks of the running containers, and forgets the instances that have ended. Returns whether the notes have changed.
    pub(super) fn follow(&mut self, assignments: &Assignments, containers: &Containers) -> bool {
        let before = self.noted.clone();
        if let Some(Ok(found)) = self.looking.try_join_next() {
            self.take_in(&found);
        }
        self.noted.retain(|name, disks| !disks.is_empty() && is_staying(assignments, name));

        let running = running_paths(assignments, containers, &self.runtime.volumes());
        if running != self.looked && self.looking.is_empty() {
            let paths = running.values().flatten().cloned().collect();
            let runtime = Arc::clone(&self.runtime);
            self.looking.spawn(async move { runtime.look_at(paths).await });
            self.looked = running;
        }
        self.noted != before
    }

    fn take_in(&mut self, found: &BTreeMap<String, FoundPath>) {
        for (name, paths) in &self.looked {
            let disks = self.noted.entry(name.clone()).or_default();
            disks.retain(|path, _| paths.contains(path));
            for path in paths {
                let Some(found) = found.get(path) else { continue };
                // A running container keeps a disk that the host has unmounted.
                if disks.get(path).is_some_and(|disk| found.lacks(disk)) {
                    continue;
                }
                match &found.disk {
                    Some(disk) => disks.insert(path.clone(), disk.clone()),
                    None => disks.remove(path),
                };
            }
        }
    }

    /// The disks that [`require`] has to find before a container starts.
    pub(super) fn needed(&self, name: &str, instance: &Instance, container: &Container) -> Disks {
        let Some(mut disks) = self.noted.get(name).cloned() else { return Disks::new() };
        let paths = paths_of(instance, container, &self.runtime.volumes());
        disks.retain(|path, _| paths.contains(path));
        disks
    }
}

/// Fails if the host lacks one of these disks. The start is tried again, so it succeeds when the disk is back.
pub(super) async fn require(
    runtime: &impl Runtime,
    service: &str,
    disks: &Disks,
) -> Result<(), RuntimeError> {
    if disks.is_empty() {
        return Ok(());
    }

    let found = runtime.look_at(disks.keys().cloned().collect()).await;
    let mut all = disks.iter();
    let lacking = all.find(|(path, disk)| found.get(*path).is_some_and(|found| found.lacks(disk)));
    let Some((path, disk)) = lacking else { return Ok(()) };
    Err(RuntimeError::Failed(format!(
        "{path} was on a disk that is no longer mounted at {}. Mount that disk, or restore the data at that path. \
         To go on without the data, run \"portolan compose down {service}\" and then \"up\"",
        disk.mount_point
    )))
}

/// An assignment that this release can't read may have any instance.
fn is_staying(assignments: &Assignments, name: &str) -> bool {
    assignments.values().any(|assignment| match assignment {
        Some(own) => own.instances.get(name).is_some_and(|instance| !instance.wanted.is_leaving()),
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
