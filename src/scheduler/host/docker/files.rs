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
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use engines::files::folder_name;
use fleet_types::template::{Delivery, DeliveryKind};
use host_data::files::{READ_ONLY, WRITABLE, differs, remove_all};

use super::observe::WritableFile;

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

    pub(super) fn role_commands(&self) -> PathBuf {
        self.files.join("primary.json")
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
    use engines::files::hash;
    use fleet_types::template::{Content, Entry};

    use super::*;
    use host_data::files::deliver;

    fn writable(text: &str) -> Delivery {
        let entries = vec![Entry {
            path: String::new(),
            mode: 0o644,
            uid: 0,
            gid: 0,
            content: Content::File(text.into()),
        }];
        let (name, kind) = ("../../acme.json".to_owned(), DeliveryKind::Writable);
        Delivery { name, kind, entries, ..Delivery::default() }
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
