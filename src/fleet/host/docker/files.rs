//! Writes travelling files, configs and secrets, and notices which ones a container has changed.
//!
//! | path | content | removed |
//! |---|---|---|
//! | `SECRETS/CONTAINER/N` | the template's delivery number N | with the container |
//! | `FILES/delivered-read-only/CONTAINER/N` | the same for one that is no secret | with the container |
//! | `FILES/delivered-writable/NAME-HASH/file` | a file that a service's copies may change | only if unchanged |
//! | `FILES/delivered-writable/NAME-HASH/delivered` | the hashes of what was written there | with the file |
//!
//! Names from a template reach a path only as hashes, with a prefix of plain characters for people.
//! The package's unit knows the folders below `FILES` by name, because it must not change their owners.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use engines::files::{folder_name, hash};
use fleet_types::template::{Content, Delivery, DeliveryKind, Entry};

use super::observe::WritableFile;
use crate::files::{READ_ONLY, WRITABLE, remove_all};

/// How much of a file is compared, in bytes. No delivered file is that long.
const COMPARED_BYTES_MAX: u64 = 4 << 20;
const DELIVERED: &str = "delivered";

/// The folders of one container.
#[derive(Clone, Debug)]
pub(super) struct Folders {
    files: PathBuf,
    secrets: PathBuf,
    /// It is the same for all containers.
    writable: PathBuf,
}

impl Folders {
    /// `container` is its project, its instance and its incarnation.
    pub(super) fn new(files: &Path, secrets: &Path, container: [&str; 3]) -> Self {
        let name = folder_name(container);
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let (files, secrets) = (absolute(files), absolute(secrets));
        Self {
            files: files.join(READ_ONLY).join(&name),
            secrets: secrets.join(&name),
            writable: files.join(WRITABLE),
        }
    }

    pub(super) fn has_secrets(&self) -> bool {
        self.secrets.exists()
    }

    /// Whether this is the path of one of its read-only copies.
    pub(super) fn has_copy(&self, path: &Path) -> bool {
        path.parent() == Some(&self.files)
    }

    pub(super) fn hooks(&self) -> PathBuf {
        self.files.join("pre_stop.json")
    }

    /// Where the copy of a template's delivery with this index belongs.
    pub(super) fn copy(&self, service: [&str; 2], index: usize, delivery: &Delivery) -> PathBuf {
        match delivery.kind {
            DeliveryKind::ReadOnly => self.files.join(index.to_string()),
            DeliveryKind::Secret => self.secrets.join(index.to_string()),
            DeliveryKind::Writable => self
                .writable
                .join(folder_name([service[0], service[1], &delivery.name]))
                .join("file"),
        }
    }

    /// Removes the container's own folders, and those of `unused` that no container has changed.
    pub(super) fn remove(&self, unused: &[WritableFile]) -> io::Result<()> {
        let copies = unused.iter().filter(|file| file.path.starts_with(&self.writable));
        let copies =
            copies.filter(|file| !file.path.components().any(|part| part == Component::ParentDir));
        let unchanged = copies.filter(|file| !differs(&file.path, &file.hash));
        let folders = unchanged
            .filter_map(|file| file.path.parent())
            .filter(|folder| *folder != self.writable);
        folders.chain([self.secrets.as_path(), self.files.as_path()]).try_for_each(remove_all)
    }
}

/// Replaces a file that only the agent reads.
pub(super) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
    let content = Content::File(bytes.to_vec());
    write_tree(path, &[Entry { path: String::new(), mode: 0o600, uid, gid, content }])
}

