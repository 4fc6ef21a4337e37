//! The calls to a simulated host: those of the scheduler, and those of a test.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use fleet_types::standby::Support;
use fleet_types::template::{Credentials, Template};
use fleet_types::{ContainerUse, HostUse, Phase, Platform, Resources, Sample};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::machine::{DiskImage, Machine, Run};
use super::program::Program;
use crate::Candidates;
use crate::runtime::{
    Container, Containers, Creation, Disk, FoundDisks, FoundVolume, Guarded, Inventory, Runtime,
    RuntimeError, Volumes,
};

type Result<T> = std::result::Result<T, RuntimeError>;

/// The engine of one simulated host. It outlives the host's agent. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    machine: Arc<Mutex<Machine>>,
    changes: Arc<Notify>,
    latency: Duration,
    /// How long each `post_start` and `pre_stop` takes.
    hook_time: Duration,
    /// The project whose starts wait for an `up` that doesn't answer, and for how long.
    silent_reader: Option<(Arc<str>, Duration)>,
    created: Instant,
}

impl Engine {
    /// An engine without images, containers or volumes. Each call that changes something takes `latency`.
    pub fn new(host: &str, latency: Duration) -> Self {
        let machine = Arc::new(Mutex::new(Machine::new(host)));
        Self {
            machine,
            changes: Arc::default(),
            latency,
            hook_time: Duration::ZERO,
            silent_reader: None,
            created: time::now(),
        }
    }

    /// The same engine, on which each container has hooks that take this long.
    #[must_use]
    pub fn with_hooks(self, hook_time: Duration) -> Self {
        Self { hook_time, ..self }
    }

    /// The same engine, on which the announcement of each start in `project` takes this long.
    #[must_use]
    pub fn with_silent_reader(self, project: &str, wait: Duration) -> Self {
        Self { silent_reader: Some((project.into(), wait)), ..self }
    }

    async fn run_hook(&self) {
        if !self.hook_time.is_zero() {
            sleep(self.hook_time).await;
        }
    }

    /// All runs so far, in the order of their starts.
    pub fn runs(&self) -> Vec<Run> {
        self.settled().runs.clone()
    }

    /// The containers that exist, each with its program.
    pub fn contents(&self) -> Vec<(Container, Program)> {
        self.settled()
            .containers()
            .map(|(container, program)| (container.clone(), program.clone()))
            .collect()
    }

    /// The named volumes.
    pub fn volumes(&self) -> BTreeSet<String> {
        self.settled().volumes.named().map(|(name, _)| name.clone()).collect()
    }

    /// Ends all containers at once. The engine doesn't answer until [`Self::boot`].
    pub fn cut_power(&self) {
        self.change(Machine::cut_power);
    }

    /// Ends all containers and the engine, as the first step of an orderly shutdown. The disk still works.
    pub fn shut_down(&self) {
        self.change(Machine::shut_down);
    }

    /// Ends a power cut. Containers start again as their restart policies say.
    pub fn boot(&self) {
        self.change(Machine::boot);
    }

    /// Says on which disk a path of the host is.
    pub fn set_path(&self, path: &str, found: Option<Disk>) {
        self.machine.lock().paths.insert(path.to_owned(), found);
    }

    /// An image of the engine's disk.
    pub fn disk_image(&self) -> DiskImage {
        self.settled().image()
    }

    /// Cuts the power, and gives the engine another disk. Returns the one that it had.
    pub fn swap_disk(&self, image: DiskImage) -> DiskImage {
        self.cut_power();
        self.change(|machine, _| machine.swap_disk(image))
    }

    /// Lets a container of another program write to a volume, which is created if it is missing. `project` is its Compose project.
    pub fn add_foreign_writer(&self, volume: &str, container: &str, project: Option<&str>) {
        self.change(|machine, _| {
            let writers = &mut machine.volumes.create(volume, None).foreign_writers;
            writers.insert(container.to_owned(), project.map(str::to_owned));
        });
    }

