//! Moves plain data into the pool.
//!
//! The copies wait in `incoming/ID` of the writable subvolume, so that putting them in place is a rename.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use base::time;
use bollard::models::ContainerSummary;
use engines::files::is_hash;
use fleet_types::labels;
use fleet_types::standby::{Conversion, Part, Standby};
use fleet_types::volumes::old_name;

use super::disk;
use super::docker::{self, inspect_volume, is_alive, is_bound_to, label, name_of};
use super::fault::{Fault, Result};
use super::gate::{create_folder, note_target};
use super::job::Job;
use super::layout::{Home, INCOMING, anonymous_name, names, parse_dataset, place_of};
use super::own_path::resolve;
use super::programs::run;
use super::room::Room;
use crate::files::remove_all;
use crate::volumes::{Parking, Protected, Seeds, Shelf, foreign_writer};

fn copies(live: &Path, conversion: &Conversion) -> PathBuf {
    live.join(INCOMING).join(format!("{:016x}", conversion.id))
}

impl Job {
    /// Removes the containers of the services. Their plain anonymous volumes become seeds for the next ones.
    pub(super) async fn remove_containers(&self, shelf: &Shelf, conversion: &Conversion) -> Result {
        let mut all = self.containers(shelf).await?;
        // The volumes of a replica's newest container count.
        all.sort_by_key(|container| container.created);
        for container in all {
            let service = label(&container, labels::COMPOSE_SERVICE).unwrap_or_default();
            let is_one_off = label(&container, labels::COMPOSE_ONE_OFF) == Some("True");
            if is_one_off || !conversion.services.contains(service) {
                continue;
            }
            if is_alive(&container) {
                let name = name_of(&container);
                return Err(Fault::failed(format!("the container {name} still runs")));
            }

            let mut plain = BTreeMap::new();
            let mut bound = Vec::new();
            for (target, name) in anonymous_volumes(&container) {
                match inspect_volume(shelf, &name).await? {
                    Some(volume) if is_bound_to(&volume, &self.gate()) => bound.push(name),
                    Some(_) => drop(plain.insert(target, name)),
                    None => {}
                }
            }
            let number = label(&container, labels::COMPOSE_NUMBER).and_then(|n| n.parse().ok());
            self.seeds(service, number.unwrap_or(1)).add(plain)?;
            let id = container.id.as_deref().unwrap_or_default();
            let removal = docker::remove_container(shelf, &container);
            Box::pin(Parking::protect_during(id, Protected::All, removal)).await?;
            for name in bound {
                drop(shelf.remove(&name).await); // another container of the replica may have it
            }
        }
        Ok(())
    }

    pub(super) fn seeds(&self, service: &str, number: u32) -> Seeds {
        Seeds::of(&self.folders().files, &self.dataset.project, service).of_replica(number)
    }

    /// The seeds of a service by replica. Those from a restore belong to the first one.
    fn all_seeds(&self, service: &str) -> Result<Vec<(u32, Seeds)>> {
        let restored = Seeds::of(&self.folders().files, &self.dataset.project, service);
        restored.of_replica(1).add(restored.read()?)?;
        restored.remove()?;
        Ok(restored.replicas()?.into_iter().map(|n| (n, restored.of_replica(n))).collect())
    }

    pub(super) async fn copy_in(&self, record: &Standby, conversion: &Conversion) -> Result {
        let shelf = Shelf::connect()?;
        self.check_paths(&shelf, conversion).await?;
        let (room, home) = self.needed_home().await?;
        if record.parts.is_empty() && home.live_epoch()?.is_none() {
            self.check_no_earlier_data(&room)?;
            run("btrfs subvolume create", &[&home.live(record.epoch)]).await?;
        }
        let live = self.live(record.epoch).await?;
        let complete = copies(&live, conversion);
        if complete.exists() {
            return Ok(disk::sync_all(&live)?);
        }

        self.remove_containers(&shelf, conversion).await?;
        remove_all(&live.join(INCOMING))?;
        let partial = complete.with_extension("partial");
        disk::create_private(&partial)?;
        for part in &conversion.parts {
            let copied = self.copy_part(&shelf, &room, part, &partial.join(place_of(part)?)).await;
            if let Err(fault) = copied {
                drop(remove_all(&partial));
                return Err(fault.about(part));
            }
        }
        disk::sync_all(&live)?;
        Ok(disk::rename(&partial, &complete)?)
    }

    /// After the store was lost, the project's data may be in the pool under another id. It must not start empty then.
    fn check_no_earlier_data(&self, room: &Room) -> Result {
        for name in names(&room.root)? {
            let home = Home(room.root.join(&name));
            if parse_dataset(&name).is_some_and(|other| other.project == self.dataset.project)
                && let Some(epoch) = home.live_epoch()?
                && has_parts(&home.live(epoch))?
            {
                return Err(Fault::failed(format!(
                    "{} has the data of an earlier standby of this project; copy what you need from it, \
                     and remove it with \"btrfs subvolume delete\"",
                    home.live(epoch).display()
                )));
            }
        }
        Ok(())
    }

    async fn check_paths(&self, shelf: &Shelf, conversion: &Conversion) -> Result {
        let mut checked = Vec::new();
        for part in &conversion.parts {
            if let Part::Path(path) = part {
                let real = self.check_path(shelf, Path::new(path), &checked).await;
                checked.push(real.map_err(|fault| fault.about(part))?);
            }
        }
        Ok(())
    }

