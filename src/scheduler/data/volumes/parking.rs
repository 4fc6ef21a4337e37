//! Keeps the anonymous volumes of a replica from prunes while a move leaves it without a container.
//!
//! `docker volume prune` deletes a volume that no container has. A container that only holds it would not help, because
//! `docker system prune` removes that first. But no prune deletes a volume with options. So the folder with the data
//! goes to such a volume, `NAME.parked`, before the container is removed, and comes back just before the next is created.
//!
//! # Invariants
//!
//! - **The data is in exactly one of the two volumes**, because its folder is renamed. Either direction finishes what a
//!   crash has left.
//! - **No container starts on an empty volume in its place.** A parked volume has no folder, so the Engine refuses to start a
//!   container that is left. The creator of a new one keeps its [`Parking`] until that exists.

use engines::volumes::{Installation, Result};
use fleet_types::volumes::parked_name;
use tokio::sync::{Mutex, MutexGuard};

use super::shelf::{Shelf, Volume};
use crate::volumes::pool::Pool;

/// Both the requests of the leader and the orders for containers park volumes of the one Engine.
static TURN: Mutex<()> = Mutex::const_new(());

/// The exclusive right to park anonymous volumes, and to bring them back.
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
        if volume.path.try_exists()? {
            let labels = volume.labels_for_copy();
            let parked = self.shelf.create_unprunable(&parked_name(name), labels, &volume).await?;
            volume.give_folder(&parked).await?;
        }
        self.remove_if_unused(name).await
    }

    /// Parks a volume unless a container has it.
    ///
    /// # Errors
    ///
    /// As for [`Self::park`].
    pub async fn park_if_unused(&self, name: &str) -> Result {
        if self.shelf.users(name).await?.is_empty() { self.park(name).await } else { Ok(()) }
    }

    /// Gives a volume its data back, if that is parked.
    ///
    /// # Errors
    ///
    /// If the Engine or its file system fails, or another volume with data has the name.
    pub async fn bring_back(&self, name: &str) -> Result {
        let other = parked_name(name);
        let Some(parked) = self.shelf.find(&other).await? else { return Ok(()) };
        if parked.path.try_exists()? {
            // What is left of the original has the label for which a prune looks.
            if self.shelf.find(name).await?.is_some_and(|volume| lacks_folder(&volume)) {
                self.remove_if_unused(name).await?;
            }

            let volume = self.shelf.create(name, parked.labels.clone()).await?;
            volume.inherit_note()?;
            if lacks_folder(&volume) || !volume.has_data()? || parked.has_data()? {
                parked.give_folder(&volume).await?;
            }
        }

        // The Engine unmounts a volume with options before it removes that, and fails without a folder.
        std::fs::create_dir_all(&parked.path)?;
        self.shelf.remove(&other).await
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
        let own = self.shelf.find(name).await?.filter(|volume| !lacks_folder(volume));
        if own.as_ref().map(Volume::has_data).transpose()? == Some(true) {
            return Ok(own);
        }
        let parked = self.shelf.find(&parked_name(name)).await?;
        Ok(parked.filter(|volume| !lacks_folder(volume)).or(own))
    }

    /// Installs the data that has arrived, and parks it. The replica may be stopped, or wait for its image.
    pub(super) async fn install(&self, pool: &Pool, installation: Installation) -> Result {
        let name = installation.volume.clone();
        self.bring_back(&name).await?;
        self.shelf.install(pool, installation).await?;
        self.park_if_unused(&name).await
    }

    /// Turns a volume into old data, whether it is parked or not.
    pub(super) async fn set_aside(&self, name: &str) -> Result {
        self.bring_back(name).await?;
        self.shelf.set_aside(name).await
    }
}

/// In doubt it has one, so that it is not removed.
fn lacks_folder(volume: &Volume) -> bool {
    matches!(volume.path.try_exists(), Ok(false))
}