    /// Does what `docker system prune` does. With `volumes`, it also deletes all that are unused.
    pub fn prune(&self, volumes: bool) {
        self.change(|machine, _| machine.prune(volumes));
    }

    /// Makes the containers of the program with this name exit with 1.
    pub fn crash(&self, program: &str) {
        self.change(|machine, now| machine.crash(program, now));
    }

    /// Sets what each running container of the program with this name uses. At first, that is nothing.
    pub fn set_use(&self, program: &str, used: ContainerUse) {
        self.machine.lock().uses.insert(program.to_owned(), used);
    }

    /// Sets the host's disks, and what it uses besides its containers.
    pub fn set_host_use(&self, used: HostUse) {
        self.machine.lock().own_use = used;
    }

    pub(super) fn settled(&self) -> MutexGuard<'_, Machine> {
        let mut machine = self.machine.lock();
        if machine.settle(time::now()) {
            self.changes.notify_one();
        }
        machine
    }

    /// Lets [`Runtime::changed`] return.
    pub(super) fn notify(&self) {
        self.changes.notify_one();
    }

    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Machine, Instant) -> T) -> T {
        let result = change(&mut self.settled(), time::now());
        self.changes.notify_one();
        result
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> Result<T> {
        let machine = self.settled();
        if machine.is_off {
            return Err(RuntimeError::Unreachable("the host has no power".to_owned()));
        }
        Ok(read(&machine))
    }

    /// The change happens in the middle of the call, so a caller that is dropped may or may not cause it.
    pub(super) async fn call<T>(
        &self,
        change: impl FnOnce(&mut Machine, Instant) -> Result<T>,
    ) -> Result<T> {
        sleep(self.latency / 2).await;
        self.read(|_| ())?;
        let result = self.change(change);
        sleep(self.latency / 2).await;
        result
    }
}

impl Runtime for Engine {
    async fn inventory(&self) -> Result<Inventory> {
        self.read(|machine| {
            let volumes = machine.volumes.named();
            Inventory {
                platform: Platform { os: "linux".to_owned(), architecture: "amd64".to_owned() },
                capacity: Resources { millicpus: 8_000, memory: 32 << 30 },
                volumes: volumes
                    .map(|(name, volume)| (name.clone(), volume.project.clone()))
                    .collect(),
                standby: machine.pool.is_supported.then(Support::default),
                takes_anonymous_volumes: true,
                ..Inventory::default()
            }
        })
    }

    fn lease_traffic(
        &self,
        leases: &crate::Leases,
    ) -> impl Future<Output = Option<BTreeSet<String>>> + Send {
        std::future::ready(Some(self.machine.lock().lease_traffic(leases)))
    }

    fn volumes(&self) -> Arc<Volumes> {
        let machine = self.machine.lock();
        let all = machine.volumes.by_name.iter().map(|(name, volume)| {
            (
                name.clone(),
                FoundVolume {
                    stamp: Some(volume.stamp),
                    bound_to: None,
                    foreign_writers: volume.foreign_writers.clone(),
                },
            )
        });
        Arc::new(all.collect())
    }

    async fn look_at(&self, paths: BTreeSet<String>) -> FoundDisks {
        let mut found = self.machine.lock().paths.clone();
        found.retain(|path, _| paths.contains(path));
        found
    }

    fn remembered_guarded(&self) -> Guarded {
        self.machine.lock().guarded.clone()
    }

    async fn remember_guarded(&self, guarded: Guarded) -> Result<()> {
        self.read(|_| ())?;
        self.machine.lock().guarded = guarded;
        Ok(())
    }

    async fn stamp(&self, volumes: BTreeSet<String>, stamp: u64) -> Result<()> {
        self.call(|machine, _| {
            for name in &volumes {
                machine
                    .volumes
                    .by_name
                    .entry(name.clone())
                    .and_modify(|volume| volume.stamp = stamp);
            }
            Ok(())
        })
        .await
    }

    async fn containers(&self) -> Result<Containers> {
        self.read(|machine| machine.listing.clone())
    }

