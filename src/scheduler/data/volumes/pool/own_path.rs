//! The path at which the owner of a project expects the data of a bind mount.
//!
//! While the data is open, it is mounted there. Below that mount is an empty, immutable *placeholder*, so that nothing can be
//! written to the path while the data is elsewhere.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use base::atomic_file::sync_folder_of;
use base::time;
use fleet_types::volumes::old_name;
use rustix::fs::{CWD, IFlags, RenameFlags, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;

use super::disk;
use super::fault::{Fault, Result};
use super::gate::create_folder;
use super::job::Job;
use super::layout::PATHS;
use super::mounts::Mount;
use super::programs::run;
use crate::files::{present, remove_all};

/// The note with the paths of the placeholders.
const PLACEHOLDERS: &str = "placeholders";

/// Follows the links in a path whose end may be missing.
pub(super) fn resolve(path: &Path) -> Result<PathBuf> {
    if let Some(real) = present(path.canonicalize())? {
        return Ok(real);
    }
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) if !path.is_symlink() => Ok(resolve(parent)?.join(name)),
        _ => Err(Fault::failed("a symbolic link in it leads nowhere; its disk may not be mounted")),
    }
}

impl Job {
    /// Fails unless this resolved path can get another name.
    pub(super) async fn check_movable(&self, path: &Path) -> Result {
        let docker = self.pool.engine().await?.folder;
        let pool = self.pool.room().await?.map(|room| room.root.clone());
        let folders = self.folders();
        for own in [&docker, &folders.files, &folders.run].into_iter().chain(&pool) {
            if resolve(own)?.starts_with(path) {
                let own = own.display();
                return Err(Fault::failed(format!("it contains {own}; mount a smaller folder")));
            }
        }
        for mount in Mount::all()? {
            let point = mount.point.display();
            if mount.point.starts_with(path) {
                return Err(Fault::failed(format!(
                    "{point} is a mount point, so it can't move; use a folder inside it, or a named volume"
                )));
            }
            if path.starts_with(&mount.point) && mount.place_in(&self.name).is_some() {
                return Err(Fault::failed(format!("it is inside {point}, which has the standby")));
            }
        }
        match present(fs::metadata(path))? {
            Some(found) if !found.is_dir() && !found.is_file() => {
                Err(Fault::failed("it is neither a file nor a folder"))
            }
            _ => Ok(()),
        }
    }

    /// Puts a placeholder for `data` at a resolved path. What is there becomes old data.
    pub(super) async fn occupy(&self, path: &Path, data: &Path) -> Result {
        self.check_movable(path).await?;
        let note = self.notes.join(PLACEHOLDERS);
        let mut placeholders: BTreeSet<PathBuf> = disk::read_json(&note)?;
        if placeholders.insert(path.to_owned()) {
            disk::write_json(&note, &placeholders)?;
        }

        vacate(path)?;
        create_parents(path)?;
        if data.is_dir() {
            fs::create_dir(path)?;
        } else {
            File::create_new(path)?;
        }
        // The mode is all the protection on a file system without the flag.
        fs::set_permissions(path, Permissions::from_mode(0o000))?;
        if let Err(error) = set_immutable(path, true) {
            tracing::warn!(?path, %error, "root can write to this path while its data is elsewhere");
        }
        Ok(sync_folder_of(path)?)
    }

    /// Whether the data is mounted at a resolved path.
    pub(super) fn is_mounted_at(&self, path: &Path) -> Result<bool> {
        Ok(self.own_mounts()?.iter().any(|point| point == path))
    }

    fn own_mounts(&self) -> Result<Vec<PathBuf>> {
        let all = Mount::all()?.into_iter().filter(|mount| {
            mount.place_in(&self.name).is_some_and(|place| place.starts_with(PATHS))
        });
        Ok(all.map(|mount| mount.point).collect())
    }

    /// Unmounts the data from the owner's paths, even if a shell is in one of them.
    pub(super) async fn unmount_paths(&self) -> Result {
        for point in self.own_mounts()?.iter().rev() {
            // The kernel may have propagated an earlier unmount to this one.
            if let Err(fault) = run("umount --lazy", &[point]).await
                && self.is_mounted_at(point)?
            {
                return Err(fault);
            }
        }
        Ok(())
    }

    /// Deletes the placeholders. A path that has got content, or the data of a later standby, stays.
    pub(super) fn free_paths(&self) -> Result {
        let note = self.notes.join(PLACEHOLDERS);
        let mounts = Mount::all()?;
        for path in disk::read_json::<BTreeSet<PathBuf>>(&note)? {
            let is_mounted = mounts.iter().any(|mount| mount.point == path);
            if !is_mounted && is_placeholder(&path)? {
                vacate(&path)?;
                sync_folder_of(&path)?;
            }
        }
        Ok(remove_all(&note)?)
    }
}

pub(super) fn is_placeholder(path: &Path) -> io::Result<bool> {
    let found = present(fs::symlink_metadata(path))?;
    let is_locked = found.is_some_and(|found| found.permissions().mode().trailing_zeros() >= 9);
    Ok(is_locked && !disk::has_content(path)?)
}

/// Frees a resolved path. Its content becomes `PATH.old-TIME`.
pub(super) fn vacate(path: &Path) -> Result {
    let Some(found) = present(fs::symlink_metadata(path))? else { return Ok(()) };
    if !disk::has_content(path)? {
        drop(set_immutable(path, false));
        // This fails if a folder has just got content.
        return Ok(if found.is_dir() { fs::remove_dir(path) } else { fs::remove_file(path) }?);
    }

    let mut seconds = time::wall_seconds();
    loop {
        let mut old = path.as_os_str().to_owned();
        old.push(old_name("", seconds));
        match rustix::fs::renameat_with(CWD, path, CWD, &old, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => seconds += 1,
            renamed => {
                renamed?;
                tracing::info!(?path, ?old, "data that is out of date has got another name");
                return Ok(sync_folder_of(path)?);
            }
        }
    }
}

/// Creates the folders above a path as Docker would, so that the owner can enter them.
pub(super) fn create_parents(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().skip(1).take_while(|above| !above.exists()).collect();
    missing.into_iter().rev().try_for_each(|folder| create_folder(folder, (0, 0)))
}

fn set_immutable(path: &Path, is_immutable: bool) -> io::Result<()> {
    let file = File::open(path)?;
    let mut flags = ioctl_getflags(&file)?;
    flags.set(IFlags::IMMUTABLE, is_immutable);
    Ok(ioctl_setflags(&file, flags)?)
}

#[cfg(test)]
mod tests {
    use super::super::layout::names;
    use super::*;

    #[test]
    fn content_becomes_old_data_and_never_replaces_earlier_old_data() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config");
        for content in ["first", "", "second"] {
            fs::write(&path, content).unwrap();
            vacate(&path).unwrap();
        }

        let mut kept = names(folder.path()).unwrap();
        kept.sort();
        let contents =
            kept.iter().map(|name| fs::read_to_string(folder.path().join(name)).unwrap());
        assert_eq!(contents.collect::<Vec<_>>(), ["first", "second"]);
        assert!(kept[0].starts_with("config.old-"));
    }

    #[test]
    fn links_are_followed_unless_they_lead_nowhere() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        std::os::unix::fs::symlink(root.join("disk"), root.join("link")).unwrap();
        assert!(resolve(&root.join("link/a/b")).is_err());

        fs::create_dir(root.join("disk")).unwrap();
        assert_eq!(resolve(&root.join("link/a/b")).unwrap(), root.join("disk/a/b"));
    }
}
