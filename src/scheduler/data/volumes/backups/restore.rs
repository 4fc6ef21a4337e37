//! Gives a service the data of a backup.
//!
//! All parts are first brought beside their places, while the service may run. Then each changes places with the present data.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use base::time;
use engines::backups::{
    Event, RANGE_FILE, Result, ServiceData, content, failure, folder_of, name_in_snapshot,
};
use engines::files::hash;
use engines::volumes::{Installation, UserRange, on_thread};
use fleet_types::backups::{Part, RestoreStep, Saved, size};
use fleet_types::volumes::old_name;

use super::super::archive::Owners;
use super::super::shelf::INCOMING;
use super::containers::Container;
use super::restore_paths::{below, bring_path, bring_volume, create_parents, waiting};
use super::room;
use super::worker::{Server, Working};
use crate::files::{present, remove_all};

/// The folder for a backup of which some is missing.
const PARTIAL: &str = "partial";
/// The extension of the folder with the seeds of a service's replicas.
const REPLICAS: &str = "replicas";
/// This file tells a copy that it has to become the primary, although its data is that of a replica.
const RESTORED: &str = ".portolan-restored";

/// The restored anonymous volumes of a service that has no container on this host yet. Its first one takes them.
/// A replica has its own when a conversion for `x-standby` has removed its container.
pub struct Seeds(PathBuf);

impl Seeds {
    /// `files` is the folder with the files of projects.
    pub fn of(files: &Path, project: &str, service: &str) -> Self {
        Self(files.join("restored").join(hash(format!("{project}/{service}").as_bytes())))
    }

    /// The seeds of one replica of this service.
    #[must_use]
    pub fn of_replica(&self, number: u32) -> Self {
        Self(self.0.with_extension(REPLICAS).join(number.to_string()))
    }

    /// The numbers of the replicas that have seeds.
    pub(crate) fn replicas(&self) -> io::Result<Vec<u32>> {
        let mut numbers = Vec::new();
        for entry in present(fs::read_dir(self.0.with_extension(REPLICAS)))?.into_iter().flatten() {
            if let Ok(number) = entry?.file_name().to_string_lossy().parse() {
                numbers.push(number);
            }
        }
        Ok(numbers)
    }

    /// Adds volumes. They replace those with the same paths.
    pub(crate) fn add(&self, mut volumes: BTreeMap<String, String>) -> io::Result<()> {
        if volumes.is_empty() {
            return Ok(());
        }
        let mut all = self.read()?;
        all.append(&mut volumes);
        self.write(&all)
    }

    /// The names of the volumes, by their paths in the container.
    ///
    /// # Errors
    ///
    /// If the record can't be read.
    pub fn read(&self) -> io::Result<BTreeMap<String, String>> {
        Ok(present(fs::read(&self.0))?
            .map(|text| serde_json::from_slice(&text))
            .transpose()?
            .unwrap_or_default())
    }

    /// Deletes the record, once the volumes have their data.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn remove(&self) -> io::Result<()> {
        remove_all(&self.0)
    }

    fn write(&self, volumes: &BTreeMap<String, String>) -> io::Result<()> {
        fs::create_dir_all(self.0.with_file_name(""))?;
        crate::files::write(&self.0, &serde_json::to_string(volumes)?)
    }
}

/// The parts that wait beside their places.
#[derive(Default)]
struct Arrived {
    volumes: Vec<Installation>,
    paths: Vec<PathBuf>,
    seeds: BTreeMap<String, String>,
}

