//! The paths of projects that containers write. They exist once, on the home host.
//!
//! | path | content |
//! |---|---|
//! | `delivered-data/PROJECT/` | the data of a project that was deployed from another machine |
//! | `delivered-origins/PROJECT` | the project's folder on this host, in which `up` last ran |
//! | `delivered-sent/HASH` | the id of the tree that another machine has put at the path with this hash |
//! | `delivered-sent/HASH.contents` | the contents by which `edits` tells an edit of that path |
//! | `delivered-brought-home/NAME/file` | a writable file of an earlier release, as it was brought to the home host |
//!
//! Nothing here is ever deleted, just as `docker compose down -v` deletes nothing in a project's folder.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use engines::files::{ChangedFile, Place, Search, hash};

use super::copy::{hash_of_file, present, remove_all};
use super::edits::{note_content, scan};
use super::store::{read, write};

const SENT: &str = "delivered-sent";
const BROUGHT_HOME: &str = "delivered-brought-home";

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
    if let (None, Some(missing)) = (&folder, &known) {
        return Err(io::Error::other(format!(
            "its folder {} is missing. Bring that back, or run the command there in its new folder. To \
             start with the files of this machine instead, delete {} there",
            missing.display(),
            origin.display()
        )));
    }
    match &folder {
        None if search.must_exist => return Ok(None),
        _ if search.is_dry_run => {}
        None => create(&own)?,
        Some(_) if folder == known || known.is_some() && search.keeps_folder => {}
        Some(folder) => {
            create(&root.join("delivered-origins"))?;
            write(&origin, &folder.to_string_lossy())?;
        }
    }
    Ok(Some(folder.map_or(Place::Agent(own), Place::Project)))
}

fn create(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Remembers what another machine has just put at a path.
pub(super) fn note_sent(root: &Path, path: &str) -> io::Result<()> {
    let Some(tree) = scan(path) else { return Ok(()) };
    write_note(&note_path(root, path), &tree.id)?;
    note_content(root, path, &tree)
}

/// The file with the id of the tree that was sent to a path.
pub(super) fn note_path(root: &Path, path: &str) -> PathBuf {
    root.join(SENT).join(hash(path.as_bytes()))
}

pub(super) fn write_note(file: &Path, text: &str) -> io::Result<()> {
    create(file.parent().unwrap_or(file))?;
    write(file, text)
}

/// Whether a path has other content than another machine has put there.
pub(super) fn is_written(root: &Path, path: &str) -> io::Result<bool> {
    Ok(match read(&note_path(root, path))? {
        Some(sent) if Path::new(path).try_exists()? => {
            scan(path).is_none_or(|tree| tree.id != sent)
        }
        _ => !is_empty(Path::new(path))?,
    })
}

/// Whether a path waits for its first content. One that containers have emptied doesn't.
pub(super) fn is_unfilled(root: &Path, path: &str) -> io::Result<bool> {
    Ok(is_empty(Path::new(path))? && !is_written(root, path)?)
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
    create(&root.join(BROUGHT_HOME))?;
    let to = aside(root, folder);
    if folder.try_exists()? {
        remove_all(&to)?;
        fs::rename(folder, to)?;
    }
    Ok(())
}

/// Where [`set_aside`] puts a folder.
pub(super) fn aside(root: &Path, folder: &Path) -> PathBuf {
    root.join(BROUGHT_HOME).join(folder.file_name().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_containers_have_emptied_is_not_filled_again() {
        let root = tempfile::tempdir().unwrap();
        let inbox = root.path().join("inbox");
        let path = inbox.to_str().unwrap();
        fs::create_dir(&inbox).unwrap();
        assert!(is_unfilled(root.path(), path).unwrap());

        fs::write(inbox.join("order"), "1").unwrap();
        note_sent(root.path(), path).unwrap();
        fs::remove_file(inbox.join("order")).unwrap();
        assert!(!is_unfilled(root.path(), path).unwrap());

        fs::remove_dir(&inbox).unwrap();
        assert!(is_unfilled(root.path(), path).unwrap());
    }
}
