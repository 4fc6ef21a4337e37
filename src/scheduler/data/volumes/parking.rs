//! Keeps data from prunes while a move leaves it without a container.
//!
//! `docker volume prune` deletes a volume that no container has. A container that only holds it would not help, because
//! `docker system prune` removes that first. But no prune deletes a volume with options. So the folder with the data
//! goes to such a volume before the container is removed. What follows depends on the volume:
//!
//! - An anonymous volume stays **parked** as `NAME.parked`, and comes back just before the next container is created.
//! - A named volume is **protected**: it is created anew with an option, which Docker can't add later, and gets its folder back
//!   at once. So everything else finds it under its name, and it stays safe however long it waits for a container.
//!
//! # Invariants
//!
//! - **The data is in exactly one of the two volumes**, because its folder is renamed. Either direction finishes what a
//!   crash has left.
//! - **No container starts on an empty volume in its place.** A parked volume has no folder, so the Engine refuses to start a
//!   container that is left. The creator of a new one keeps its [`Parking`] until that exists.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bollard::query_parameters::ListVolumesOptions;
use engines::files::is_hash;
use engines::found;
use engines::volumes::{Installation, Result, VolumeError};
use fleet_types::volumes::parked_name;
use tokio::sync::{Mutex, MutexGuard};

use super::shelf::{OLD, Shelf, Volume};
use crate::volumes::pool::Pool;

/// Both the requests of the leader and the orders for containers park volumes of the one Engine.
static TURN: Mutex<()> = Mutex::const_new(());

/// Whether a volume may be halfway to being protected. An earlier agent may have left one.
static MAY_BE_UNFINISHED: AtomicBool = AtomicBool::new(true);

/// The ending of the volume that has the data of another one while that is created anew.
const PROTECTING: &str = ".portolan-protecting";

/// The exclusive right to park and protect volumes, and to bring them back.
pub struct Parking {
    shelf: Shelf,
    _turn: MutexGuard<'static, ()>,
}

impl Parking {
    /// Waits until no other task has that right.
    ///
    /// # Errors
    ///
    /// If the Engine's address is invalid.
    pub async fn enter() -> Result<Self> {
        Ok(Self { shelf: Shelf::connect()?, _turn: TURN.lock().await })
    }

    /// Parks the data of a volume, if that exists. The volume itself goes too, unless a container still has it.
    ///
    /// # Errors
    ///
    /// If the Engine or its file system fails. The data can then be parked again, or be brought back.
    pub async fn park(&self, name: &str) -> Result {
        let Some(volume) = self.shelf.find(name).await? else { return Ok(()) };
        volume.check_movable(name)?;
        self.take_folder(&volume, &parked_name(name)).await?;
        self.remove_if_unused(name).await
    }

    /// Moves the folder of a volume, if it still has one, to a new volume that no prune deletes.
    async fn take_folder(&self, volume: &Volume, other: &str) -> Result {
        if !volume.path.try_exists()? {
            return Ok(());
        }
        let parked = self.shelf.create_unprunable(other, volume.labels_for_copy()).await?;
        volume.pass_stamp(&parked).await?;
        volume.give_folder(&parked).await
    }

    /// Parks a volume unless a container has it.
    ///
    /// # Errors
    ///
    /// As for [`Self::park`].
    pub async fn park_if_unused(&self, name: &str) -> Result {
        if self.shelf.users(name).await?.is_empty() { self.park(name).await } else { Ok(()) }
    }

    /// Gives a volume its data back, if that is parked or halfway to being protected.
    ///
    /// # Errors
    ///
    /// If the Engine or its file system fails, or another volume with data has the name.
    pub async fn bring_back(&self, name: &str) -> Result {
        self.finish_protecting(name).await?;
        if is_hash(name) {
            self.return_folder(&parked_name(name), name).await?;
        }
        Ok(())
    }

    async fn finish_protecting(&self, name: &str) -> Result {
        Box::pin(self.return_folder(&format!("{name}{PROTECTING}"), name)).await
    }