    async fn changed(&self) {
        let next_event = self.settled().next_event;
        match next_event {
            Some(at) => drop(timeout_at(at, self.changes.notified()).await),
            None => self.changes.notified().await,
        }
    }

    async fn sample(&self, counted: &BTreeSet<String>) -> Result<Option<Sample>> {
        let at = u64::try_from(self.created.elapsed().as_millis()).unwrap_or(u64::MAX);
        let sample = self.read(|machine| {
            let mut sample = Sample { at, host: machine.own_use.clone(), ..Sample::default() };
            for (it, program) in
                machine.containers().filter(|entry| entry.0.report.phase == Phase::Running)
            {
                let mut used = machine.uses.get(&program.name).cloned().unwrap_or_default();
                used.connections =
                    counted.contains(&it.instance).then_some(used.connections.unwrap_or(0));
                sample.host.millicpus += used.millicpus;
                sample.host.memory += used.memory;
                sample.add(&it.project, &it.instance, used);
            }
            sample
        });
        Ok(sample.ok())
    }

    async fn has_image(&self, template: &Template) -> Result<bool> {
        self.read(|machine| machine.images.contains(&template.image.id))
    }

    async fn pull(&self, template: &Template, _: Option<&Credentials>) -> Result<()> {
        self.call(|machine, _| Ok(machine.images.insert(template.image.id.clone()))).await.map(drop)
    }

    fn set_candidates(&self, candidates: Option<Candidates>) {
        self.machine.lock().candidates = candidates;
    }

    /// The only command is that of a handover.
    async fn execute(&self, id: &str, _: &[String]) -> Result<i64> {
        self.call(|machine, _| Ok(machine.handovers.insert(id.to_owned()))).await.map(|_| 0)
    }

    async fn create(&self, creation: Creation<'_>) -> Result<String> {
        self.call(|machine, _| machine.create(creation)).await
    }

    async fn rename(&self, id: &str, name: &str) -> Result<()> {
        self.call(|machine, _| machine.rename(id, name)).await
    }

    async fn announce_start(&self, id: &str) {
        let Some((project, wait)) = &self.silent_reader else { return };
        let containers = self.machine.lock().listing.get(project).cloned().unwrap_or_default();
        if containers.iter().any(|container| container.report.id == id) {
            sleep(*wait).await;
        }
    }

    async fn start(&self, id: &str, _: &Template) -> Result<()> {
        self.call(|machine, now| machine.start(id, now)).await?;
        self.run_hook().await;
        Ok(())
    }

    async fn stop(&self, id: &str, timeout: Option<u32>) -> Result<()> {
        self.run_hook().await;
        sleep_until(self.call(|machine, now| Ok(machine.stop(id, timeout, now))).await?).await;
        self.read(|_| ())
    }

    async fn stop_unless_hook_fails(&self, id: &str, timeout: Option<u32>) -> Result<()> {
        let fails = self.read(|machine| {
            let mut all = machine.containers();
            all.any(|(container, program)| container.report.id == id && program.has_failing_hook)
        })?;
        if fails {
            return Err(RuntimeError::NotStopped("pre_stop exited with 1".to_owned()));
        }
        self.stop(id, timeout).await
    }

    async fn stop_in_time(&self, id: &str, _: bool) -> Result<()> {
        self.change(|machine, _| machine.note_interruption(id));
        self.clone().with_hooks(Duration::ZERO).stop(id, None).await
    }

    /// An anonymous volume is not listed, and no later replica gets it, so it makes no difference whether it stays.
    async fn remove(&self, id: &str, _: bool) -> Result<()> {
        self.call(|machine, _| machine.remove(id)).await
    }

    async fn delete_volumes(&self, names: &BTreeSet<String>) -> Result<()> {
        self.call(|machine, _| machine.delete_volumes(names)).await
    }

    /// Docker Compose never runs on a simulated host.
    async fn take_over(&self, _: &str) -> Result<Vec<Container>> {
        self.read(|_| Vec::new())
    }
}
