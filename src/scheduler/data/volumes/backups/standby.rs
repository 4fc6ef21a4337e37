//! Backs up and restores the bind mounts of a project with `x-standby`.
//!
//! The owner's path is only a mount point, so the work is done in the pool. There a restore changes places with the present
//! data as it does elsewhere, and is sent to the standby. Then the owner's path is mounted anew, and the earlier data is copied
//! beside it while the services run again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use engines::backups::{Result, ServiceData};
use engines::volumes::{self, on_thread};
use fleet_types::standby::Part;
use rustix::fs::IFlags;

use super::super::archive::Owners;
use super::super::paths;
use super::super::pooled::{Pooled, closed, make_room, owners_path};
use super::super::refill::copy;
use super::restore_paths::install_around;
use super::worker::Working;
use crate::files::remove_all;

impl Working<'_> {
    /// Makes room for a copy of `source` if `place` is in the pool.
    pub(super) async fn make_room_at(&self, place: &Path, source: &Path) -> Result {
        if Pooled::at(place).is_some() {
            make_room(self.pool, source).await?;
        }
        Ok(())
    }

    /// Where the data of a bind mount is. It fails if the path only holds the place of closed data, which would look empty.
    pub(super) fn place_of(&self, data: &ServiceData, path: &str) -> Result<PathBuf> {
        match self.pool.gate(&data.project).and_then(|gate| gate.path(path)) {
            Some(place) => Ok(place),
            None if is_placeholder(Path::new(path)) => Err(closed(path).into()),
            None => Ok(path.into()),
        }
    }

    /// Whether the next container of the service gets its anonymous volumes from the pool.
    pub(super) fn has_pooled_anonymous(&self, data: &ServiceData) -> bool {
        let Some(gate) = self.pool.gate(&data.project) else { return false };
        let mut parts = gate.parts().iter();
        parts
            .any(|part| matches!(part, Part::Anonymous { service, .. } if *service == data.service))
    }

    /// Gives a path the data that waits beside it, except for the `spared` paths. Returns the name of the earlier data.
    pub(super) async fn install_path(
        &self,
        data: &ServiceData,
        path: PathBuf,
        spared: &BTreeSet<String>,
    ) -> Result<Option<String>> {
        let Some(own) = owners_path(&path) else {
            let spared = spared.clone();
            return Ok(on_thread(move || install_around(&path, &spared)).await?);
        };

        let gate = self.pool.gate(&data.project).ok_or_else(|| closed(&own.to_string_lossy()))?;
        let spared = spared.iter().filter_map(|path| gate.path(path));
        let spared = spared.map(|path| path.display().to_string()).collect();
        let place = path.clone();
        let installed = on_thread(move || install_around(&place, &spared)).await;

        // The folders may have changed places even if a later step has failed.
        if gate.parts().contains(&Part::Path(own.display().to_string())) {
            Box::pin(self.pool.mount_anew(&data.project, &path, &own)).await?;
        }
        Ok(installed?)
    }

    /// Turns the names of earlier data into those at which the owner finds it. What is beside a part is copied out of the pool.
    pub(super) async fn take_out_of_pool(
        &self,
        data: &ServiceData,
        earlier: Vec<String>,
    ) -> Vec<String> {
        let gate = self.pool.gate(&data.project);
        let mut names = Vec::new();
        for name in earlier {
            let Some(own) = owners_path(Path::new(&name)) else {
                names.push(name);
                continue;
            };

            let shown = own.display().to_string();
            if gate.as_ref().is_some_and(|gate| gate.path(&own).is_some()) {
                names.push(shown);
                continue;
            }

            let old = PathBuf::from(&name);
            names.push(match on_thread(move || move_out(&old, &own)).await {
                Ok(()) => shown,
                Err(error) => format!("{name}, because it can't be moved to {shown}: {error}"),
            });
        }
        names
    }
}

/// Whether a path is empty and immutable, as the mount point of a part is while the data is closed.
fn is_placeholder(path: &Path) -> bool {
    let is_empty = match fs::metadata(path) {
        Ok(found) if found.is_file() => found.len() == 0,
        _ => fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none()),
    };
    is_empty
        && File::open(path).is_ok_and(|file| {
            rustix::fs::ioctl_getflags(file).is_ok_and(|flags| flags.contains(IFlags::IMMUTABLE))
        })
}

/// Moves a file or a folder to another disk. The original is deleted when the copy is verified and synced.
fn move_out(from: &Path, to: &Path) -> volumes::Result {
    paths::receive(to, from.is_dir(), |root| copy(from, root, Owners::default()))?;
    paths::confirm(to)?;
    Ok(remove_all(from)?)
}