    async fn check_path(&self, shelf: &Shelf, path: &Path, others: &[PathBuf]) -> Result<PathBuf> {
        let path = resolve(path)?;
        self.check_movable(&path).await?;
        let mut others = others.iter();
        if let Some(other) =
            others.find(|other| other.starts_with(&path) || path.starts_with(other))
        {
            let other = other.display();
            return Err(Fault::failed(format!(
                "a symbolic link makes it overlap with {other}; use the same path for both"
            )));
        }
        if let Some(name) = foreign_writer(&shelf.engine, &path).await? {
            return Err(Fault::failed(format!(
                "the container {name} can write to it; stop it first"
            )));
        }
        Ok(path)
    }

    async fn copy_part(&self, shelf: &Shelf, room: &Room, part: &Part, to: &Path) -> Result {
        let root = self.pool.engine().await?.root;
        disk::create_parent(to)?;
        let original = match part {
            Part::Path(path) => Some(resolve(Path::new(path))?).filter(|path| path.exists()),
            Part::Volume(name) => match inspect_volume(shelf, name).await? {
                Some(volume) if !is_bound_to(&volume, &self.gate()) => {
                    self.free_volume(shelf, name).await?;
                    Some(shelf.get(name).await?.path)
                }
                _ => None,
            },
            Part::Anonymous { service, .. } => {
                create_folder(to, root)?;
                for (number, seeds) in self.all_seeds(service)? {
                    let replica = to.join(number.to_string());
                    create_folder(&replica, root)?;
                    self.copy_seeds(shelf, room, &seeds, &replica).await?;
                }
                return Ok(());
            }
        };
        match original {
            Some(original) => room.copy_in(&original, to).await,
            None => Ok(create_folder(to, root)?),
        }
    }

    async fn copy_seeds(&self, shelf: &Shelf, room: &Room, seeds: &Seeds, to: &Path) -> Result {
        for (target, name) in seeds.read()? {
            let Some(volume) = shelf.find(&name).await? else { continue };
            self.free_volume(shelf, &name).await?;
            let folder = to.join(anonymous_name(&target));
            note_target(&folder, &target)?;
            room.copy_in(&volume.path, &folder).await?;
        }
        Ok(())
    }

    pub(super) async fn finish_in(&self, record: &Standby, conversion: &Conversion) -> Result {
        let live = self.live(record.epoch).await?;
        let copies = copies(&live, conversion);

        // All copies have their place before any original loses its own.
        for part in &conversion.parts {
            let place = place_of(part)?;
            if copies.join(&place).exists() {
                disk::rename(&copies.join(&place), &live.join(&place))?;
            } else if !live.join(&place).exists() {
                return Err(Fault::failed(format!("the host lacks the copy of {part}")));
            }
        }
        remove_all(&live.join(INCOMING))?;
        disk::sync_all(&live)?;

        let shelf = Shelf::connect()?;
        for part in &conversion.parts {
            let replaced = self.replace_original(&shelf, record, part, &live).await;
            replaced.map_err(|fault| fault.about(part))?;
        }
        Ok(())
    }

    async fn replace_original(
        &self,
        shelf: &Shelf,
        record: &Standby,
        part: &Part,
        live: &Path,
    ) -> Result {
        let place = place_of(part)?;
        match part {
            Part::Volume(name) => self.bind_through_gate(shelf, record, name, &place).await,
            Part::Path(path) => {
                let path = resolve(Path::new(path))?;
                if self.is_mounted_at(&path)? {
                    return Ok(());
                }
                self.occupy(&path, &live.join(place)).await
            }
            Part::Anonymous { service, .. } => {
                for (number, seeds) in self.all_seeds(service)? {
                    for name in seeds.read()?.values() {
                        let known_as =
                            format!("{}_{service}-{number}-{name:.8}", self.dataset.project);
                        shelf
                            .set_aside_as(name, &old_name(&known_as, time::wall_seconds()))
                            .await?;
                    }
                    seeds.remove()?;
                }
                Ok(())
            }
        }
    }

    /// Deletes the copies on their way in. After a first conversion that was given up, that is all the writable data.
    pub(super) async fn discard_incoming(&self) -> Result {
        let Some(home) = self.home().await? else { return Ok(()) };
        let Some(epoch) = home.live_epoch()? else { return Ok(()) };
        let live = home.live(epoch);
        if !has_parts(&live)? {
            return super::old_data::delete_live(&home, epoch).await;
        }
        if live.join(INCOMING).exists() {
            fs::remove_dir_all(live.join(INCOMING))?;
        }
        Ok(())
    }
}

fn has_parts(live: &Path) -> Result<bool> {
    Ok(names(live)?.iter().any(|name| name != INCOMING))
}

/// The names of a container's anonymous volumes by their targets, with those that it only keeps for a later container.
fn anonymous_volumes(container: &ContainerSummary) -> BTreeMap<String, String> {
    let notes = label(container, labels::MOUNTS).unwrap_or_default();
    let notes: serde_json::Value = serde_json::from_str(notes).unwrap_or_default();
    let mut all: BTreeMap<String, String> =
        serde_json::from_value(notes["unmounted"].clone()).unwrap_or_default();

    let mounts = container.mounts.iter().flatten();
    all.extend(mounts.filter_map(|mount| mount.destination.clone().zip(mount.name.clone())));
    all.retain(|_, name| is_hash(name));
    all
}
