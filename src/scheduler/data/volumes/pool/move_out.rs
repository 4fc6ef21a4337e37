//! Moves data out of the pool, when its standby ends.
//!
//! Each copy waits on the file system of its final place: in a volume of its own, or beside its path. A note lists the
//! copies before they are made, so that none is forgotten when the conversion is given up.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use engines::files::hash;
use fleet_types::standby::{Conversion, Direction, Part, Standby};
use serde::{Deserialize, Serialize};

use super::docker::{inspect_volume, is_bound_to, labels_of};
use super::fault::{Fault, Result};
use super::job::Job;
use super::layout::{TARGET, names, place_of};
use super::old_data::{delete_live, keep_live};
use super::own_path::{create_parents, is_placeholder, resolve, vacate};
use super::{disk, room};
use crate::files::{beside, remove_all};
use crate::volumes::Shelf;

/// The name of the note.
const LEAVING: &str = "leaving";
/// With this label, the Engine treats a volume as anonymous.
const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

/// The copies of one conversion.
#[derive(Default, Serialize, Deserialize)]
struct Leaving {
    conversion: u64,
    /// The final place of each, by its place in the subvolume.
    copies: BTreeMap<PathBuf, Destination>,
    is_complete: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Destination {
    Path(PathBuf),
    Volume(String),
    Anonymous { volume: String, service: String, number: u32, target: String },
}

impl Leaving {
    fn waiting_path(&self, path: &Path) -> PathBuf {
        beside(path, &format!("{LEAVING}-{:016x}", self.conversion))
    }

    fn waiting_volume(&self, volume: &str) -> String {
        format!("{volume}.{LEAVING}-{:016x}", self.conversion)
    }

    fn plan(live: &Path, conversion: &Conversion) -> Result<Self> {
        let mut leaving = Self { conversion: conversion.id, ..Self::default() };
        for part in &conversion.parts {
            let place = place_of(part)?;
            match part {
                Part::Path(path) => {
                    let path = resolve(Path::new(path)).map_err(|fault| fault.about(part))?;
                    leaving.copies.insert(place, Destination::Path(path));
                }
                Part::Volume(name) => {
                    leaving.copies.insert(place, Destination::Volume(name.clone()));
                }
                Part::Anonymous { service, .. } => leaving.plan_anonymous(live, &place, service)?,
            }
        }
        Ok(leaving)
    }

    fn plan_anonymous(&mut self, live: &Path, place: &Path, service: &str) -> Result {
        for number in names(&live.join(place))?.iter().filter_map(|name| name.parse::<u32>().ok()) {
            let replica = place.join(number.to_string());
            for name in names(&live.join(&replica))? {
                let place = replica.join(name);
                if live.join(&place).is_dir() {
                    let target = fs::read_to_string(live.join(&place).with_extension(TARGET))?;
                    let volume =
                        hash(format!("{}/{}", self.conversion, place.display()).as_bytes());
                    let service = service.to_owned();
                    self.copies
                        .insert(place, Destination::Anonymous { volume, service, number, target });
                }
            }
        }
        Ok(())
    }
}

impl Job {
    fn leaving(&self) -> Result<Option<Leaving>> {
        Ok(disk::read_json(&self.notes.join(LEAVING))?)
    }

    pub(super) async fn copy_out(&self, record: &Standby, conversion: &Conversion) -> Result {
        if self
            .leaving()?
            .is_some_and(|known| known.conversion == conversion.id && known.is_complete)
        {
            return Ok(());
        }
        self.discard_leaving().await?;
        self.check_closed().await?;
        let shelf = Shelf::connect()?;
        self.remove_containers(&shelf, conversion).await?;
        // A container that holds a volume has to fail this step, because the next one can't be given up.
        for volume in self.bound_volumes(&shelf).await? {
            self.free_volume(&shelf, &volume).await?;
        }

        // A standby whose first conversion has failed has no data.
        let live = if conversion.parts.is_empty() {
            PathBuf::new()
        } else {
            self.live(record.epoch).await?
        };
        let mut leaving = Leaving::plan(&live, conversion)?;
        disk::write_json(&self.notes.join(LEAVING), &leaving)?;
        for (place, destination) in &leaving.copies {
            let waiting = match destination {
                Destination::Path(path) => {
                    self.check_movable(path).await.map_err(|fault| fault.about(path.display()))?;
                    create_parents(path)?;
                    leaving.waiting_path(path)
                }
                Destination::Volume(volume) | Destination::Anonymous { volume, .. } => {
                    let waiting = leaving.waiting_volume(volume);
                    shelf.create_unprunable(&waiting, BTreeMap::new()).await?.path
                }
            };
            room::copy_out(&live.join(place), &waiting).await?;
        }
        leaving.is_complete = true;
        Ok(disk::write_json(&self.notes.join(LEAVING), &leaving)?)
    }

