//! Makes a path equal to a tree of the store.
//!
//! A container has mounted the top of the path, so that file or folder stays, and is changed in place. Each file
//! below it is replaced in one step, except one over which the container has another mount. Linux would remove that mount.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Seek as _};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use base::time;
use engines::files::{Hasher, Kind, Node, Tree};
use rustix::fs::{AtFlags, linkat};

use super::store;

/// Writes one tree.
pub(super) struct Writer<'a> {
    pub tree: &'a Tree,
    /// The store's folder of objects.
    pub objects: PathBuf,
    /// Whether containers may write the files, so that they can't be hard links to the objects.
    pub is_writable: bool,
}

impl Writer<'_> {
    /// Creates or updates `path`. A new one is complete or absent.
    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let Some(found) = present(fs::metadata(path))? else {
            let new = self.write_beside(path)?;
            fs::rename(new, path)?;
            return sync(path.parent().unwrap_or(path));
        };
        match &self.tree.nodes[0] {
            node @ Node { kind: Kind::File { hash, .. }, .. } if found.is_file() => {
                if hash_of_file(path)? != *hash {
                    self.make_later(node, path, &found)?;
                    self.overwrite(node, path)?;
                }
                set_owner_and_mode(&File::open(path)?, node)
            }
            Node { kind: Kind::Folder, .. } if found.is_dir() && self.is_writable => {
                // Only an empty folder gets data. It keeps its owner.
                let new = self.write_beside(path)?;
                for child in fs::read_dir(&new)? {
                    let name = child?.file_name();
                    fs::rename(new.join(&name), path.join(name))?;
                }
                fs::remove_dir(new)?;
                sync(path)
            }
            Node { kind: Kind::Folder, .. } if found.is_dir() => {
                self.fill(path)?;
                self.prune(path)
            }
            _ => Err(io::Error::other("a file can't take the place of a folder, or the reverse")),
        }
    }

    /// Gives an object a later time than the file with other content that it replaces. After an undone edit, the
    /// store still has the object with its first time, and a program that compares times would miss the change.
    fn make_later(&self, node: &Node, path: &Path, found: &Metadata) -> io::Result<()> {
        let Kind::File { hash, .. } = &node.kind else { return Ok(()) };
        if self.is_writable || !found.is_file() {
            return Ok(());
        }
        let object = File::open(self.object(node))?;
        if object.metadata()?.mtime() > found.mtime() || hash_of_file(path)? == *hash {
            return Ok(());
        }
        // HTTP and many programs compare whole seconds.
        let seconds =
            time::wall_seconds().max(found.mtime().saturating_add(1).max(0).unsigned_abs());
        object.set_modified(UNIX_EPOCH + Duration::from_secs(seconds))
    }

    /// A program that runs can't be written. It is replaced, and its container gets the new one at its next start.
    fn overwrite(&self, node: &Node, path: &Path) -> io::Result<()> {
        match self.copy(node, path) {
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {
                fs::rename(self.write_beside(path)?, path)?;
                sync(path.parent().unwrap_or(path))
            }
            copied => copied.and_then(|()| sync(path)),
        }
    }

    fn write_beside(&self, path: &Path) -> io::Result<PathBuf> {
        let mode = if self.is_writable { 0o755 } else { 0o700 };
        DirBuilder::new().recursive(true).mode(mode).create(path.parent().unwrap_or(path))?;
        let new = beside(path, "new");
        remove_all(&new)?;
        match &self.tree.nodes[0] {
            Node { kind: Kind::Folder, .. } => self.create_all(&new)?,
            node => self.copy(node, &new)?,
        }
        if self.is_writable {
            rustix::fs::syncfs(File::open(&new)?)?;
        } else {
            sync(&new)?;
        }
        Ok(new)
    }

    /// Creates a folder with its content. The links are made between open folders, because the lookup of two long
    /// paths costs more than the link itself.
    fn create_all(&self, root: &Path) -> io::Result<()> {
        fs::create_dir(root)?;
        // A link has the label of its object, also one that a later edit brings. Without SELinux, a failure does no harm.
        drop(super::share_with_containers(&self.objects));
        let objects = File::open(&self.objects)?;
        let folder = File::open(root)?;
        for node in &self.tree.nodes[1..] {
            let link = |name| linkat(&objects, name, &folder, &node.path, AtFlags::empty()).is_ok();
            if self.is_writable || !node.object().is_some_and(link) {
                self.create(node, &root.join(&node.path))?;
            }
        }
        self.finish_folders(root)
    }

    /// Adds and replaces what differs below a folder.
    fn fill(&self, root: &Path) -> io::Result<()> {
        let (part, covered) = (beside(root, "part"), covered(root)?);
        for node in &self.tree.nodes[1..] {
            let path = root.join(&node.path);
            let Some(found) = present(fs::symlink_metadata(&path))? else {
                self.create(node, &path)?;
                continue;
            };
            if covered.contains(&node.path) || self.is_same(node, &path, &found)? {
                continue;
            }
            self.make_later(node, &path, &found)?;
            remove_all(&part)?;
            self.create(node, &part)?;
            if found.is_dir() || node.kind == Kind::Folder {
                remove_all(&path)?;
            }
            fs::rename(&part, path)?;
        }
        self.finish_folders(root)
    }

    /// Folders get their owners and modes last, because these may forbid writing.
    fn finish_folders(&self, root: &Path) -> io::Result<()> {
        let mut folders = self.tree.nodes.iter().rev().filter(|node| node.kind == Kind::Folder);
        folders.try_for_each(|node| set_owner_and_mode(&File::open(root.join(&node.path))?, node))
    }

    fn is_same(&self, node: &Node, path: &Path, found: &Metadata) -> io::Result<bool> {
        Ok(match &node.kind {
            Kind::Folder => found.is_dir(),
            Kind::Link(target) => found.is_symlink() && fs::read_link(path)? == Path::new(target),
            Kind::File { .. } => fs::metadata(self.object(node))?.ino() == found.ino(),
        })
    }

    fn create(&self, node: &Node, path: &Path) -> io::Result<()> {
        match &node.kind {
            Kind::Folder => fs::create_dir(path),
            Kind::Link(target) => {
                symlink(target, path)?;
                unless_denied(lchown(path, Some(node.uid), Some(node.gid)))
            }
            // A file may have only so many links, and some disks have none.
            Kind::File { .. } if self.is_writable => self.copy(node, path),
            Kind::File { .. } => {
                fs::hard_link(self.object(node), path).or_else(|_error| self.copy(node, path))
            }
        }
    }

    /// Overwrites a file without emptying it first, so that a reader never finds it empty.
    fn copy(&self, node: &Node, path: &Path) -> io::Result<()> {
        let mut object = File::open(self.object(node))?;
        let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
        set_owner_and_mode(&file, node)?;
        io::copy(&mut object, &mut file)?;
        let length = file.stream_position()?;
        file.set_len(length)?;
        file.set_modified(object.metadata()?.modified()?)
    }

    /// Removes what the tree doesn't have.
    fn prune(&self, root: &Path) -> io::Result<()> {
        let nodes = &self.tree.nodes;
        for folder in nodes.iter().filter(|node| node.kind == Kind::Folder) {
            for child in fs::read_dir(root.join(&folder.path))? {
                let name = Path::new(&folder.path).join(child?.file_name());
                let text = name.to_string_lossy();
                if nodes.binary_search_by(|node| node.path.as_str().cmp(&text)).is_err() {
                    remove_all(&root.join(&name))?;
                }
            }
        }
        Ok(())
    }

    fn object(&self, node: &Node) -> PathBuf {
        self.objects.join(node.object().unwrap_or_default())
    }
}

