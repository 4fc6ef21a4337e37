//! The [`Storage`] of a simulated host, with its faults.
//!
//! A call is a series of steps that take time, so a power cut or the end of the agent can come between any two.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::standby::{Contents, Dataset, Storage, StorageError};
use fleet_types::standby::{Conversion, Direction, Part, SnapshotId, Standby};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::engine::Engine;
use super::machine::Machine;
use super::pool::{Files, Live, Shelf, failure};

/// The number of steps in which a whole snapshot is sent. A difference takes two.
const WHOLE_STEPS: usize = 8;

type Result<T = ()> = std::result::Result<T, StorageError>;
type Answer<'a, T = ()> = BoxFuture<'a, Result<T>>;
/// The writes that a snapshot has and its parent lacks. JSON has no maps with such keys.
type Difference = Vec<(Part, BTreeSet<u32>)>;

/// What is wrong with a [`Disk`].
#[derive(Debug, Default)]
pub struct DiskFaults {
    /// Until then, nothing that needs room succeeds.
    pub full_until: Option<Instant>,
    /// Until then, each step of sending and copying takes two seconds longer.
    pub slow_until: Option<Instant>,
    /// Until then, no difference fits its parent.
    pub mismatches_until: Option<Instant>,
    /// Until then, sending and copying fail halfway.
    pub fails_until: Option<Instant>,
}

/// See [`Disk::image`].
#[derive(Default)]
pub struct PoolImage(BTreeMap<Dataset, Shelf>);

fn lasts(until: Option<Instant>) -> bool {
    until.is_some_and(|until| time::now() < until)
}

/// Keeps the data of projects with `x-standby` on the machine of an [`Engine`]. Cheap to clone.
#[derive(Clone)]
pub struct Disk {
    engine: Engine,
    latency: Duration,
    faults: Arc<Mutex<DiskFaults>>,
    rare_calls: Arc<Notify>,
}

impl Disk {
    /// Lets the engine's host keep such data. Each step takes `latency`.
    pub fn new(engine: Engine, latency: Duration) -> Self {
        engine.settled().pool.is_supported = true;
        Self { engine, latency, faults: Arc::default(), rare_calls: Arc::default() }
    }

    /// Its faults, which a test may change.
    pub fn faults(&self) -> MutexGuard<'_, DiskFaults> {
        self.faults.lock()
    }

    /// Returns when the next call of a conversion or a takeover begins. Random faults would seldom meet these.
    pub async fn next_rare_call(&self) {
        self.rare_calls.notified().await;
    }

    /// Lets a client write to each part of each running container. Returns the parts that have stored the write.
    pub fn write(&self, number: u32) -> BTreeSet<Part> {
        self.engine.settled().write(number, time::now())
    }

    /// The data that was retired with writes that no other host has continued.
    pub fn old_data(&self) -> Vec<Files> {
        let machine = self.engine.settled();
        machine.pool.shelves.values().flat_map(|shelf| shelf.old_data.values().cloned()).collect()
    }

    /// An image of all that the host keeps for standbys.
    pub fn image(&self) -> PoolImage {
        PoolImage(self.engine.settled().pool.shelves.clone())
    }

    /// Sets a host without power back to an image. The default one is empty.
    pub fn set_back(&self, image: PoolImage) {
        self.engine.settled().pool.shelves = image.0;
    }

    /// Damages an old block, which all snapshots and the writable data share.
    pub fn damage(&self) {
        self.engine
            .settled()
            .pool
            .shelves
            .values_mut()
            .for_each(|shelf| shelf.is_damaged = !shelf.snapshots.is_empty());
    }

    /// Whether that block is still in use.
    pub fn is_damaged(&self) -> bool {
        self.engine.settled().pool.shelves.values().any(|shelf| shelf.is_damaged)
    }

    /// Changes nothing that the Engine reports.
    fn with_machine<T>(&self, act: impl FnOnce(&mut Machine) -> Result<T>) -> Result<T> {
        let mut machine = self.engine.settled();
        if machine.lacks_power {
            return failure("the host has no power");
        }
        act(&mut machine)
    }

    /// The change happens in the middle of the step, so a caller that is dropped may or may not cause it.
    async fn step<T>(&self, change: impl FnOnce(&mut Machine) -> Result<T>) -> Result<T> {
        sleep(self.latency / 2).await;
        let result = self.with_machine(change);
        sleep(self.latency / 2).await;
        result
    }

    /// A step of a conversion or a takeover. It may change containers and volumes.
    async fn rare_step<T>(&self, change: impl FnOnce(&mut Machine) -> Result<T>) -> Result<T> {
        self.rare_calls.notify_waiters();
        let change_and_notify = |machine: &mut Machine| {
            self.engine.notify();
            change(machine)
        };
        self.step(change_and_notify).await
    }

    fn check_room(&self) -> Result {
        if lasts(self.faults().full_until) {
            return Err(StorageError::Full("the disk is full".to_owned()));
        }
        Ok(())
    }

    /// Reads a piece of the data.
    async fn read_piece(&self) -> Result {
        let is_slow = lasts(self.faults().slow_until);
        sleep(self.latency + Duration::from_secs(if is_slow { 2 } else { 0 })).await;
        if lasts(self.faults().fails_until) {
            return failure("input/output error");
        }
        Ok(())
    }
}

