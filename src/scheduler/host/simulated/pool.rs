//! The data that one simulated host keeps for projects with `x-standby`, and its plain data besides.
//!
//! A part contains the numbers of the writes that clients have made. All of this is on the disk, except for the gates.

use std::collections::{BTreeMap, BTreeSet};

use engines::standby::{Contents, Dataset, StorageError};
use fleet_types::standby::{Conversion, Direction, Part, SnapshotId, Standby};

use super::volumes::Volumes;

/// The numbers of the writes in each part.
pub type Files = BTreeMap<Part, BTreeSet<u32>>;

type Result<T = ()> = std::result::Result<T, StorageError>;

pub(super) fn failure<T>(why: &str) -> Result<T> {
    Err(StorageError::Failed(why.to_owned()))
}

/// The writable data of a dataset.
#[derive(Clone)]
pub(super) struct Live {
    pub epoch: u64,
    pub files: Files,
}

/// What the host has of one dataset.
#[derive(Clone, Default)]
pub(super) struct Shelf {
    pub is_damaged: bool,
    pub live: Option<Live>,
    pub snapshots: BTreeMap<SnapshotId, Files>,
    pub note: Vec<u8>,
    /// The copies that have yet to take the place of their originals, by the id of their conversion.
    pub copies: BTreeMap<u64, Files>,
    pub old_data: BTreeMap<String, Files>,
}

impl Shelf {
    fn keep_as_old_data(&mut self, dataset: &Dataset, live: Live) {
        // Old data is never removed here, so the count gives a name that is free.
        let name = format!("{}_data.old-{}", dataset.project, self.old_data.len() + 1);
        self.old_data.insert(name, live.files);
    }
}

#[derive(Default)]
pub(super) struct Pool {
    /// Whether the host offers to keep such data.
    pub is_supported: bool,
    pub shelves: BTreeMap<Dataset, Shelf>,
    /// The open dataset of each project. A power cut closes them all.
    pub gates: BTreeMap<String, Dataset>,
    /// The volumes and paths that lead through a gate.
    pub bound: BTreeMap<Part, Dataset>,
    /// The plain data of bind mounts.
    pub paths: BTreeMap<String, BTreeSet<u32>>,
}

impl Pool {
    pub(super) fn shelf(&mut self, dataset: &Dataset) -> &mut Shelf {
        self.shelves.entry(dataset.clone()).or_default()
    }

    pub(super) fn is_open(&self, dataset: &Dataset) -> bool {
        self.gates.get(&dataset.project) == Some(dataset)
    }

    pub(super) fn close(&mut self, dataset: &Dataset) {
        self.gates.retain(|_, open| open != dataset);
    }