/// Writes a delivery to `path` if it is not there. If `updates`, a writable file that no container has
/// changed gets the delivery's content; the container that it replaces must have stopped by then.
pub(super) fn deliver(path: &Path, delivery: &Delivery, updates: bool) -> io::Result<()> {
    let exists = path.try_exists()?;
    if delivery.kind != DeliveryKind::Writable {
        return if exists { Ok(()) } else { write_tree(path, &delivery.entries) };
    }
    let [entry @ Entry { content: Content::File(bytes), .. }] = delivery.entries.as_slice() else {
        return Err(io::Error::other("a writable delivery must be one file"));
    };
    let (record, new) = (path.with_file_name(DELIVERED), hash(bytes));
    if !exists {
        write_private(&record, new.as_bytes())?;
        return write_tree(path, &delivery.entries);
    } else if !updates || differs(path, &new) {
        return Ok(());
    }
    let old = hash_of_file(path)?;
    if old != new {
        // Other copies of the service have mounted this very file, so it is written in place. After a
        // crash in between, neither the old content nor an empty file may count as a change.
        write_private(&record, [old.as_str(), &hash(b""), &new].join("\n").as_bytes())?;
        write_file(path, bytes)?;
        write_private(&record, new.as_bytes())?;
    }
    set_owner_and_mode(path, entry)
}

/// Writes the entries beside `path`, and then moves them there, so that they are complete or absent.
fn write_tree(path: &Path, entries: &[Entry]) -> io::Result<()> {
    let parent = path.parent().unwrap_or(path);
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    let root = path.with_extension("new");
    remove_all(&root)?;
    let mut written = BTreeMap::<&Path, (PathBuf, &Entry)>::new();
    for entry in entries {
        let inside = Path::new(&entry.path);
        // An entry lies in a folder that an earlier entry has made, and so never behind a link.
        let is_in_folder =
            |path| written.get(path).is_some_and(|(_, file)| file.content == Content::Folder);
        let is_safe = match inside.parent() {
            None => entry.path.is_empty() && !matches!(entry.content, Content::Link(_)),
            Some(folder) => is_in_folder(folder) && inside.file_name().is_some(),
        };
        if !is_safe || written.contains_key(inside) {
            return Err(io::Error::other(format!("the path {:?} is not allowed", entry.path)));
        }
        let to = if entry.path.is_empty() { root.clone() } else { root.join(inside) };
        match &entry.content {
            Content::Folder => fs::create_dir(&to)?,
            Content::File(bytes) => write_file(&to, bytes)?,
            Content::Link(target) => symlink(target, &to)?,
        }
        written.insert(inside, (to, entry));
    }
    written.values().rev().try_for_each(|(to, entry)| set_owner_and_mode(to, entry))?;
    fs::rename(&root, path)?;
    File::open(parent)?.sync_all()
}

fn write_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_data()
}

fn set_owner_and_mode(path: &Path, entry: &Entry) -> io::Result<()> {
    if !matches!(entry.content, Content::Link(_)) {
        fs::set_permissions(path, Permissions::from_mode(entry.mode & 0o777))?;
    }
    if let Err(error) = lchown(path, Some(entry.uid), Some(entry.gid)) {
        tracing::warn!(?path, entry.uid, %error, "a container's file belongs to the agent's user");
    }
    Ok(())
}

fn hash_of_file(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if fs::metadata(path)?.is_file() {
        File::open(path)?.take(COMPARED_BYTES_MAX).read_to_end(&mut bytes)?;
    }
    Ok(hash(&bytes))
}

