//! The pool, as the rest of the agent uses it, and where it is.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::standby::{Dataset, StorageError};
use fleet_types::standby::Support;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::time::Instant;

use super::fault::{Fault, Result};
use super::fenced::Fenced;
use super::gate::Gate;
use super::layout::{Folders, RUN, names, parse_dataset};
use super::programs::{self, Subvolume};
use super::room::Room;
use super::support::{self, EngineFacts};
use super::{disk, trial};

/// For how long the result of a check counts, without and with an obstacle.
const SUPPORT_AGE_MAX: Duration = Duration::from_mins(1);
/// The same for a pool that has failed its trial. The leader chooses another host meanwhile.
const FAILED_TRIAL_AGE_MAX: Duration = Duration::from_mins(10);
const OBSTACLE_AGE_MAX: Duration = Duration::from_secs(5);

/// The storage of this host for projects with a standby. Clones share their state.
#[derive(Clone)]
pub struct Pool(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub folders: Folders,
    named: Option<PathBuf>,
    room: tokio::sync::Mutex<Option<Arc<Room>>>,
    trying: tokio::sync::Mutex<()>,
    pub stream_version: tokio::sync::OnceCell<u32>,
    /// The last check, and until when it counts.
    support: Mutex<Option<(Support, Instant)>>,
    engine: Mutex<Option<EngineFacts>>,
    datasets: Mutex<BTreeMap<Dataset, Arc<Activity>>>,
    pub fenced: Fenced,
    /// Notified when a gate opens or closes.
    pub gate_changed: Notify,
    /// Notified when the pool may have got a dataset.
    pub used: Notify,
}

/// What the agent remembers of a dataset.
#[derive(Default)]
pub(super) struct Activity {
    /// Each change holds this, because it may go on for a moment after its future was dropped.
    changing: Arc<tokio::sync::Mutex<()>>,
    /// How often it was closed. The gate's link changes only under this lock.
    pub closings: Mutex<u64>,
    /// The newest snapshot, if the last check has found no later write.
    pub idle_since: Mutex<Option<(PathBuf, Subvolume)>>,
}

impl Activity {
    pub(super) async fn lock(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.changing).lock_owned().await
    }

    pub(super) fn try_lock(&self) -> Option<OwnedMutexGuard<()>> {
        Arc::clone(&self.changing).try_lock_owned().ok()
    }
}

/// Where the pool is. The host stores this, so that it finds its data while the Engine is stopped.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Location {
    Folder(PathBuf),
    File(PathBuf),
}

impl Location {
    fn exists(&self) -> bool {
        let (Self::Folder(path) | Self::File(path)) = self;
        path.exists()
    }
}

impl Pool {
    /// `files_root` is the folder with the files of projects, and `named_pool` is `standby_pool`. This creates nothing.
    pub fn new(files_root: &Path, named_pool: Option<PathBuf>) -> Self {
        let files = std::path::absolute(files_root).unwrap_or_else(|_| files_root.to_owned());
        let folders = Folders { files, run: RUN.into() };
        Self(Arc::new(Shared {
            fenced: Fenced::new(folders.state().join("fenced")),
            folders,
            named: named_pool,
            room: tokio::sync::Mutex::default(),
            trying: tokio::sync::Mutex::default(),
            stream_version: tokio::sync::OnceCell::new(),
            support: Mutex::default(),
            engine: Mutex::default(),
            datasets: Mutex::default(),
            gate_changed: Notify::new(),
            used: Notify::new(),
        }))
    }

    /// Whether this host can keep data with a standby. While the Engine doesn't answer, its last answer counts.
    pub async fn support(&self) -> Support {
        let known = self.0.support.lock().clone();
        if let Some((support, _)) = known.filter(|(_, until)| time::now() < *until) {
            return support;
        }

        if let Ok(engine) = Box::pin(EngineFacts::ask()).await {
            *self.0.engine.lock() = Some(engine);
        }
        let Some(engine) = self.0.engine.lock().clone() else {
            let obstacle = "its Docker Engine doesn't answer; start Docker".to_owned();
            return Support { obstacle: Some(obstacle), root: (0, 0) };
        };
        let support = Box::pin(support::check(&engine, self.0.named.as_deref())).await;
        let age = if support.obstacle.is_some() { OBSTACLE_AGE_MAX } else { SUPPORT_AGE_MAX };
        *self.0.support.lock() = Some((support.clone(), time::now() + age));
        support
    }

    /// The gate of a project whose data is open.
    pub fn gate(&self, project: &str) -> Option<Gate> {
        Gate::read(&self.0.folders, project)
    }

    /// Whether this host serves the data of any project. This reads only memory.
    pub fn has_open_data(&self) -> bool {
        names(&self.0.folders.run.join("open")).is_ok_and(|projects| !projects.is_empty())
    }

    /// Whether closing the data has stopped this run of a container. `started_at` is the Engine's `State.StartedAt`, unparsed.
    pub fn was_fenced(&self, container_id: &str, started_at: &str) -> bool {
        self.0.fenced.has(container_id, started_at)
    }

