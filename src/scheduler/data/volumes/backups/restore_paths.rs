//! Moves the files of a fetched backup to their places.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use base::time;
use engines::volumes::{Result, UserRange, VolumeError};
use fleet_types::volumes::old_name;
use rustix::fs::{CWD, RenameFlags};

use super::super::archive::Owners;
use super::super::paths;
use super::super::pooled::owners_path;
use super::super::refill::copy;
use crate::files::{beside, remove_all};

/// Fills the empty folder of a volume, and returns its inode.
pub(super) fn bring_volume(source: &Path, folder: &Path, owners: Option<Owners>) -> Result<u64> {
    if owners.is_some() || fs::rename(source, folder).is_err() {
        copy(source, &File::open(folder)?, owners.unwrap_or_default())?;
    }
    rustix::fs::syncfs(File::open(folder)?).map_err(io::Error::from)?;
    Ok(fs::metadata(folder)?.ino())
}

pub(super) fn waiting(path: &Path) -> PathBuf {
    beside(path, "restored")
}

/// Returns the path without links.
pub(super) fn bring_path(source: &Path, path: &Path, owners: Option<Owners>) -> Result<PathBuf> {
    let facts = paths::look(path, UserRange::default())?;
    if is_disk(&facts.real) && !facts.kind.is_free() {
        return Err(VolumeError(format!(
            "{} is the top of a disk, so it can't be replaced; move its content away",
            path.display()
        )));
    }
    let waiting = waiting(&facts.real);
    remove_all(&waiting)?;
    paths::create_folders(&waiting.with_file_name(""))?;
    if owners.is_none() && fs::rename(source, &waiting).is_ok() {
        rustix::fs::syncfs(File::open(waiting.with_file_name(""))?).map_err(io::Error::from)?;
    } else {
        paths::receive(&waiting, source.is_dir(), |root| {
            copy(source, root, owners.unwrap_or_default())
        })?;
        paths::confirm(&waiting)?;
    }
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
    // In the pool, even an empty folder is exchanged, because a snapshot that lacks a part can't be opened.
    let is_pooled = owners_path(path).is_some();
    if is_disk(path) {
        paths::receive(path, true, |root| copy(&new, root, Owners::default()))?;
    } else if path.exists() && (is_pooled || fs::remove_dir(path).is_err()) {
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

/// Like [`install_path`], but the `spared` paths inside keep their present data.
pub(super) fn install_around(path: &Path, spared: &BTreeSet<String>) -> Result<Option<String>> {
    // This file stays after a crash that has left a spared path in the earlier data.
    let mark = beside(path, "sparing");
    if let Some(missing) = spared.iter().find(|path| mark.exists() && !Path::new(path).exists()) {
        return Err(VolumeError(format!(
            "an interrupted restore has left {missing} in {}.old-TIME; move it back",
            path.display()
        )));
    }
    let mut inner = Vec::<PathBuf>::new();
    for real in
        spared.iter().filter_map(|path| fs::canonicalize(path).ok()).collect::<BTreeSet<_>>()
    {
        let Ok(name) = real.strip_prefix(path) else { continue };
        if real == path || inner.iter().any(|outer| name.starts_with(outer)) {
            continue;
        }
        if real.metadata()?.dev() != path.metadata()?.dev() {
            return Err(VolumeError(format!(
                "{} is on another disk, so it can't stay in place; use --path or --to",
                real.display()
            )));
        }
        let restored = below(&waiting(path), name)?;
        remove_all(&restored)?;
        fs::create_dir_all(restored.with_file_name(""))?;
        inner.push(name.to_owned());
    }
    if !inner.is_empty() {
        remove_all(&mark)?;
        File::create_new(&mark)?;
    }
    let Some(old) = install_path(path)? else { return Ok(None) };
    for name in inner {
        let present = Path::new(&old).join(&name);
        paths::rename_to_new(&present, &path.join(&name)).map_err(|error| {
            VolumeError(format!("{} can't be moved back: {error}", present.display()))
        })?;
        File::open(path.join(name).with_file_name(""))?.sync_all()?;
    }
    remove_all(&mark)?;
    Ok(Some(old))
}

/// Creates the missing folders above `path` like those above `source`. With other ranges of users, they get the owner of the
/// folder above them.
pub(super) fn create_parents(source: &Path, path: &Path, is_remapped: bool) -> io::Result<()> {
    let pairs = source.ancestors().zip(path.ancestors()).skip(1);
    let missing: Vec<_> = pairs.take_while(|(_, folder)| !folder.exists()).collect();
    for (saved, folder) in missing.into_iter().rev() {
        let owner =
            if is_remapped { folder.with_file_name("").metadata()? } else { saved.metadata()? };
        fs::create_dir(folder)?;
        chown(folder, Some(owner.uid()), Some(owner.gid()))?;
        fs::set_permissions(folder, saved.metadata()?.permissions())?;
    }
    Ok(())
}

/// A path in a folder that containers have written. None of them may run, and no link may lead out of it.
pub(super) fn below(folder: &Path, name: &Path) -> Result<PathBuf> {
    let mut path = folder.canonicalize()?;
    for step in name {
        path.push(step);
        if name.is_absolute() || step == ".." || path.is_symlink() {
            return Err(VolumeError(format!("{} is a symbolic link; use --to", path.display())));
        }
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_folder_above_a_restored_file_stays_private() {
        let root = tempfile::tempdir().unwrap();
        let [saved, restored] = ["saved", "restored"].map(|name| root.path().join(name));
        super::super::worker::create_private(&saved).unwrap();
        create_parents(&saved.join("file"), &restored.join("file"), false).unwrap();
        assert_eq!(restored.metadata().unwrap().mode() & 0o777, 0o700);
    }

    #[test]
    fn the_data_of_another_service_stays_in_a_restored_folder() {
        let root = tempfile::tempdir().unwrap();
        let [data, backup] = ["data", "backup"].map(|name| {
            let folder = root.path().canonicalize().unwrap().join(name);
            fs::create_dir_all(folder.join("db")).unwrap();
            fs::write(folder.join("own"), name).unwrap();
            fs::write(folder.join("db/row"), name).unwrap();
            folder
        });
        bring_path(&backup, &data, None).unwrap();
        let old = install_around(&data, &[data.join("db").display().to_string()].into())
            .unwrap()
            .unwrap();
        let files = [data.join("own"), data.join("db/row"), Path::new(&old).join("own")];
        assert_eq!(files.map(|file| fs::read_to_string(file).unwrap()), ["backup", "data", "data"]);
        std::os::unix::fs::symlink(root.path(), data.join("link")).unwrap();
        assert!(below(&data, Path::new("link/file")).is_err());
    }
}