fn broken(error: &impl ToString) -> StorageError {
    StorageError::Stream(error.to_string())
}

/// The files of a parent snapshot. A whole snapshot has none.
fn parent_files(machine: &mut Machine, dataset: &Dataset, id: Option<SnapshotId>) -> Result<Files> {
    let Some(id) = id else { return Ok(Files::new()) };
    let files = machine.pool.shelf(dataset).snapshots.get(&id).cloned();
    files.ok_or_else(|| StorageError::Mismatch("the host lacks the parent".to_owned()))
}

fn difference(
    machine: &mut Machine,
    dataset: &Dataset,
    snapshot: SnapshotId,
    parent: Option<SnapshotId>,
) -> Result<Difference> {
    let mut parent = parent_files(machine, dataset, parent)?;
    let Some(files) = machine.pool.shelf(dataset).snapshots.get(&snapshot) else {
        return failure("the host lacks the snapshot");
    };

    // The symmetric difference also undoes the writes that only the parent has.
    let parts = files.iter();
    Ok(parts
        .map(|(part, writes)| (part.clone(), writes ^ &parent.remove(part).unwrap_or_default()))
        .collect())
}

impl Storage for Disk {
    fn keep(&self) -> BoxFuture<'_, Infallible> {
        Box::pin(std::future::pending())
    }

    fn rest(&self) -> Answer<'_> {
        Box::pin(self.step(|_| Ok(())))
    }

    fn open_datasets(&self) -> Answer<'_, Vec<Dataset>> {
        Box::pin(self.step(|machine| Ok(machine.pool.gates.values().cloned().collect())))
    }

    fn contents<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a, Contents> {
        Box::pin(async { self.with_machine(|machine| Ok(machine.pool.contents(dataset))) })
    }

    fn save_note<'a>(&'a self, dataset: &'a Dataset, note: Vec<u8>) -> Answer<'a> {
        Box::pin(self.step(|machine| {
            self.check_room()?;
            machine.pool.shelf(dataset).note = note;
            Ok(())
        }))
    }

    fn present_paths<'a>(&'a self, paths: &'a BTreeSet<String>) -> BoxFuture<'a, BTreeSet<String>> {
        let machine = self.engine.settled();
        let has_data =
            |path: &&String| machine.pool.paths.get(*path).is_some_and(|writes| !writes.is_empty());
        Box::pin(std::future::ready(paths.iter().filter(has_data).cloned().collect()))
    }

    fn promote<'a>(&'a self, dataset: &'a Dataset, from: SnapshotId, epoch: u64) -> Answer<'a> {
        Box::pin(self.rare_step(move |machine| {
            self.check_room()?;
            machine.pool.promote(dataset, from, epoch)
        }))
    }

    fn open<'a>(&'a self, dataset: &'a Dataset, record: &'a Standby) -> Answer<'a> {
        Box::pin(self.rare_step(|machine| machine.pool.open(&mut machine.volumes, dataset, record)))
    }

    fn close<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a> {
        Box::pin(async {
            self.with_machine(|machine| {
                machine.pool.close(dataset);
                Ok(())
            })?;
            let stop = |machine: &mut Machine| Ok(machine.interrupt(&dataset.project, time::now()));
            sleep_until(self.rare_step(stop).await?).await;
            Ok(())
        })
    }

    fn is_in_use<'a>(&'a self, dataset: &'a Dataset) -> BoxFuture<'a, bool> {
        Box::pin(async { self.engine.settled().is_in_use(dataset) })
    }

    fn snapshot<'a>(&'a self, dataset: &'a Dataset, id: SnapshotId) -> Answer<'a, SnapshotId> {
        Box::pin(self.step(move |machine| {
            self.check_room()?;
            machine.pool.snapshot(dataset, id)
        }))
    }

    fn send<'a>(
        &'a self,
        dataset: &'a Dataset,
        (snapshot, parent): (SnapshotId, Option<SnapshotId>),
        _stream_version: u32,
        to: &'a mut (dyn AsyncWrite + Send + Unpin),
    ) -> Answer<'a> {
        Box::pin(async move {
            if parent.is_none()
                && self.with_machine(|own| Ok(own.pool.shelf(dataset).is_damaged))?
            {
                return Err(StorageError::Damaged("a block is damaged".to_owned()));
            }
            let changes = self.with_machine(|own| difference(own, dataset, snapshot, parent))?;
            let bytes = serde_json::to_vec(&changes).map_err(|error| broken(&error))?;

            let steps = if parent.is_some() { 2 } else { WHOLE_STEPS };
            for piece in bytes.chunks(bytes.len().div_ceil(steps)) {
                to.write_all(piece).await.map_err(|error| broken(&error))?;
                self.read_piece().await?;
            }
            Ok(())
        })
    }

    fn receive<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshot: SnapshotId,
        parent: Option<SnapshotId>,
        from: &'a mut (dyn AsyncRead + Send + Unpin),
    ) -> Answer<'a> {
        Box::pin(async move {
            self.check_room()?;
            if parent.is_some() && lasts(self.faults().mismatches_until) {
                return Err(StorageError::Mismatch("a file is missing".to_owned()));
            }

            let mut bytes = Vec::new();
            from.read_to_end(&mut bytes).await.map_err(|error| broken(&error))?;
            let changes: Difference =
                serde_json::from_slice(&bytes).map_err(|error| broken(&error))?;

            self.step(|machine| {
                self.check_room()?;
                machine.pool.shelf(dataset).is_damaged &= parent.is_some();
                let mut parent = parent_files(machine, dataset, parent)?;
                let files = changes.into_iter().map(|(part, changed)| {
                    let writes = &changed ^ &parent.remove(&part).unwrap_or_default();
                    (part, writes)
                });
                machine.pool.shelf(dataset).snapshots.insert(snapshot, files.collect());
                Ok(())
            })
            .await
        })
    }

    fn delete_snapshots<'a>(
        &'a self,
        dataset: &'a Dataset,
        snapshots: BTreeSet<SnapshotId>,
    ) -> Answer<'a> {
        Box::pin(self.step(move |machine| {
            machine.pool.shelf(dataset).snapshots.retain(|id, _| !snapshots.contains(id));
            Ok(())
        }))
    }

    fn retire<'a>(&'a self, dataset: &'a Dataset, kept: Option<SnapshotId>) -> Answer<'a> {
        Box::pin(self.rare_step(move |machine| {
            if machine.is_in_use(dataset) {
                return failure("a container uses the data");
            }
            machine.pool.retire(dataset, kept)
        }))
    }

    fn release<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a> {
        Box::pin(self.rare_step(|machine| machine.pool.release(&mut machine.volumes, dataset)))
    }

    fn copy<'a>(
        &'a self,
        dataset: &'a Dataset,
        record: &'a Standby,
        conversion: &'a Conversion,
    ) -> Answer<'a> {
        Box::pin(async {
            self.rare_step(|machine| {
                self.check_room()?;
                if !machine.remove_services(&dataset.project, &conversion.services) {
                    return failure("a container of the conversion runs");
                }
                if record.parts.is_empty() {
                    let empty = Live { epoch: record.epoch, files: Files::new() };
                    machine.pool.shelf(dataset).live.get_or_insert(empty);
                }
                Ok(())
            })
            .await?;

            for part in &conversion.parts {
                self.read_piece().await?;
                self.rare_step(|machine| {
                    self.check_room()?;
                    machine.pool.copy(&mut machine.volumes, dataset, conversion, part)
                })
                .await?;
            }
            Ok(())
        })
    }

    fn finish_conversion<'a>(
        &'a self,
        dataset: &'a Dataset,
        _: &'a Standby,
        conversion: &'a Conversion,
    ) -> Answer<'a> {
        Box::pin(async {
            for part in &conversion.parts {
                self.rare_step(|own| own.pool.switch(&mut own.volumes, dataset, conversion, part))
                    .await?;
            }
            if conversion.direction == Direction::In {
                return Ok(());
            }

            self.rare_step(|machine| {
                machine.pool.end(&mut machine.volumes, dataset, conversion.direction);
                Ok(())
            })
            .await
        })
    }

    fn discard_copies<'a>(&'a self, dataset: &'a Dataset) -> Answer<'a> {
        Box::pin(self.step(|machine| {
            machine.pool.shelf(dataset).copies.clear();
            Ok(())
        }))
    }
}