    /// Returns when a gate has opened or closed since this last returned. Only one task may wait here.
    pub async fn changed(&self) {
        self.0.gate_changed.notified().await;
    }

    pub(super) fn activity(&self, dataset: &Dataset) -> Arc<Activity> {
        Arc::clone(self.0.datasets.lock().entry(dataset.clone()).or_default())
    }

    pub(super) async fn engine(&self) -> Result<EngineFacts> {
        if let Some(engine) = self.0.engine.lock().clone() {
            return Ok(engine);
        }
        let engine = EngineFacts::ask().await?;
        *self.0.engine.lock() = Some(engine.clone());
        Ok(engine)
    }

    pub(super) fn location_file(&self) -> PathBuf {
        self.0.folders.state().join("pool")
    }

    /// The pool, if this agent has used it.
    pub(super) async fn attached_room(&self) -> Option<Arc<Room>> {
        self.0.room.lock().await.clone()
    }

    /// The pool, mounted; `None` if the host has none.
    pub(super) async fn room(&self) -> Result<Option<Arc<Room>>> {
        let mut known = self.0.room.lock().await;
        if let Some(room) = known.as_ref().filter(|room| room.is_attached()) {
            return Ok(Some(Arc::clone(room)));
        }

        // A pool with data stays in use when the option changes.
        let stored: Option<Location> = disk::read_json(&self.location_file())?;
        if let Some(location) = stored.filter(Location::exists) {
            let room = self.attach(&location).await?;
            if self.0.named.is_none() || !names(&room.root)?.is_empty() {
                return Ok(Some(Arc::clone(known.insert(room))));
            }
        }

        let location = self.wanted_location().await?;
        if !location.exists() {
            return Ok(None);
        }
        let room = self.attach(&location).await?;
        disk::write_json(&self.location_file(), &location)?;
        self.0.used.notify_one();
        Ok(Some(Arc::clone(known.insert(room))))
    }

    /// The pool, which this creates if the host has none. One without data has to pass a trial first.
    pub(super) async fn needed_room(&self) -> Result<Arc<Room>> {
        let _trying = self.0.trying.lock().await;
        let found = self.room().await;
        match &found {
            Ok(Some(room))
                if names(&room.root)?.iter().any(|name| parse_dataset(name).is_some()) =>
            {
                return Ok(Arc::clone(room));
            }
            // The pool has worked before, and may have data.
            Err(fault) if self.location_file().exists() => return Err(Fault(fault.0.clone())),
            _ => {}
        }
        let support = self.support().await;
        if let Some(obstacle) = support.obstacle {
            return Err(Fault::failed(obstacle));
        }

        let tried = async {
            let room = match found? {
                Some(room) => room,
                None => self.create_room().await?,
            };
            trial::run_in(&room).await.map(|()| room)
        };
        tried.await.inspect_err(|fault| {
            if let StorageError::Failed(why) = &fault.0 {
                let obstacle = Some(format!(
                    "its pool doesn't work: {why}; set standby_pool to a folder on Btrfs"
                ));
                *self.0.support.lock() = Some((
                    Support { obstacle, root: support.root },
                    time::now() + FAILED_TRIAL_AGE_MAX,
                ));
            }
        })
    }

    async fn create_room(&self) -> Result<Arc<Room>> {
        let creating = self.0.room.lock().await;
        match self.wanted_location().await? {
            location if location.exists() => {}
            Location::File(image) => Room::create_file(&image).await?,
            Location::Folder(folder) => {
                // As a subvolume, the pool stays out of the snapshots that the administrator takes of that disk.
                disk::create_parent(&folder)?;
                programs::run("btrfs subvolume create", &[&folder]).await?;
            }
        }
        drop(creating);
        self.room().await?.ok_or_else(|| Fault::failed("the new pool for standbys is gone"))
    }

    async fn wanted_location(&self) -> Result<Location> {
        if let Some(named) = &self.0.named {
            // Its disk may not be mounted yet, and that is different from having no data.
            if !disk::is_btrfs(named) {
                let named = named.display();
                return Err(Fault::failed(format!(
                    "standby_pool {named} is not a folder on Btrfs; mount one there"
                )));
            }
            return Ok(Location::Folder(named.join("portolan-standby")));
        }
        let docker = self.engine().await?.folder;
        let image = docker.join("portolan/pool.img");
        if disk::is_btrfs(&docker) && !image.exists() {
            return Ok(Location::Folder(docker.join("portolan/pool")));
        }
        Ok(Location::File(image))
    }

    async fn attach(&self, location: &Location) -> Result<Arc<Room>> {
        Ok(Arc::new(match location {
            Location::Folder(folder) => {
                Room::in_subvolume(folder, &self.0.folders.run.join("subvolume")).await?
            }
            Location::File(image) => Room::in_file(image, &self.0.folders.run.join("pool")).await?,
        }))
    }
}