    /// Gives the volume `name` the folder of `other`, and removes that.
    async fn return_folder(&self, other: &str, name: &str) -> Result {
        let Some(parked) = self.shelf.find(other).await? else { return Ok(()) };
        if parked.path.try_exists()? {
            // What is left of the original has the label for which a prune looks.
            if self.shelf.find(name).await?.is_some_and(|volume| lacks_folder(&volume)) {
                self.remove_if_unused(name).await?;
            }

            let labels = parked.labels.clone();
            let volume = if other.ends_with(PROTECTING) {
                self.shelf.create_unprunable(name, labels).await?
            } else {
                self.shelf.create(name, labels).await?
            };
            volume.inherit_note()?;
            if lacks_folder(&volume) || !volume.has_data()? || parked.has_data()? {
                parked.pass_stamp(&volume).await?;
                parked.give_folder(&volume).await?;
            }
        }

        // The Engine unmounts a volume with options before it removes that, and fails without a folder.
        std::fs::create_dir_all(&parked.path)?;
        self.shelf.remove(other).await
    }

    async fn remove_if_unused(&self, name: &str) -> Result {
        if self.shelf.users(name).await?.is_empty() {
            self.shelf.remove(name).await
        } else {
            Ok(())
        }
    }

    /// The volume that has the data of `name` now.
    pub(super) async fn find(&self, name: &str) -> Result<Option<Volume>> {
        self.finish_protecting(name).await?;
        if !is_hash(name) {
            return self.shelf.find(name).await;
        }

        let own = self.shelf.find(name).await?.filter(|volume| !lacks_folder(volume));
        if own.as_ref().map(Volume::has_data).transpose()? == Some(true) {
            return Ok(own);
        }
        let parked = self.shelf.find(&parked_name(name)).await?;
        Ok(parked.filter(|volume| !lacks_folder(volume)).or(own))
    }

    /// Installs the data that has arrived, and keeps it from prunes. Its users may be stopped, or wait for their images.
    pub(super) async fn install(self, pool: &Pool, installation: Installation) -> Result {
        let name = installation.volume.clone();
        self.bring_back(&name).await?;
        if is_hash(&name) {
            self.shelf.install(pool, installation).await?;
            return self.park_if_unused(&name).await;
        }
        self.protect_if_unused(&name).await?;

        // A volume with a standby gets a copy of the data, for which other volumes must not wait.
        drop(self);
        Shelf::connect()?.install(pool, installation).await
    }

    /// Turns a volume into old data, whether it is parked or not.
    pub(super) async fn set_aside(&self, name: &str) -> Result {
        self.bring_back(name).await?;
        self.shelf.set_aside(name).await
    }
}

/// Which volumes of a container are protected when it is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protected {
    /// Only the named ones.
    Named,
    /// The anonymous ones too.
    All,
}

impl Parking {
    /// The name of the volume whose data the Engine's volume `name` has. That is another one while it is being protected.
    pub fn real_name(name: &str) -> &str {
        name.strip_suffix(PROTECTING).unwrap_or(name)
    }

    /// Whether the data of a volume is under another name. `root` is the Engine's folder.
    pub fn has_data_of(root: &Path, name: &str) -> bool {
        let others = [parked_name(name), format!("{name}{PROTECTING}")];
        others.iter().any(|other| root.join("volumes").join(other).exists())
    }

    /// Runs the `removal` of a stopped container, and protects the volumes that no other container has. A volume that can't be
    /// protected doesn't keep the container.
    pub async fn protect_during<T>(
        container: &str,
        protected: Protected,
        removal: impl Future<Output = T>,
    ) -> T {
        let prepared = Box::pin(Self::prepare_removal(container, protected)).await;
        let Some((parking, names)) = prepared.inspect_err(warn).ok().flatten() else {
            return removal.await;
        };

        for name in &names {
            // The container itself is the one user.
            drop(Box::pin(parking.begin_protecting(name, 1)).await.inspect_err(warn));
        }
        let removed = removal.await;
        for name in &names {
            drop(parking.finish_protecting(name).await.inspect_err(warn));
        }
        removed
    }