impl Working<'_> {
    /// Deletes the working copies unless there is ample room for so many bytes, and fails if there is none then.
    pub(super) async fn make_room(&self, bytes: u64) -> Result {
        let copies = self.copies.clone();
        if room::is_short(&copies, bytes.saturating_mul(2)) {
            on_thread(move || Ok(room::drop_all(&copies)?)).await?;
        }
        let free = self.shelf.free().await?;
        if free < bytes {
            return Err(failure(format!(
                "the backup has {}, and the host has only {} free",
                size(bytes),
                size(free)
            )));
        }
        Ok(())
    }

    /// Fetches a backup, unless the services need the room meanwhile.
    pub(super) async fn fetch_guarded(
        &self,
        saved: &Saved,
        inside: Option<&str>,
        folder: &Path,
    ) -> Result {
        tokio::select! {
            result = self.restic.fetch(saved, inside, folder) => result,
            () = room::shortage(&self.copies) => Err(failure("the disk has become too full")),
        }
    }

    /// Where the data of a step is when all of it has arrived. It is not synced, so it counts only until the next boot.
    fn complete(&self, data: &ServiceData, step: &RestoreStep) -> Result<PathBuf> {
        let name = hash(&serde_json::to_vec(&(step, super::super::paths::boot_id()?))?);
        Ok(self.folder_for(data)?.join(room::FETCHED).join(name))
    }

    pub(super) async fn fetch(
        &self,
        server: &mut Server<'_>,
        data: &ServiceData,
        step: &RestoreStep,
    ) -> Result<PathBuf> {
        let complete = self.complete(data, step)?;
        let partial = complete.with_file_name(PARTIAL);
        delete(partial.clone()).await?;
        if !complete.exists() {
            let RestoreStep { saved, inside, .. } = step;
            // The size of a single path is unknown, and restic may fill some holes.
            let fetched = match self.make_room(saved.bytes()).await {
                Ok(()) if !saved.has_holes => {
                    server.attend(self.restic.fetch(saved, inside.as_deref(), &partial)).await
                }
                Err(full) if inside.is_none() => Err(full),
                _ => server.attend(self.fetch_guarded(saved, inside.as_deref(), &partial)).await,
            };
            let renamed = fetched.and_then(|()| Ok(fs::rename(&partial, &complete)?));
            delete(partial).await.and(renamed)?;
        }
        Ok(complete)
    }

    pub(super) async fn restore(
        &self,
        server: &mut Server<'_>,
        data: &ServiceData,
        step: &RestoreStep,
    ) -> Result<Vec<String>> {
        let complete = self.fetch(server, data, step).await?;
        // From here on, parts are moved out of it.
        let fetched = complete.with_file_name(PARTIAL);
        fs::rename(complete, &fetched)?;
        let mut arrived = Arrived::default();
        let result = async {
            if data.parts.contains(&Part::Output) {
                return self.hand_over(data, content(&fetched, folder_of(&Part::Output))?).await;
            }
            let earlier = if step.inside.is_some() {
                self.install_inside(server, data, step, &fetched).await?
            } else {
                self.bring(data, &fetched, &mut arrived).await?;
                self.install(server, data, step, &arrived).await?
            };
            server.report(Event::Resume).await?;

            let earlier = self.take_out_of_pool(data, earlier).await;
            Ok(earlier.iter().map(|name| format!("the earlier data stays as {name}")).collect())
        };
        let result = Box::pin(result).await;
        // What can't be deleted now goes with the next attempt.
        for volume in arrived.volumes {
            drop(self.shelf.discard(&volume.incoming).await);
        }
        for path in arrived.paths.iter().map(|path| waiting(path)).chain([fetched]) {
            drop(delete(path).await);
        }
        result
    }

    /// Only the user knows how to load the output of a command.
    async fn hand_over(&self, data: &ServiceData, output: PathBuf) -> Result<Vec<String>> {
        let file = self.folder.join(format!("{}-{}.output", data.project, data.service));
        tokio::fs::copy(output, &file).await?;
        Ok(vec![format!(
            "the output of the command is in {}. Load it into the service, and delete it",
            file.display()
        )])
    }

    /// How the owners of a fetched backup change on this host, if they do.
    pub(super) async fn owners(
        &self,
        data: &ServiceData,
        fetched: &Path,
    ) -> Result<Option<Owners>> {
        let from: UserRange = serde_json::from_slice(&fs::read(content(fetched, RANGE_FILE)?)?)?;
        let to = if data.has_host_ids { from } else { self.shelf.user_range().await? };
        Ok((from != to).then_some(Owners::new(from, to)?))
    }

    async fn bring(&self, data: &ServiceData, fetched: &Path, arrived: &mut Arrived) -> Result {
        let owners = self.owners(data, fetched).await?;
        let now = time::wall_seconds();
        let anonymous =
            Container::of(&self.shelf.engine, data).await?.map(|own| own.anonymous_volumes());
        for part in &data.parts {
            let source = content(fetched, folder_of(part))?;
            let volume = match (part, &anonymous) {
                (Part::Volume(name), _) => data.volume(name),
                (Part::Anonymous(target), Some(present)) => {
                    let gone = || {
                        failure(format!(
                            "the service no longer has an anonymous volume at {target}"
                        ))
                    };
                    present.get(target).ok_or_else(gone)?.clone()
                }
                (Part::Anonymous(_), None) if self.has_pooled_anonymous(data) => {
                    return Err(failure(
                        "with x-standby, anonymous volumes are restored only while the service has a container; \
                         run \"portolan compose up -d\" first",
                    ));
                }
                (Part::Anonymous(target), None) => arrived
                    .seeds
                    .entry(target.clone())
                    .or_insert_with(|| hash(&time::random().to_le_bytes()))
                    .clone(),
                (Part::Path(path), _) => {
                    let path = self.place_of(data, path)?;
                    self.make_room_at(&path, &source).await?;
                    arrived
                        .paths
                        .push(on_thread(move || bring_path(&source, &path, owners)).await?);
                    continue;
                }
                (Part::Output, _) => continue,
            };
            let incoming = format!("{volume}.restoring");
            self.shelf.discard(&incoming).await?;
            let folder = self
                .shelf
                .create_unprunable(&incoming, [(INCOMING.to_owned(), volume.clone())].into())
                .await?
                .path;
            let target = folder.clone();
            let inode = on_thread(move || bring_volume(&source, &target, owners)).await?;
            if part.is_per_copy() {
                on_thread(move || Ok(mark_as_restored(&folder)?)).await?;
            }
            let labels =
                part.volume().and_then(|name| data.labels.get(name)).cloned().unwrap_or_default();
            let old = old_name(&volume, now);
            arrived.volumes.push(Installation { volume, incoming, inode, labels, old });
        }
        Ok(())
    }

    async fn stop_users(
        &self,
        server: &mut Server<'_>,
        data: &ServiceData,
        places: &[PathBuf],
    ) -> Result {
        let engine = &self.shelf.engine;
        let mut services = Container::services(&Container::using(engine, places, true).await?);
        services.insert(data.name());
        server.report(Event::Stop(services)).await?;
        match Container::using(engine, places, true).await?.iter().find(|user| user.is_alive()) {
            Some(user) => {
                Err(failure(format!("the container {} uses the data; stop it", user.name())))
            }
            None => Ok(()),
        }
    }

    /// Replaces one file or folder in a part. Returns the name of the earlier one.
    async fn install_inside(
        &self,
        server: &mut Server<'_>,
        data: &ServiceData,
        step: &RestoreStep,
        fetched: &Path,
    ) -> Result<Vec<String>> {
        let container = Container::of(&self.shelf.engine, data).await?;
        let mut sources = self.sources(data, container.as_ref(), fetched).await?;
        let found = data.parts.first().and_then(|part| sources.remove_entry(part));
        let (part, folder) =
            found.ok_or_else(|| failure("the service no longer has that volume"))?;
        let source = content(fetched, name_in_snapshot(&part, step.inside.as_deref()))?;
        let owners = self.owners(data, fetched).await?;
        self.make_room_at(&folder, &source).await?;
        self.stop_users(server, data, std::slice::from_ref(&folder)).await?;
        let path = below(&folder, Path::new(step.inside.as_deref().unwrap_or_default()))?;
        create_parents(&source, &path, owners.is_some())?;
        let path = on_thread(move || bring_path(&source, &path, owners)).await?;
        Ok(Vec::from_iter(self.install_path(data, path, &step.spared).await?))
    }

    /// Returns the names of the earlier data.
    async fn install(
        &self,
        server: &mut Server<'_>,
        data: &ServiceData,
        step: &RestoreStep,
        arrived: &Arrived,
    ) -> Result<Vec<String>> {
        let mut places = arrived.paths.clone();
        for installation in &arrived.volumes {
            places.extend(self.shelf.find(&installation.volume).await?.map(|volume| volume.path));
        }
        self.stop_users(server, data, &places).await?;
        if data.parts.len() > 1 || !step.spared.is_empty() {
            server.report(Event::Replacing).await?;
        }
        let mut earlier = Vec::new();
        for path in arrived.paths.clone() {
            earlier.extend(self.install_path(data, path, &step.spared).await?);
        }
        if !arrived.seeds.is_empty() {
            Seeds::of(self.files, &data.project, &data.service).write(&arrived.seeds)?;
        }
        for installation in &arrived.volumes {
            self.shelf.install(self.pool, installation.clone()).await?;
            earlier.extend(
                self.shelf
                    .find(&installation.old)
                    .await?
                    .map(|_| format!("the volume {}", installation.old)),
            );
        }
        Ok(earlier)
    }
}

/// The file gets the owner of the volume, because a database may have to read all files there.
fn mark_as_restored(volume: &Path) -> io::Result<()> {
    let path = volume.join(RESTORED);
    remove_all(&path)?;
    let folder = fs::File::open(volume)?;
    let owner = folder.metadata()?;
    fchown(fs::File::create_new(path)?, Some(owner.uid()), Some(owner.gid()))?;
    folder.sync_all()
}

pub(super) async fn delete(path: PathBuf) -> Result {
    Ok(on_thread(move || Ok(remove_all(&path)?)).await?)
}
