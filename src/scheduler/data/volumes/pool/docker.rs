//! The Engine's volumes and containers that have to do with a dataset.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use bollard::models::{
    ContainerSummary, ContainerSummaryStateEnum as State, Volume, VolumeCreateRequest,
};
use bollard::query_parameters::{
    ListContainersOptions, ListVolumesOptions, RemoveContainerOptions,
};
use engines::found;
use fleet_types::labels;
use fleet_types::standby::Standby;

use super::fault::{Fault, Result};
use super::gate::bind_options;
use super::job::Job;
use super::mounts::Mount;
use crate::files::present;
use crate::volumes::shelf::{Shelf, sync_options};

pub(super) fn label<'a>(container: &'a ContainerSummary, name: &str) -> Option<&'a str> {
    container.labels.as_ref()?.get(name).map(String::as_str)
}

pub(super) fn is_alive(container: &ContainerSummary) -> bool {
    !matches!(container.state, Some(State::CREATED | State::EXITED | State::STOPPED | State::DEAD))
}

pub(super) fn name_of(container: &ContainerSummary) -> &str {
    container.names.iter().flatten().next().map_or("", |name| name.trim_start_matches('/'))
}

/// The containers that pass a filter of the Engine, also the stopped ones.
pub(super) async fn containers(
    shelf: &Shelf,
    (kind, value): (&str, &str),
) -> Result<Vec<ContainerSummary>> {
    let filters = Some(HashMap::from([(kind.to_owned(), vec![value.to_owned()])]));
    let options = ListContainersOptions { all: true, filters, ..Default::default() };
    Ok(shelf.engine.list_containers(Some(options)).await?)
}

/// Removes a stopped container. Its volumes stay.
pub(super) async fn remove_container(shelf: &Shelf, container: &ContainerSummary) -> Result {
    let id = container.id.as_deref().unwrap_or_default();
    found(shelf.engine.remove_container(id, None::<RemoveContainerOptions>).await)?;
    Ok(())
}

pub(super) async fn volumes(shelf: &Shelf) -> Result<Vec<Volume>> {
    Ok(shelf.engine.list_volumes(None::<ListVolumesOptions>).await?.volumes.unwrap_or_default())
}

pub(super) async fn inspect_volume(shelf: &Shelf, name: &str) -> Result<Option<Volume>> {
    Ok(found(shelf.engine.inspect_volume(name).await)?)
}

/// Whether a volume is bound to this folder, or to one inside it.
pub(super) fn is_bound_to(volume: &Volume, folder: &Path) -> bool {
    volume.options.get("device").is_some_and(|device| Path::new(device).starts_with(folder))
}

/// Creates a volume that is bound to a folder. Removing it deletes no data.
pub(super) async fn bind_volume(
    shelf: &Shelf,
    name: &str,
    folder: &Path,
    labels: BTreeMap<String, String>,
) -> Result {
    let request = VolumeCreateRequest {
        name: Some(name.to_owned()),
        driver_opts: Some(bind_options(folder).into_iter().collect()),
        labels: Some(labels.into_iter().collect()),
        ..Default::default()
    };
    // The Engine answers with the existing volume if the name is taken.
    let volume = shelf.engine.create_volume(request).await?;
    if !is_bound_to(&volume, folder) {
        return Err(Fault::failed(format!("there is another volume {name} already")));
    }
    // Without its options, it would be a plain, empty volume.
    Ok(sync_options(Path::new(&volume.mountpoint))?)
}

fn is_same_folder(one: &Path, other: &Path) -> io::Result<bool> {
    let (one, other) = (present(fs::metadata(one))?, present(fs::metadata(other))?);
    let both = one.zip(other);
    Ok(both.is_some_and(|(one, other)| (one.dev(), one.ino()) == (other.dev(), other.ino())))
}

/// The labels that a named volume gets when a container first needs it.
pub(super) fn labels_of(record: &Standby, volume: &str) -> BTreeMap<String, String> {
    let mut all = record.labels.get(volume).cloned().unwrap_or_default();
    all.insert(labels::COMPOSE_VERSION.to_owned(), labels::REFERENCE_VERSION.to_owned());
    all.insert(labels::DECLARED.to_owned(), "true".to_owned());
    all
}

impl Job {
    /// The containers of the project on this host.
    pub(super) async fn containers(&self, shelf: &Shelf) -> Result<Vec<ContainerSummary>> {
        let filter = format!("{}={}", labels::PROJECT, self.dataset.project);
        containers(shelf, ("label", &filter)).await
    }

    /// Removes the project's stopped containers that have a volume. Fails if any other container has it.
    pub(super) async fn free_volume(&self, shelf: &Shelf, volume: &str) -> Result {
        for holder in containers(shelf, ("volume", volume)).await? {
            if is_alive(&holder) || label(&holder, labels::PROJECT) != Some(&self.dataset.project) {
                let name = name_of(&holder);
                return Err(Fault::failed(format!(
                    "the container {name} uses {volume}; remove that container"
                )));
            }
            remove_container(shelf, &holder).await?;
        }
        Ok(())
    }

    /// Makes sure that the volume with this name leads through the gate. A plain one becomes old data.
    pub(super) async fn bind_through_gate(
        &self,
        shelf: &Shelf,
        record: &Standby,
        name: &str,
        place: &Path,
    ) -> Result {
        let folder = self.gate().join(place);
        match inspect_volume(shelf, name).await? {
            Some(volume) if is_bound_to(&volume, &folder) => return Ok(()),
            Some(_) => {
                self.free_volume(shelf, name).await?;
                shelf.set_aside(name).await?;
            }
            None => {}
        }
        bind_volume(shelf, name, &folder, labels_of(record, name)).await
    }

    /// Removes the volumes that the Engine still has mounted on former data, as after its crash. It doesn't mount a volume
    /// again, so containers would run on old data, or on a deleted subvolume.
    pub(super) async fn remove_stale_volumes(&self, shelf: &Shelf, live: &Path) -> Result {
        let mounts = Mount::all()?;
        for volume in volumes(shelf).await? {
            let device = volume.options.get("device").map(Path::new);
            if let Some(place) = device.and_then(|device| device.strip_prefix(self.gate()).ok())
                && let Some(point) = present(fs::canonicalize(&volume.mountpoint))?
                && mounts.iter().any(|mount| mount.point == point)
                && !is_same_folder(&point, &live.join(place))?
            {
                self.free_volume(shelf, &volume.name).await?;
                shelf.remove(&volume.name).await?;
            }
        }
        Ok(())
    }

    /// The names of the volumes that lead through the project's gate.
    pub(super) async fn bound_volumes(&self, shelf: &Shelf) -> Result<Vec<String>> {
        let gate = self.gate();
        let bound = volumes(shelf).await?.into_iter().filter(|volume| is_bound_to(volume, &gate));
        Ok(bound.map(|volume| volume.name).collect())
    }

    /// Removes those of them that no container has, unless a later standby of the project is open.
    pub(super) async fn remove_unused_volumes(&self, shelf: &Shelf) -> Result {
        if self.gate().exists() {
            return Ok(());
        }
        for name in self.bound_volumes(shelf).await? {
            if shelf.users(&name).await?.is_empty() {
                shelf.remove(&name).await?;
            }
        }
        Ok(())
    }
}