/// Whether a file has neither this hash nor that of what was delivered. In doubt it differs.
pub(super) fn differs(path: &Path, expected: &str) -> bool {
    match hash_of_file(path) {
        Ok(found) if found == expected => false,
        Ok(found) => {
            let delivered = fs::read_to_string(path.with_file_name(DELIVERED));
            !delivered.is_ok_and(|all| all.lines().any(|hash| hash == found))
        }
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// A file's size, and the seconds and nanoseconds of its last change.
type Stamp = (u64, i64, i64);

/// Knows which writable files were changed. It reads a file only if its size or its time is new.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// By path and expected hash.
    stamps: BTreeMap<(PathBuf, String), Option<Stamp>>,
    changed: BTreeSet<(PathBuf, String)>,
}

impl Changes {
    /// Looks at these files and forgets all others. Returns whether any result is new.
    pub(super) fn check<'a>(&mut self, files: impl Iterator<Item = &'a WritableFile>) -> bool {
        let before = std::mem::take(self);
        for file in files {
            let key = (file.path.clone(), file.hash.clone());
            let stamp = fs::metadata(&file.path)
                .ok()
                .map(|metadata| (metadata.len(), metadata.ctime(), metadata.ctime_nsec()));
            let is_same = before.stamps.get(&key) == Some(&stamp);
            if if is_same { before.changed.contains(&key) } else { differs(&file.path, &file.hash) }
            {
                self.changed.insert(key.clone());
            }
            self.stamps.insert(key, stamp);
        }
        self.changed != before.changed
    }

    pub(super) fn is_changed(&self, file: &WritableFile) -> bool {
        self.changed.contains(&(file.path.clone(), file.hash.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(path: &str, content: Content) -> Entry {
        Entry { path: path.to_owned(), mode: 0o751, uid: 0, gid: 0, content }
    }

    fn writable(text: &str) -> Delivery {
        let entries = vec![entry("", Content::File(text.into()))];
        let (name, kind) = ("../../acme.json".to_owned(), DeliveryKind::Writable);
        Delivery { name, kind, entries, ..Delivery::default() }
    }

    #[test]
    fn no_entry_leaves_its_folder() {
        let outside = tempfile::tempdir().unwrap();
        let absolute = outside.path().join("x").display().to_string();
        let link = || Content::Link(outside.path().display().to_string());
        let (root, file) = (entry("", Content::Folder), |path| entry(path, Content::File(vec![1])));
        for (number, entries) in [
            vec![root.clone(), file("../../x")],
            vec![root.clone(), file("..")],
            vec![root.clone(), file(&absolute)],
            vec![root.clone(), entry("a", link()), file("a/x")],
            vec![root.clone(), entry("a", Content::Link(absolute.clone())), file("a")],
            vec![entry("", link()), file("x")],
        ]
        .into_iter()
        .enumerate()
        {
            let path = outside.path().join("files").join(number.to_string());
            assert!(write_tree(&path, &entries).is_err(), "{number}");
            assert!(!Path::new(&absolute).exists() && !path.exists(), "{number}");
        }
        let path = outside.path().join("files/good");
        write_tree(&path, &[root, entry("a", Content::Folder), file("a/x")]).unwrap();
        assert_eq!(fs::metadata(path.join("a/x")).unwrap().mode() & 0o777, 0o751);
    }

    #[test]
    fn a_changed_file_is_neither_overwritten_nor_removed() {
        let root = tempfile::tempdir().unwrap();
        let folders = Folders::new(root.path(), &root.path().join("secrets"), ["p", "p-a-1", "x"]);
        let path = folders.copy(["p", "a"], 0, &writable(""));
        assert_eq!(path.ancestors().nth(2).unwrap(), root.path().join("delivered-writable"));
        let noted = [WritableFile { path: path.clone(), hash: hash(b"one"), name: String::new() }];
        let after = |text, updates| {
            deliver(&path, &writable(text), updates).unwrap();
            fs::read_to_string(&path).unwrap()
        };
        let mut changes = Changes::default();
        assert_eq!(
            [after("one", false), after("two", false), after("two", true)],
            ["one", "one", "two"]
        );
        assert!(!changes.check(noted.iter()));
        folders.remove(&noted).unwrap();
        assert!(!path.exists());

        after("one", true);
        fs::write(&path, "certificate").unwrap();
        assert!(changes.check(noted.iter()) && changes.is_changed(&noted[0]));
        assert!(!changes.check(noted.iter()) && changes.is_changed(&noted[0]));
        folders.remove(&noted).unwrap();
        assert_eq!(after("three", true), "certificate");
    }
}
