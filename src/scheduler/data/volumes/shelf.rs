//! The volumes of this host's Engine, and their folders.
//!
//! An Engine can't rename a volume. So two volumes exchange their folders, which the kernel does at once. A volume
//! that is bound into the pool gets copies instead; see `refill`.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::atomic_file::AtomicFile;
use base::docker_engine;
use base::time;
use bollard::models::{ContainerSummaryStateEnum as State, VolumeCreateRequest};
use bollard::query_parameters::{ListContainersOptions, RemoveVolumeOptions};
use engines::files::is_hash;
use engines::found;
use engines::volumes::{
    Installation, Result, UserRange, VolumeError, is_unprunable, on_thread, unprunable_options,
};
use fleet_types::labels;
use fleet_types::volumes::{STAMP_FILE, is_volume_name, old_name};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags};
use rustix::io::Errno;

use super::archive::has_whole_range;
use super::pooled::{Pooled, closed, make_room};
use super::refill::Refill;
use crate::files::present;
use crate::volumes::pool::Pool;

/// How long the Engine may take. Deleting many files takes minutes.
const ANSWER_MAX: Duration = Duration::from_mins(10);
/// The label of a volume that data arrives in, and of one with data that is out of date. Their value is the
/// name of the real volume.
pub(super) const INCOMING: &str = "portolan.incoming";
pub(crate) const OLD: &str = "portolan.old";

/// A volume whose data is a plain folder.
#[derive(Clone)]
pub(crate) struct Volume {
    pub labels: BTreeMap<String, String>,
    pub path: PathBuf,
    /// Whether a prune deletes it as soon as no container has it.
    pub is_prunable: bool,
    pooled: Option<Pooled>,
}

impl Volume {
    /// The gate of its project, if it is among the data of a standby.
    pub(super) fn gate(&self) -> Option<&Path> {
        self.pooled.as_ref()?.gate()
    }