    /// The prunable volumes of a container, with the right to protect them. `None` if it has none.
    async fn prepare_removal(
        container: &str,
        protected: Protected,
    ) -> Result<Option<(Self, Vec<String>)>> {
        let shelf = Shelf::connect()?;
        let described = found(shelf.engine.inspect_container(container, None).await)?;
        let mounts = described.and_then(|described| described.mounts).unwrap_or_default();

        let mut names = Vec::new();
        for name in mounts.into_iter().filter_map(|mount| mount.name) {
            // No prune deletes a volume that has another driver or options, which `find` refuses.
            if (protected == Protected::All || !is_hash(&name))
                && matches!(shelf.find(&name).await, Ok(Some(volume)) if volume.is_prunable)
            {
                names.push(name);
            }
        }
        if names.is_empty() {
            return Ok(None);
        }
        Ok(Some((Self::enter().await?, names)))
    }

    /// Takes the folder of a prunable volume away, unless more than so many containers have it.
    async fn begin_protecting(&self, name: &str, users_max: usize) -> Result {
        let Some(volume) = self.shelf.find(name).await? else { return Ok(()) };
        // A folder that is a link, as to another disk, stays as its owner has set it up.
        if !volume.is_prunable
            || volume.open().is_err()
            || self.shelf.users(name).await?.len() > users_max
        {
            return Ok(());
        }

        MAY_BE_UNFINISHED.store(true, Ordering::SeqCst);
        self.take_folder(&volume, &format!("{name}{PROTECTING}")).await
    }

    /// Protects a volume unless a container has it.
    pub(super) async fn protect_if_unused(&self, name: &str) -> Result {
        let begun = Box::pin(self.begin_protecting(name, 0)).await;
        self.finish_protecting(name).await.and(begun)
    }

    /// Finishes the protections that a crash or a cancelled call has interrupted. Usually this needs no request.
    ///
    /// # Errors
    ///
    /// The first failure of the Engine or its file system.
    pub async fn finish_interrupted() -> Result {
        if !MAY_BE_UNFINISHED.load(Ordering::SeqCst) {
            return Ok(());
        }

        let parking = Self::enter().await?;
        let mut result = Ok(());
        for volume in parking.volumes().await? {
            if let Some(name) = volume.name.strip_suffix(PROTECTING) {
                result = result.and(parking.finish_protecting(name).await);
            }
        }
        MAY_BE_UNFINISHED.store(result.is_err(), Ordering::SeqCst);
        result
    }

    /// Protects the old data that releases up to 0.7.0 have left in plain volumes. Returns false if a container has kept one
    /// of them from that.
    ///
    /// # Errors
    ///
    /// The first failure of the Engine or its file system.
    pub async fn protect_old_data() -> Result<bool> {
        let parking = Self::enter().await?;
        let mut result = Ok(());
        let mut is_complete = true;
        for volume in parking.volumes().await? {
            if volume.labels.contains_key(OLD) && volume.options.is_empty() {
                is_complete &= parking.shelf.users(&volume.name).await?.is_empty();
                result = result.and(parking.protect_if_unused(&volume.name).await);
            }
        }
        result.map(|()| is_complete)
    }

    async fn volumes(&self) -> Result<Vec<bollard::models::Volume>> {
        let listed = self.shelf.engine.list_volumes(None::<ListVolumesOptions>).await?;
        Ok(listed.volumes.unwrap_or_default())
    }
}

fn warn(error: &VolumeError) {
    tracing::warn!(%error, "cannot protect a volume from prunes");
}

/// In doubt it has one, so that it is not removed.
fn lacks_folder(volume: &Volume) -> bool {
    matches!(volume.path.try_exists(), Ok(false))
}
