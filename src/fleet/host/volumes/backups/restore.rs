//! Gives a service the data of a backup.
//!
//! All parts are first brought beside their places, while the service may run. Then each changes places with the present data.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use base::time;
use engines::backups::{Event, ServiceData, folder_of};
use engines::files::hash;
use engines::volumes::{Installation, Packed, Result, UserRange, VolumeError, on_thread};
use fleet_types::backups::Part;
use fleet_types::volumes::old_name;
use rustix::fs::{CWD, RenameFlags};

use super::super::archive::{Owners, Reading, pack_for, unpack};
use super::super::paths;
use super::super::shelf::INCOMING;
use super::containers::Container;
use super::save::RANGE_FILE;
use super::worker::Working;
use crate::files::{beside, present, remove_all};

/// The restored anonymous volumes of a service that has no container on this host yet. Its first one takes them.
pub(crate) struct Seeds(PathBuf);

impl Seeds {
    /// `files` is the folder with the files of projects.
    pub(crate) fn of(files: &Path, project: &str, service: &str) -> Self {
        Self(files.join("restored").join(hash(format!("{project}/{service}").as_bytes())))
    }

    /// The names of the volumes, by their paths in the container.
    pub(crate) fn read(&self) -> io::Result<BTreeMap<String, String>> {
        Ok(present(fs::read(&self.0))?
            .map(|text| serde_json::from_slice(&text))
            .transpose()?
            .unwrap_or_default())
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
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
    pub(super) async fn restore(&mut self, data: &ServiceData, id: &str) -> Result<Vec<String>> {
        let (fetched, mut arrived) =
            (self.folder_for(data).await?.join("fetched"), Arrived::default());
        delete(fetched.clone()).await?;
        let result = async {
            self.server.attend(self.restic.restore(id, &fetched)).await?;
            if data.parts.contains(&Part::Output) {
                return self.hand_over(data, content(&fetched, &folder_of(&Part::Output))?).await;
            }
            self.bring(data, &fetched, &mut arrived).await?;
            self.install(data, &arrived).await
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
        let file =
            self.frozen_list.with_file_name(format!("{}-{}.output", data.project, data.service));
        tokio::fs::copy(output, &file).await?;
        Ok(vec![format!(
            "the output of the command is in {}. Load it into the service, and delete it",
            file.display()
        )])
    }

    async fn bring(&self, data: &ServiceData, fetched: &Path, arrived: &mut Arrived) -> Result {
        let from: UserRange = serde_json::from_slice(&fs::read(content(fetched, RANGE_FILE)?)?)
            .map_err(io::Error::from)?;
        let to = if data.has_host_ids { from } else { self.shelf.user_range().await? };
        let (owners, now) = (Owners::new(from, to)?, time::wall_seconds());
        let anonymous = Container::of(&self.shelf.engine, &data.name())
            .await?
            .map(|own| own.anonymous_volumes());
        for part in &data.parts {
            let source = content(fetched, &folder_of(part))?;
            let volume = match (part, &anonymous) {
                (Part::Volume(name), _) => name.clone(),
                (Part::Anonymous(target), Some(present)) => {
                    let gone = || {
                        VolumeError(format!(
                            "the service no longer has an anonymous volume at {target}"
                        ))
                    };
                    present.get(target).ok_or_else(gone)?.clone()
                }
                (Part::Anonymous(target), None) => arrived
                    .seeds
                    .entry(target.clone())
                    .or_insert_with(|| hash(&time::random().to_le_bytes()))
                    .clone(),
                (Part::Path(path), _) => {
                    let path = PathBuf::from(path);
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
                .create(&incoming, [(INCOMING.to_owned(), volume.clone())].into())
                .await?
                .path;
            let inode =
                on_thread(move || bring_volume(&source, &folder, (from != to).then_some(owners)))
                    .await?;
            let (labels, old) =
                (data.labels.get(&volume).cloned().unwrap_or_default(), old_name(&volume, now));
            arrived.volumes.push(Installation { volume, incoming, inode, labels, old });
        }
        Ok(())
    }

    async fn install(&mut self, data: &ServiceData, arrived: &Arrived) -> Result<Vec<String>> {
        let (engine, mut places) = (&self.shelf.engine, arrived.paths.clone());
        for installation in &arrived.volumes {
            places.extend(self.shelf.find(&installation.volume).await?.map(|volume| volume.path));
        }
        let mut services = Container::services(&Container::using(engine, &places, true).await?);
        services.insert(data.name());
        self.server.report(Event::Stop(services)).await?;
        if let Some(user) =
            Container::using(engine, &places, true).await?.iter().find(|user| user.is_alive())
        {
            return Err(VolumeError(format!(
                "the container {} uses the data; stop it",
                user.name()
            )));
        }
        if data.parts.len() > 1 {
            self.server.report(Event::Replacing).await?;
        }
        let mut earlier = Vec::new();
        for path in arrived.paths.clone() {
            earlier.extend(on_thread(move || install_path(&path)).await?);
        }
        if !arrived.seeds.is_empty() {
            Seeds::of(self.files, &data.project, &data.service).write(&arrived.seeds)?;
        }
        for installation in &arrived.volumes {
            self.shelf.install(installation.clone()).await?;
            earlier.extend(
                self.shelf
                    .find(&installation.old)
                    .await?
                    .map(|_| format!("the volume {}", installation.old)),
            );
        }
        self.server.report(Event::Resume).await?;
        Ok(earlier.iter().map(|name| format!("the earlier data stays as {name}")).collect())
    }
}

async fn delete(path: PathBuf) -> Result {
    on_thread(move || Ok(remove_all(&path)?)).await
}

/// A name in a backup. Another host may have written that, so no link on the way to it counts.
fn content(fetched: &Path, name: &str) -> Result<PathBuf> {
    let path = fetched.join(name);
    let is_plain =
        path.canonicalize().is_ok_and(|real| real == path) && (path.is_dir() || path.is_file());
    if is_plain { Ok(path) } else { Err(VolumeError(format!("the backup lacks {name}"))) }
}

/// Copies a file or a folder into an empty folder.
fn copy(source: &Path, to: &File, owners: Owners) -> Result<Packed> {
    let ((reader, writer), source) = (io::pipe()?, paths::open(source)?);
    std::thread::scope(|scope| {
        let packing =
            scope.spawn(|| pack_for(owners, &source, BufWriter::new(writer), Reading::Plain));
        unpack(BufReader::new(reader), to, true)?;
        Ok(packing.join().map_err(|_panic| VolumeError("a thread has failed".to_owned()))??)
    })
}

/// Fills the empty folder of a volume, and returns its inode.
fn bring_volume(source: &Path, folder: &Path, owners: Option<Owners>) -> Result<u64> {
    if owners.is_some() || fs::rename(source, folder).is_err() {
        copy(source, &File::open(folder)?, owners.unwrap_or_default())?;
    }
    rustix::fs::syncfs(File::open(folder)?).map_err(io::Error::from)?;
    Ok(fs::metadata(folder)?.ino())
}

fn waiting(path: &Path) -> PathBuf {
    beside(path, "restored")
}

/// Returns the path without links.
fn bring_path(source: &Path, path: &Path, owners: Owners) -> Result<PathBuf> {
    let facts = paths::look(path, UserRange::default())?;
    if is_disk(&facts.real) && !facts.kind.is_free() {
        return Err(VolumeError(format!(
            "{} is the top of a disk, so it can't be replaced; move its content away",
            path.display()
        )));
    }
    let waiting = waiting(&facts.real);
    remove_all(&waiting)?;
    paths::receive(&waiting, source.is_dir(), |root| copy(source, root, owners))?;
    paths::confirm(&waiting)?;
    Ok(facts.real)
}

fn is_disk(path: &Path) -> bool {
    let device =
        |path: &Path| fs::metadata(path).ok().filter(fs::Metadata::is_dir).map(|found| found.dev());
    device(path).is_some_and(|own| Some(own) != path.parent().and_then(device))
}

/// Returns the name of the earlier data, if there was any. That never has the name which a later attempt deletes.
fn install_path(path: &Path) -> Result<Option<String>> {
    let (new, mut earlier) = (waiting(path), None);
    if is_disk(path) {
        paths::receive(path, true, |root| copy(&new, root, Owners::default()))?;
    } else if path.exists() && fs::remove_dir(path).is_err() {
        let old = earlier.insert(old_name(&path.to_string_lossy(), time::wall_seconds()));
        paths::rename_to_new(&new, Path::new(old))?;
        let exchanged =
            rustix::fs::renameat_with(CWD, old.as_str(), CWD, path, RenameFlags::EXCHANGE);
        exchanged.map_err(|error| {
            VolumeError(format!(
                "{} can't be replaced: {error}. The backup is in {old}",
                path.display()
            ))
        })?;
    } else {
        paths::rename_to_new(&new, path)?;
    }
    paths::confirm(path)?;
    File::open(path.parent().unwrap_or(path))?.sync_all()?;
    Ok(earlier)
}