    /// Fails unless its folder is on the Engine's disk, where it can get another name.
    pub(super) fn check_movable(&self, name: &str) -> Result {
        match self.pooled {
            Some(Pooled::Live { .. }) => Err(VolumeError(format!(
                "{name} has a standby, so it moves only with its project; use \"portolan compose home\""
            ))),
            Some(Pooled::Old(_)) => Err(VolumeError(format!(
                "{name} is old data of a standby; it can only be read with \"portolan volume backup\", or deleted"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn open(&self) -> Result<File> {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let opened = rustix::fs::open(&self.path, flags, Mode::empty());
        opened.map(File::from).map_err(|error| {
            let path = self.path.display();
            VolumeError(format!("the agent needs {path} as a folder that it can open: {error}"))
        })
    }

    pub(super) fn has_data(&self) -> Result<bool> {
        self.open()?;
        Ok(std::fs::read_dir(&self.path)?.next().is_some())
    }

    /// Marks data that was put here on purpose as the newest.
    pub(super) async fn stamp_as_current(&self) -> Result {
        self.set_stamp(time::wall_seconds().to_string().into()).await
    }

    /// Gives `other` this volume's stamp, if it has one.
    pub(super) async fn pass_stamp(&self, other: &Self) -> Result {
        match present(std::fs::read(self.path.with_file_name(STAMP_FILE)))? {
            Some(stamp) => other.set_stamp(stamp).await,
            None => Ok(()),
        }
    }

    /// The stamp tells the gate of containers that the data is not older than the store knows it. Returns when it is on the disk.
    async fn set_stamp(&self, stamp: Vec<u8>) -> Result {
        let path = self.path.with_file_name(STAMP_FILE);
        on_thread(move || Ok(AtomicFile::new(&path).write(&stamp)?)).await
    }

    fn inode(&self) -> Result<u64> {
        Ok(self.open()?.metadata()?.ino())
    }

    /// Gives `other` this folder, and takes that one's. Returns when this is on the disk.
    async fn exchange(&self, other: &Self) -> Result {
        let (own, other) = (self.path.clone(), other.path.clone());
        on_thread(move || {
            match rustix::fs::renameat_with(CWD, &own, CWD, &other, RenameFlags::EXCHANGE) {
                Err(Errno::INVAL | Errno::XDEV | Errno::BUSY) => {
                    let why = "the Engine's file system can't exchange the folders of two volumes";
                    return Err(VolumeError(why.to_owned()));
                }
                exchanged => exchanged.map_err(io::Error::from)?,
            }
            Ok(sync_names([&own, &other])?)
        })
        .await
    }

    /// Gives `other` this folder, and keeps none. Fails if that has data. Returns when this is on the disk.
    pub(super) async fn give_folder(&self, other: &Self) -> Result {
        let own = self.path.clone();
        let other = other.path.clone();
        on_thread(move || {
            std::fs::rename(&own, &other).map_err(|error| {
                VolumeError(format!(
                    "can't rename {} to {}: {error}",
                    own.display(),
                    other.display()
                ))
            })?;
            Ok(sync_names([&own, &other])?)
        })
        .await
    }
}

/// Returns when the names of these folders, and those of their volumes, are on the disk.
fn sync_names(folders: [&Path; 2]) -> io::Result<()> {
    let mut above = folders.into_iter().flat_map(|path| path.ancestors().skip(1).take(2));
    above.try_for_each(|folder| File::open(folder)?.sync_all())
}

/// The Engine doesn't sync the options of a volume, so a power cut could take them. `mountpoint` is the volume's folder.
pub(super) fn sync_options(mountpoint: &Path) -> io::Result<()> {
    let options = mountpoint.with_file_name("opts.json");
    for path in options.ancestors().take(3) {
        if let Some(file) = present(File::open(path))? {
            file.sync_all()?;
        }
    }
    Ok(())
}

/// A container that has a volume.
pub(crate) struct User {
    pub name: String,
    pub runs: bool,
    pub is_foreign: bool,
}

pub(crate) struct Shelf {
    pub engine: bollard::Docker,
}

impl Shelf {
    pub(crate) fn connect() -> Result<Self> {
        Ok(Self { engine: docker_engine::client()?.with_timeout(ANSWER_MAX) })
    }

    /// `None` if the Engine has no such volume.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<Volume>> {
        if !is_volume_name(name) {
            return Err(VolumeError(format!("{name:?} can't be the name of a volume")));
        }
        let Some(volume) = found(self.engine.inspect_volume(name).await)? else { return Ok(None) };
        if volume.driver != "local" {
            let driver = volume.driver;
            return Err(VolumeError(format!(
                "{name} has the driver {driver}; only \"local\" works"
            )));
        }
        let pooled = Pooled::of(&volume.options);
        if pooled.as_ref().is_some_and(Pooled::is_closed) {
            return Err(closed(name));
        }
        let is_plain =
            is_unprunable(&volume.options) || volume.options == bound_to_itself(&volume.mountpoint);
        if let (None, false, Some(option)) = (&pooled, is_plain, volume.options.keys().min()) {
            return Err(VolumeError(format!(
                "{name} has the option \"{option}\", as for NFS or a bound folder; only a volume without options works"
            )));
        }
        Ok(Some(Volume {
            labels: volume.labels.into_iter().collect(),
            is_prunable: volume.options.is_empty(),
            path: pooled.as_ref().map_or(volume.mountpoint.into(), |pooled| pooled.path().into()),
            pooled,
        }))
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Volume> {
        self.find(name).await?.ok_or_else(|| VolumeError(format!("there is no volume {name}")))
    }

    /// A volume that exists stays as it is.
    pub(crate) async fn create(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
    ) -> Result<Volume> {
        self.create_with(name, labels, None).await
    }

    /// Creates a volume that works like any other, but that no prune deletes. A volume that exists stays as it is.
    pub(super) async fn create_unprunable(
        &self,
        name: &str,
        mut labels: BTreeMap<String, String>,
    ) -> Result<Volume> {
        // With one of these labels, `up --yes` of 0.7.0 would take the option for a changed definition, and delete the data.
        labels.remove(labels::DECLARED);
        labels.remove(labels::COMPOSE_HASH);

        let volume = self.create_with(name, labels, Some(unprunable_options())).await?;
        let folder = volume.path.clone();
        on_thread(move || Ok(sync_options(&folder)?)).await?;
        Ok(volume)
    }

    /// Creates the volume that gets the data of a move or a restore. Its containers may come days later.
    ///
    /// An anonymous volume stays prunable, because nobody would find it after its last container. It is parked instead.
    pub(super) async fn create_destination(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
    ) -> Result<Volume> {
        if is_hash(name) {
            self.create(name, labels).await
        } else {
            self.create_unprunable(name, labels).await
        }
    }

    async fn create_with(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        driver_opts: Option<HashMap<String, String>>,
    ) -> Result<Volume> {
        if let Some(volume) = self.find(name).await? {
            return Ok(volume);
        }
        let request = VolumeCreateRequest {
            name: Some(name.to_owned()),
            labels: Some(labels.into_iter().collect()),
            driver_opts,
            ..Default::default()
        };
        self.engine.create_volume(request).await?;
        self.get(name).await
    }

    pub(crate) async fn remove(&self, name: &str) -> Result {
        Ok(found(self.engine.remove_volume(name, None::<RemoveVolumeOptions>).await).map(drop)?)
    }

    /// The bytes that are free for a new volume.
    pub(super) async fn free(&self) -> Result<u64> {
        let root = self.engine.info().await?.docker_root_dir.unwrap_or_default();
        let disk = rustix::fs::statvfs(Path::new(&root).join("volumes"));
        let disk =
            disk.map_err(|error| VolumeError(format!("the agent can't use {root}: {error}")))?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    pub(super) async fn user_range(&self) -> Result<UserRange> {
        let info = self.engine.info().await?;
        if !remaps_users(&info) {
            return Ok(UserRange::default());
        }
        let root = info.docker_root_dir.as_deref().unwrap_or_default();
        let range = remapped_root(&info).map(|(uid, gid)| {
            let is_whole = |file, id| {
                std::fs::read_to_string(file).is_ok_and(|text| has_whole_range(&text, id))
            };
            UserRange {
                uid,
                gid,
                is_split: !is_whole("/etc/subuid", uid) || !is_whole("/etc/subgid", gid),
            }
        });
        range.ok_or_else(|| {
            VolumeError(format!("the Engine remaps users, but {root} names no range"))
        })
    }

    pub(crate) async fn users(&self, volume: &str) -> Result<Vec<User>> {
        let filters = Some([("volume".to_owned(), vec![volume.to_owned()])].into());
        let options = ListContainersOptions { all: true, filters, ..Default::default() };
        let users =
            self.engine.list_containers(Some(options)).await?.into_iter().map(|container| User {
                name: container
                    .names
                    .iter()
                    .flatten()
                    .take(1)
                    .map(|name| name.trim_start_matches('/'))
                    .collect(),
                runs: !matches!(
                    container.state,
                    Some(State::CREATED | State::EXITED | State::STOPPED | State::DEAD)
                ),
                is_foreign: !container.labels.is_some_and(|all| all.contains_key(labels::NODE)),
            });
        Ok(users.collect())
    }

    /// Fails if a container has the volume that `counts`.
    pub(super) async fn check_unused(&self, volume: &str, counts: fn(&User) -> bool) -> Result {
        match self.users(volume).await?.into_iter().find(counts) {
            Some(User { name, .. }) => {
                Err(VolumeError(format!("the container {name} uses {volume}")))
            }
            None => Ok(()),
        }
    }

    /// Deletes a volume that data has arrived in. Another one with such a name stays.
    pub(super) async fn discard(&self, name: &str) -> Result {
        match self.find(name).await? {
            Some(volume) if volume.labels.contains_key(INCOMING) => self.remove(name).await,
            // After a power cut, the Engine may have the folder without its labels.
            Some(volume) if !volume.has_data()? => self.remove(name).await,
            Some(_) => Err(VolumeError(format!("Portolan has not created {name}"))),
            None => Ok(()),
        }
    }

    /// Creates the volume `old` for the old data of `volume`.
    async fn create_old(&self, volume: &str, old: &str) -> Result<Volume> {
        self.create_unprunable(old, [(OLD.to_owned(), volume.to_owned())].into()).await
    }

    /// Moves the folder of a volume to a new one for old data.
    async fn move_to_old(&self, from: &Volume, volume: &str, old: &str) -> Result<Volume> {
        let new = self.create_old(volume, old).await?;
        if new.has_data()? {
            return Err(VolumeError(format!("there is a volume {old} already")));
        }
        from.exchange(&new).await.map(|()| new)
    }

    pub(crate) async fn set_aside(&self, name: &str) -> Result {
        self.set_aside_as(name, &old_name(name, time::wall_seconds())).await
    }

    /// Removes a volume. Its data, if it has any, stays in a new volume with the name `old`.
    pub(crate) async fn set_aside_as(&self, name: &str, old: &str) -> Result {
        let Some(volume) = self.find(name).await? else { return Ok(()) };
        volume.check_movable(name)?;
        self.check_unused(name, |_| true).await?;
        if volume.has_data()? {
            self.move_to_old(&volume, name, old).await?;
            tracing::info!(name, old, "a volume that is out of date has got another name");
        }
        self.remove(name).await
    }

    /// Earlier data never passes through the incoming volume, which may be deleted at any step. So the new data
    /// first gets the name for the old data, and then the two change places.
    pub(super) async fn install(&self, pool: &Pool, installation: Installation) -> Result {
        if let Some(volume) = self.find(&installation.volume).await? {
            if let Some(gate) = volume.gate() {
                return Box::pin(self.install_in_pool(pool, gate, &volume, &installation)).await;
            }
            volume.check_movable(&installation.volume)?;
        }

        let Installation { volume: name, incoming, inode, labels, old } = installation;
        let holding = async |name: &str| match self.find(name).await? {
            Some(volume) if volume.inode()? == inode => Ok::<_, VolumeError>(Some(volume)),
            _ => Ok(None),
        };
        if holding(&name).await?.is_none() {
            self.check_unused(&name, |user| user.runs).await?;
            let (arrived, renamed) = (holding(&incoming).await?, holding(&old).await?);
            let Some(mut new) = renamed.clone().or(arrived) else {
                return Err(VolumeError(format!(
                    "the data that has arrived in {incoming} is gone"
                )));
            };
            let volume = self.create_destination(&name, labels).await?;
            volume.inherit_note()?;
            if renamed.is_none() && volume.has_data()? {
                new = self.move_to_old(&new, &name, &old).await?;
            }
            new.exchange(&volume).await?;
        }
        self.get(&name).await?.stamp_as_current().await?;
        self.discard(&incoming).await
    }

    async fn install_in_pool(
        &self,
        pool: &Pool,
        gate: &Path,
        volume: &Volume,
        installation: &Installation,
    ) -> Result {
        let refill = Refill::new(gate, &volume.path, installation);
        let mut result = Ok(());
        if !refill.is_done()? {
            result = self.refill(pool, volume, installation, &refill).await;
        }

        let tidied = on_thread(move || Ok(refill.tidy()?)).await;
        result.and(tidied)?;
        self.discard(&installation.incoming).await
    }

    async fn refill(
        &self,
        pool: &Pool,
        volume: &Volume,
        installation: &Installation,
        refill: &Refill,
    ) -> Result {
        let Installation { volume: name, incoming, inode, old, .. } = installation;
        self.check_unused(name, |user| user.runs).await?;
        let arrived = match self.find(incoming).await? {
            Some(arrived) if arrived.inode()? == *inode => arrived.path,
            _ => {
                return Err(VolumeError(format!(
                    "the data that has arrived in {incoming} is gone"
                )));
            }
        };

        make_room(pool, &arrived).await?;
        let staging = refill.clone();
        on_thread(move || staging.stage(&arrived)).await?;

        if volume.has_data()? {
            let kept = self.create_old(name, old).await?;
            kept.check_movable(old)?;
            if !kept.has_data()? {
                let keeping = refill.clone();
                on_thread(move || keeping.keep_former(&kept.path)).await?;
            } else if kept.labels.get(OLD) != Some(name) {
                // With that label, it is the copy that an earlier attempt has made.
                return Err(VolumeError(format!("there is a volume {old} already")));
            }
        }

        // The copies may have taken long, and a container would keep the former folder.
        self.check_unused(name, |user| user.runs).await?;
        let exchanging = refill.clone();
        on_thread(move || Ok(exchanging.exchange()?)).await
    }
}

/// The options with which 0.7.0 has kept the volume with this folder from prunes.
fn bound_to_itself(folder: &str) -> HashMap<String, String> {
    let options = [("type", "none"), ("o", "bind"), ("device", folder)];
    options.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// Whether the Engine runs with `userns-remap`.
pub fn remaps_users(info: &bollard::models::SystemInfo) -> bool {
    info.security_options.iter().flatten().any(|option| option == "name=userns")
}

/// Such an Engine keeps its data in a folder with the name `UID.GID`.
pub fn remapped_root(info: &bollard::models::SystemInfo) -> Option<(u32, u32)> {
    let (uid, gid) = info.docker_root_dir.as_ref()?.rsplit('/').next()?.split_once('.')?;
    uid.parse().ok().zip(gid.parse().ok())
}
