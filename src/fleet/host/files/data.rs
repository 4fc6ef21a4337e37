//! The paths of projects that containers write. They exist once, on the home host.
//!
//! | path | content |
//! |---|---|
//! | `delivered-data/PROJECT/` | the data of a project that was deployed from another machine |
//! | `delivered-origins/PROJECT` | the project's folder on this host, in which `up` last ran |
//! | `delivered-brought-home/NAME/file` | a writable file of an earlier release, as it was brought to the home host |
//!
//! Nothing here is ever deleted, just as `docker compose down -v` deletes nothing in a project's folder.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use engines::files::{ChangedFile, Place, Search};

use super::copy::{hash_of_file, present, remove_all};
use super::store::{read, write};

/// Finds the one place of a project's data, from whichever machine the command comes.
pub(super) fn locate(root: &Path, project: &str, search: &Search) -> io::Result<Option<Place>> {
    let (own, origin) =
        (root.join("delivered-data").join(project), root.join("delivered-origins").join(project));
    if own.try_exists()? {
        return Ok(Some(Place::Agent(own)));
    }
    let has_data = |folder: &PathBuf| {
        let place = Place::Project(folder.clone());
        search.names.iter().any(|name| place.path(name).exists())
    };
    let known = read(&origin)?.map(PathBuf::from);
    let folder = search.own.clone().or_else(|| known.clone().filter(|folder| folder.exists()));
    let folder = folder.or_else(|| search.earlier.clone().filter(has_data));
    let create = |folder: &Path| DirBuilder::new().recursive(true).mode(0o700).create(folder);
    match &folder {
        None if search.must_exist => return Ok(None),
        _ if search.is_dry_run => {}
        None => create(&own)?,
        Some(_) if folder == known => {}
        Some(folder) => {
            create(&root.join("delivered-origins"))?;
            write(&origin, &folder.to_string_lossy())?;
        }
    }
    Ok(Some(folder.map_or(Place::Agent(own), Place::Project)))
}

/// Whether a path is missing, or is a file or a folder without content.
pub(super) fn is_empty(path: &Path) -> io::Result<bool> {
    match present(fs::metadata(path))? {
        Some(found) if found.is_dir() => Ok(fs::read_dir(path)?.next().is_none()),
        Some(found) => Ok(found.is_file() && found.len() == 0),
        None => Ok(true),
    }
}

/// The file in a folder of writable deliveries, if it is not what the agent has written there.
pub(super) fn changed(folder: &Path) -> io::Result<Option<ChangedFile>> {
    let path = folder.join("file");
    let Some(hash) = present(hash_of_file(&path))? else { return Ok(None) };
    let delivered = read(&folder.join("delivered"))?.unwrap_or_default();
    let delivered: Vec<_> = delivered.lines().map(str::to_owned).collect();
    let path = path.display().to_string();
    Ok((!delivered.contains(&hash)).then_some(ChangedFile { path, hash, delivered }))
}

/// Moves a folder of writable deliveries to where no container gets it.
pub(super) fn set_aside(root: &Path, folder: &Path) -> io::Result<()> {
    let aside = root.join("delivered-brought-home");
    DirBuilder::new().recursive(true).mode(0o700).create(&aside)?;
    let to = aside.join(folder.file_name().unwrap_or_default());
    if folder.try_exists()? {
        remove_all(&to)?;
        fs::rename(folder, to)?;
    }
    Ok(())
}