    pub(super) async fn finish_out(&self, record: &Standby, conversion: &Conversion) -> Result {
        let home = self.home().await?;
        let epoch = home.as_ref().map(super::layout::Home::live_epoch).transpose()?.flatten();
        let shelf = Shelf::connect()?;

        // A pool on a disk that is not mounted looks like none. The copies may then be all that is left of the data.
        if home.is_none() && self.leaving()?.is_some() {
            return Err(Fault::failed(
                "the pool is missing; mount the disk that has it".to_owned(),
            ));
        }

        // The writable data goes last, so without it all copies have their place.
        if let Some((home, epoch)) = home.as_ref().zip(epoch) {
            self.check_closed().await?;
            let known = self.leaving()?;
            if !known.is_some_and(|known| known.conversion == conversion.id && known.is_complete) {
                // This host has taken over since the copies were made.
                self.copy_out(record, conversion).await?;
            }
            let leaving = self.leaving()?.unwrap_or_default();
            for destination in leaving.copies.values() {
                self.install(&shelf, record, &leaving, destination).await?;
            }
            for volume in self.bound_volumes(&shelf).await? {
                self.free_volume(&shelf, &volume).await?;
                shelf.remove(&volume).await?;
            }
            self.free_paths()?;
            match conversion.direction {
                Direction::Purge => delete_live(home, epoch).await?,
                _ => keep_live(home, epoch)?,
            }
        }

        if let Some(home) = &home {
            self.tidy_old_data(home).await?;
        }
        self.discard_leaving().await
    }

    async fn install(
        &self,
        shelf: &Shelf,
        record: &Standby,
        leaving: &Leaving,
        destination: &Destination,
    ) -> Result {
        match destination {
            Destination::Path(path) => {
                let waiting = leaving.waiting_path(path);
                if waiting.exists() {
                    vacate(path)?;
                    disk::rename(&waiting, path)?;
                } else if !path.exists() || is_placeholder(path)? {
                    // The next attempt copies the data again.
                    remove_all(&self.notes.join(LEAVING))?;
                    return Err(Fault::failed(format!("{} was removed", waiting.display())));
                }
                Ok(())
            }
            Destination::Volume(name) => {
                self.install_volume(shelf, leaving, name, labels_of(record, name)).await
            }
            Destination::Anonymous { volume, service, number, target } => {
                let labels = [(ANONYMOUS_LABEL.to_owned(), String::new())].into();
                self.install_volume(shelf, leaving, volume, labels).await?;
                Ok(self.seeds(service, *number).add([(target.clone(), volume.clone())].into())?)
            }
        }
    }

    async fn install_volume(
        &self,
        shelf: &Shelf,
        leaving: &Leaving,
        name: &str,
        labels: BTreeMap<String, String>,
    ) -> Result {
        let waiting_name = leaving.waiting_volume(name);
        let Some(waiting) = shelf.find(&waiting_name).await? else {
            // The next attempt copies the data again.
            remove_all(&self.notes.join(LEAVING))?;
            return Err(Fault::failed(format!("the volume {waiting_name} was removed")));
        };
        // The rename below takes the folder away, which marks this step as done.
        if !waiting.path.exists() {
            return Ok(());
        }

        if let Some(volume) = inspect_volume(shelf, name).await? {
            self.free_volume(shelf, name).await?;
            if is_bound_to(&volume, &self.gate()) {
                shelf.remove(name).await?;
            } else {
                shelf.set_aside(name).await?;
            }
        }
        let volume = shelf.create_destination(name, labels).await?;
        volume.stamp_as_current().await?;
        fs::rename(&waiting.path, &volume.path)?;
        Ok(disk::sync_all(&volume.path)?)
    }

    async fn discard_leaving(&self) -> Result {
        let Some(mut leaving) = self.leaving()? else { return Ok(()) };
        leaving.is_complete = false;
        // A full disk may be why the copies are discarded.
        drop(disk::write_json(&self.notes.join(LEAVING), &leaving));

        let shelf = Shelf::connect()?;
        for destination in leaving.copies.values() {
            match destination {
                Destination::Path(path) => remove_all(&leaving.waiting_path(path))?,
                Destination::Volume(volume) | Destination::Anonymous { volume, .. } => {
                    shelf.remove(&leaving.waiting_volume(volume)).await?;
                }
            }
        }
        Ok(remove_all(&self.notes.join(LEAVING))?)
    }

    pub(super) async fn discard_copies(&self) -> Result {
        self.discard_leaving().await?;
        self.discard_incoming().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_purge_copies_out_the_volume_that_it_has_to_keep() {
        let parts = [Part::Volume("undeclared".to_owned())].into();
        let conversion = Conversion { direction: Direction::Purge, parts, ..Conversion::default() };

        let leaving = Leaving::plan(Path::new("/live"), &conversion).unwrap();
        let copy = leaving.copies.get(Path::new("volumes/undeclared"));
        assert!(matches!(copy, Some(Destination::Volume(name)) if name == "undeclared"));
    }
}