    /// The writes that a container finds in a part: in the dataset that it has mounted, or else in the plain data.
    pub(super) fn writes<'a>(
        &'a mut self,
        volumes: &'a mut Volumes,
        mounted: Option<&Dataset>,
        part: &Part,
    ) -> Option<&'a mut BTreeSet<u32>> {
        match (mounted, part) {
            (Some(dataset), _) => self.shelves.get_mut(dataset)?.live.as_mut()?.files.get_mut(part),
            (None, Part::Volume(name)) => {
                Some(&mut volumes.by_name.get_mut(name)?.data.rows.numbers)
            }
            (None, Part::Path(path)) => Some(self.paths.entry(path.clone()).or_default()),
            (None, Part::Anonymous { .. }) => None,
        }
    }

    pub(super) fn contents(&self, dataset: &Dataset) -> Contents {
        let Some(shelf) = self.shelves.get(dataset) else { return Contents::default() };
        Contents {
            live_epoch: shelf.live.as_ref().map(|live| live.epoch),
            is_open: self.is_open(dataset),
            snapshots: shelf.snapshots.keys().copied().collect(),
            old_data: shelf.old_data.keys().cloned().collect(),
            note: shelf.note.clone(),
            stream_version: 0,
        }
    }

    pub(super) fn promote(&mut self, dataset: &Dataset, from: SnapshotId, epoch: u64) -> Result {
        let shelf = self.shelf(dataset);
        match (&shelf.live, shelf.snapshots.get(&from)) {
            (Some(live), _) if live.epoch == epoch => {}
            (Some(_), _) => return failure("the host has writable data of another epoch"),
            (None, None) => return failure("the host lacks the snapshot"),
            (None, Some(files)) => shelf.live = Some(Live { epoch, files: files.clone() }),
        }
        Ok(())
    }

    pub(super) fn open(
        &mut self,
        volumes: &mut Volumes,
        dataset: &Dataset,
        record: &Standby,
    ) -> Result {
        let live = self.shelf(dataset).live.as_ref();
        let Some(live) = live.filter(|live| live.epoch == record.epoch) else {
            return failure("the host has no writable data of this epoch");
        };
        if let Some(part) = record.parts.iter().find(|part| !live.files.contains_key(part)) {
            return Err(StorageError::Lacks(part.clone()));
        }

        for part in &record.parts {
            self.bind(volumes, dataset, part);
        }
        self.gates.insert(dataset.project.clone(), dataset.clone());
        Ok(())
    }

    /// Puts the way through the gate in the place of the plain data.
    fn bind(&mut self, volumes: &mut Volumes, dataset: &Dataset, part: &Part) {
        if let Part::Volume(name) = part {
            volumes.create(name, Some(&dataset.project));
        }
        if let Some(plain) = self.writes(volumes, None, part) {
            plain.clear();
        }
        self.bound.insert(part.clone(), dataset.clone());
    }

    fn unbind_all(&mut self, volumes: &mut Volumes, dataset: &Dataset) {
        for (part, _) in self.bound.extract_if(.., |_, owner| owner == dataset) {
            if let Part::Volume(name) = part {
                volumes.by_name.remove(&name);
            }
        }
    }

    pub(super) fn snapshot(&mut self, dataset: &Dataset, id: SnapshotId) -> Result<SnapshotId> {
        let shelf = self.shelf(dataset);
        let Some(live) = shelf.live.as_ref().filter(|live| live.epoch == id.epoch) else {
            return failure("the host has no writable data of this epoch");
        };

        let newest = shelf.snapshots.iter().rfind(|(own, _)| own.epoch == id.epoch);
        match newest {
            Some((newest, files)) if *files == live.files => Ok(*newest),
            Some((newest, _)) if *newest >= id => failure("a snapshot with a later id exists"),
            _ => {
                shelf.snapshots.insert(id, live.files.clone());
                Ok(id)
            }
        }
    }

    pub(super) fn retire(&mut self, dataset: &Dataset, kept: Option<SnapshotId>) -> Result {
        if self.is_open(dataset) {
            return failure("the data is open");
        }
        let shelf = self.shelf(dataset);
        let Some(live) = shelf.live.take() else { return Ok(()) };

        let is_continued = shelf
            .snapshots
            .iter()
            .any(|(id, files)| id.epoch == live.epoch && Some(*id) <= kept && *files == live.files);
        if !is_continued {
            shelf.keep_as_old_data(dataset, live);
        }
        Ok(())
    }

    pub(super) fn release(&mut self, volumes: &mut Volumes, dataset: &Dataset) -> Result {
        let shelf = self.shelf(dataset);
        if shelf.live.as_ref().is_some_and(|live| !live.files.is_empty()) {
            return failure("the host still has writable data");
        }

        *shelf = Shelf { old_data: std::mem::take(&mut shelf.old_data), ..Shelf::default() };
        self.unbind_all(volumes, dataset);
        Ok(())
    }

    /// Copies one part of a conversion.
    pub(super) fn copy(
        &mut self,
        volumes: &mut Volumes,
        dataset: &Dataset,
        conversion: &Conversion,
        part: &Part,
    ) -> Result {
        let original = if conversion.direction == Direction::In {
            self.writes(volumes, None, part).cloned().unwrap_or_default()
        } else if let Some(writes) = self.writes(volumes, Some(dataset), part) {
            writes.clone()
        } else {
            return failure("the data lacks a part");
        };

        self.shelf(dataset).copies.entry(conversion.id).or_default().insert(part.clone(), original);
        Ok(())
    }

    /// Puts the copy of one part in the place of the original, unless that was done before.
    pub(super) fn switch(
        &mut self,
        volumes: &mut Volumes,
        dataset: &Dataset,
        conversion: &Conversion,
        part: &Part,
    ) -> Result {
        let shelf = self.shelf(dataset);
        let Some(copy) = shelf.copies.get_mut(&conversion.id).and_then(|files| files.remove(part))
        else {
            return Ok(());
        };

        if conversion.direction == Direction::In {
            let Some(live) = &mut shelf.live else { return failure("there is no writable data") };
            live.files.insert(part.clone(), copy);
            self.bind(volumes, dataset, part);
            return Ok(());
        }

        self.bound.remove(part);
        if let Part::Volume(name) = part {
            volumes.create(name, Some(&dataset.project));
        }
        if let Some(plain) = self.writes(volumes, None, part) {
            *plain = copy;
        }
        Ok(())
    }

    /// Puts away what is left when the data has moved out. Only a purge deletes the originals.
    pub(super) fn end(&mut self, volumes: &mut Volumes, dataset: &Dataset, direction: Direction) {
        self.close(dataset);
        self.unbind_all(volumes, dataset);

        let shelf = self.shelf(dataset);
        if let Some(live) = shelf.live.take()
            && direction != Direction::Purge
        {
            shelf.keep_as_old_data(dataset, live);
        }
    }
}