/// Remembers the paths in a copy over which its container has other mounts.
///
/// # Errors
///
/// If the file system fails.
pub fn note_covered(copy: &Path, paths: &BTreeSet<String>) -> io::Result<()> {
    store::write(&beside(copy, "covered"), &serde_json::to_string(paths)?)
}

fn covered(copy: &Path) -> io::Result<BTreeSet<String>> {
    let text = store::read(&beside(copy, "covered"))?;
    Ok(text.map(|text| serde_json::from_str(&text)).transpose()?.unwrap_or_default())
}

/// A name in the same folder that no user has chosen.
pub(crate) fn beside(path: &Path, ending: &str) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!(".{name}.portolan-{ending}"))
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

pub(super) fn set_owner_and_mode(file: &File, node: &Node) -> io::Result<()> {
    unless_denied(fchown(file, Some(node.uid), Some(node.gid)))?;
    file.set_permissions(Permissions::from_mode(node.mode))
}

/// An agent that is not root can't give files away, and keeps them.
fn unless_denied(result: io::Result<()>) -> io::Result<()> {
    let is_denied = |kind| matches!(kind, ErrorKind::PermissionDenied | ErrorKind::InvalidInput);
    result.or_else(|error| if is_denied(error.kind()) { Ok(()) } else { Err(error) })
}

pub(crate) fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub(super) fn hash_of_file(path: &Path) -> io::Result<String> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other(format!("{} is no plain file", path.display())));
    }
    let mut hasher = Hasher::default();
    io::copy(&mut File::open(path)?, &mut hasher)?;
    Ok(hasher.finish())
}

/// Removes a file, a link, or a folder with its content. One that is missing is no error.
///
/// # Errors
///
/// If the file system fails.
pub fn remove_all(path: &Path) -> io::Result<()> {
    match present(fs::symlink_metadata(path))? {
        Some(found) if found.is_dir() => fs::remove_dir_all(path),
        Some(_) => fs::remove_file(path),
        None => Ok(()),
    }
}
