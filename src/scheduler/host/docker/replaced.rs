//! Notices a read-only path of a project that was replaced under its mount.
//!
//! A mount shows an inode, and not a name. So when an editor or a new checkout puts another file or folder in the
//! place of the original, the container keeps the old one, while the copies on other hosts follow the new one.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use serde::{Deserialize, Serialize};

/// The original of a travelling path, which a container on the home host mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MountedOriginal {
    /// What the user calls it.
    pub(super) name: String,
    /// Where it is on this host.
    pub(super) source: PathBuf,
    /// Where it is in the container.
    pub(super) target: String,
}

impl MountedOriginal {
    /// Whether the container with this root folder has another inode than the source. In doubt it has not.
    fn is_replaced(&self, root: &Path) -> bool {
        let inside = root.join(self.target.trim_matches('/'));
        // For this process, an absolute link of the container leads to the files of the host.
        let mut parts = inside.ancestors().take_while(|path| *path != root);
        if parts.any(|path| fs::read_link(path).is_ok_and(|link| link.is_absolute())) {
            return false;
        }
        let (Ok(mounted), Ok(source)) = (fs::metadata(&inside), fs::metadata(&self.source)) else {
            return false;
        };
        // A file on another device may not be the mount at all, for example after a chroot.
        mounted.dev() == source.dev() && mounted.ino() != source.ino()
    }
}

/// The first replaced path of each container, by its root folder. A restart gives a container another one.
#[derive(Debug, Default)]
pub(super) struct Replacements {
    found: BTreeMap<PathBuf, String>,
    /// Nothing waits for this thread, because a user's path may be on a file server that doesn't answer.
    search: Option<JoinHandle<BTreeMap<PathBuf, String>>>,
}

impl Replacements {
    /// Takes the result of the last search, and begins the next one. Returns whether the result is new.
    pub(super) fn check(
        &mut self,
        containers: impl Iterator<Item = (PathBuf, Vec<MountedOriginal>)>,
    ) -> bool {
        if self.search.as_ref().is_some_and(|search| !search.is_finished()) {
            return false;
        }
        let found = self.search.take().and_then(|search| search.join().ok()).unwrap_or_default();
        let containers: Vec<_> = containers.collect();
        if !containers.is_empty() {
            let replaced = containers.into_iter().filter_map(|(root, mounts)| {
                let mount = mounts.into_iter().find(|mount| mount.is_replaced(&root))?;
                Some((root, mount.name))
            });
            self.search = std::thread::Builder::new().spawn(|| replaced.collect()).ok();
        }
        std::mem::replace(&mut self.found, found) != self.found
    }

    pub(super) fn path(&self, root: &Path) -> Option<String> {
        self.found.get(root).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_inode_counts_as_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (root, source) = (folder.path().join("root"), folder.path().join("conf"));
        let is_replaced = |target: &str| {
            let (source, target) = (source.clone(), target.to_owned());
            MountedOriginal { name: String::new(), source, target }.is_replaced(&root)
        };
        fs::create_dir(&root).unwrap();
        fs::write(&source, "one").unwrap();
        fs::hard_link(&source, root.join("conf")).unwrap();
        fs::write(&source, "edited in place").unwrap();
        assert!(!is_replaced("/conf"));
        fs::remove_file(&source).unwrap();
        assert!(!is_replaced("/conf"), "a new container would have nothing to mount");
        fs::write(&source, "two").unwrap();
        assert!(is_replaced("/conf"));
        std::os::unix::fs::symlink(&root, root.join("link")).unwrap();
        assert!(!is_replaced("/link/conf"));
        assert!(!is_replaced("/missing"));
    }
}
