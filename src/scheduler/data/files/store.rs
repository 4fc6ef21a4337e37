//! The trees of one project on this host's disk.
//!
//! | path below `delivered-trees/PROJECT` | content |
//! |---|---|
//! | `objects/NAME` | a file, with its mode and owner. The copies have hard links to it |
//! | `pages/HASH` | a page of a list of files |
//! | `trees/ID` | the hashes of a tree's pages |
//! | `latest/KEY` | the id of the latest state of an original; empty if that is what was deployed |
//! | `kept` | the ids that the leader has last asked to keep |
//! | `offered/ID` | marks a tree that was sent, and that the leader has not named yet |
//!
//! A tree is written last, when its pages and objects are on the disk. So a page or an object counts only if a tree
//! names it, and what a crash has left is overwritten or deleted.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use base::atomic_file::AtomicFile;
use base::time;
use engines::files::{Node, Page, Tree, is_hash};

use super::copy::remove_all;

/// For how long a tree stays that nothing names yet, in seconds. `up` sends it before the deployment.
const OFFER_SECONDS: u64 = 3600;

pub(super) struct Store(pub PathBuf);

/// The pages and the objects of some trees.
#[derive(Default)]
pub(super) struct Contents {
    pub pages: BTreeSet<String>,
    pub objects: BTreeSet<String>,
}

impl Store {
    pub(super) fn create(&self) -> io::Result<()> {
        let create = |name| DirBuilder::new().recursive(true).mode(0o700).create(self.0.join(name));
        ["objects", "pages", "trees", "latest", "offered"].into_iter().try_for_each(create)
    }

    pub(super) fn objects(&self) -> PathBuf {
        self.0.join("objects")
    }

    /// The path of a page, a tree or a latest state.
    pub(super) fn path(&self, kind: &str, hash: &str) -> io::Result<PathBuf> {
        let path = is_hash(hash).then(|| self.0.join(kind).join(hash));
        path.ok_or_else(|| io::Error::other(format!("{hash:?} is no hash")))
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.path("trees", id).is_ok_and(|path| path.exists())
    }

    pub(super) fn page(&self, hash: &str) -> io::Result<Page> {
        Ok(Page { hash: hash.to_owned(), bytes: fs::read(self.path("pages", hash)?)? })
    }

    pub(super) fn tree(&self, id: &str) -> io::Result<Option<Tree>> {
        let Some(list) = read(&self.path("trees", id)?)? else { return Ok(None) };
        let pages = list.lines().map(|hash| self.page(hash)).collect::<io::Result<_>>()?;
        Tree::of_pages(pages).map(Some)
    }

    /// Completes a tree whose pages and objects are on the disk.
    pub(super) fn commit(&self, tree: &Tree) -> io::Result<()> {
        let pages: Vec<_> = tree.pages.iter().map(|page| page.hash.as_str()).collect();
        write(&self.path("trees", &tree.id)?, &pages.join("\n"))
    }

    /// Keeps a tree until the leader knows of it.
    pub(super) fn offer(&self, id: &str) -> io::Result<()> {
        fs::write(self.path("offered", id)?, "offered")
    }

    /// The id of an original's latest state: `None` if it is unknown, and empty if it is what was deployed.
    pub(super) fn latest(&self, key: &str) -> io::Result<Option<String>> {
        read(&self.path("latest", key)?)
    }

    /// Returns whether the state is new.
    pub(super) fn set_latest(&self, key: &str, id: &str) -> io::Result<bool> {
        let is_new = self.latest(key)?.as_deref() != Some(id);
        if is_new {
            write(&self.path("latest", key)?, id)?;
        }
        Ok(is_new)
    }

    /// What all trees have.
    pub(super) fn contents(&self) -> io::Result<Contents> {
        let mut contents = Contents::default();
        for id in names(&self.0.join("trees"))?.iter().filter(|name| is_hash(name)) {
            contents.pages.extend(lines(&self.path("trees", id)?)?);
        }
        for hash in &contents.pages {
            contents.objects.extend(self.page(hash)?.nodes()?.iter().filter_map(Node::object));
        }
        Ok(contents)
    }

    /// Deletes all but these trees and latest states. Returns whether it has spared a tree that was just offered.
    pub(super) fn keep(
        &self,
        trees: &BTreeSet<String>,
        keys: &BTreeSet<String>,
    ) -> io::Result<bool> {
        self.create()?;
        if lines(&self.0.join("kept"))? != *trees {
            write(&self.0.join("kept"), &Vec::from_iter(trees.clone()).join("\n"))?;
        }
        self.retain("latest", keys)?;
        let mut offered = BTreeSet::new();
        for id in names(&self.0.join("offered"))?.difference(trees) {
            let since = fs::metadata(self.0.join("offered").join(id))?.mtime().unsigned_abs();
            offered.extend((time::wall_seconds() < since + OFFER_SECONDS).then(|| id.clone()));
        }
        self.retain("offered", &offered)?;
        if trees.is_empty() && keys.is_empty() && offered.is_empty() {
            // The trees go first, so that none is left without its files.
            remove_all(&self.0.join("trees"))?;
            remove_all(&self.0)?;
        } else {
            self.collect()?;
        }
        Ok(!offered.is_empty())
    }

    /// Deletes what nothing names any more. The copies keep their files, because they have their own links.
    pub(super) fn collect(&self) -> io::Result<()> {
        let mut needed = lines(&self.0.join("kept"))?;
        needed.extend(names(&self.0.join("offered"))?);
        for key in names(&self.0.join("latest"))?.iter().filter(|name| is_hash(name)) {
            needed.extend(self.latest(key)?);
        }
        if self.retain("trees", &needed)? {
            File::open(self.0.join("trees"))?.sync_all()?;
            let Contents { pages, objects } = self.contents()?;
            self.retain("pages", &pages)?;
            self.retain("objects", &objects)?;
        }
        Ok(())
    }

    /// Returns whether it has deleted something.
    fn retain(&self, kind: &str, needed: &BTreeSet<String>) -> io::Result<bool> {
        let folder = self.0.join(kind);
        let found = names(&folder)?;
        found.difference(needed).try_for_each(|name| fs::remove_file(folder.join(name)))?;
        Ok(!found.is_subset(needed))
    }
}

/// The names in a folder, which may be missing.
pub(crate) fn names(folder: &Path) -> io::Result<BTreeSet<String>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
        all => all?.map(|child| Ok(child?.file_name().to_string_lossy().into_owned())).collect(),
    }
}

/// The text of a file, which may be missing.
pub(super) fn read(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some),
    }
}

fn lines(path: &Path) -> io::Result<BTreeSet<String>> {
    Ok(read(path)?.unwrap_or_default().lines().map(str::to_owned).collect())
}

/// Replaces a small file in one step, and waits for the disk.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    AtomicFile::new(path).write(text)
}
