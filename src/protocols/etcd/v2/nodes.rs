//! The sorted list of all folders and files.

use std::sync::Arc;

use base::model::ClusterTime;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Code, Failure, Path, Ttl};

/// The number of nodes in a page. A write copies one page while a reader has the list.
const PAGE_NODES_MAX: usize = 512;
/// The memory that a node needs besides its key and value, in bytes.
const NODE_OVERHEAD: usize = 200;

/// When a node expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    /// What the client has asked for.
    pub ttl: Ttl,
    /// The time that decides.
    pub deadline: ClusterTime,
}

/// A folder or a file. The default is the root.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its position.
    pub path: Path,
    /// The content of a file. A folder has none.
    pub value: Option<Bytes>,
    /// The index of its creation.
    pub created: u64,
    /// The index of its last change.
    pub modified: u64,
    /// When it expires.
    pub expiry: Option<Expiry>,
}

impl Node {
    /// Whether this is a folder.
    pub fn is_folder(&self) -> bool {
        self.value.is_none()
    }

    /// What the quota counts for this node, in bytes.
    pub(crate) fn size(&self) -> u64 {
        (NODE_OVERHEAD + self.path.0.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// Sorted nodes. A page is never empty.
#[derive(Clone, Debug, Default)]
struct Page(Vec<Arc<Node>>);

#[derive(Clone, Debug, Default)]
struct Pages(Vec<Arc<Page>>);

/// All nodes except the root. A clone shares the memory, and doesn't see later changes.
#[derive(Clone, Debug, Default)]
pub struct Nodes(Arc<Pages>);

impl Nodes {
    /// The page and the position in it of the first node that `is_before` doesn't accept.
    fn locate(&self, is_before: impl Fn(&Path) -> bool) -> (usize, usize) {
        let pages = &self.0.0;
        let passed =
            pages.partition_point(|page| page.0.last().is_some_and(|node| is_before(&node.path)));
        let number = passed.min(pages.len().saturating_sub(1));
        (
            number,
            pages
                .get(number)
                .map_or(0, |page| page.0.partition_point(|node| is_before(&node.path))),
        )
    }

    fn seek(&self, is_before: impl Fn(&Path) -> bool) -> Option<&Arc<Node>> {
        let (page, position) = self.locate(is_before);
        self.0.0.get(page)?.0.get(position)
    }

    pub(crate) fn get(&self, path: &Path) -> Option<&Arc<Node>> {
        self.seek(|other| other < path).filter(|node| node.path == *path)
    }

    pub(crate) fn after(&self, path: &Path) -> Option<&Arc<Node>> {
        self.seek(|other| other <= path)
    }

    pub(crate) fn first_below(&self, folder: &Path) -> Option<&Arc<Node>> {
        self.after(folder).filter(|node| folder.contains(&node.path))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.0.iter().map(|page| page.0.len()).sum()
    }

    pub(crate) fn into_all(self) -> impl Iterator<Item = Arc<Node>> {
        (0..self.0.0.len()).flat_map(move |number| self.0.0[number].0.clone())
    }

    /// The node at `path`.
    ///
    /// # Errors
    ///
    /// The failure names the first part of the path that is missing or is a file.
    pub fn find(&self, path: &Path) -> Result<Arc<Node>, Failure> {
        if let Some(node) = self.get(path) {
            return Ok(Arc::clone(node));
        }
        for folder in path.ancestors().skip(1) {
            match self.get(&folder) {
                Some(node) if node.is_folder() => {}
                Some(_) => return Err(Code::NotFolder.because(folder.key())),
                None => return Err(Code::KeyNotFound.because(folder.key())),
            }
        }
        path.is_root().then(Arc::default).ok_or_else(|| Code::KeyNotFound.because(path.key()))
    }

    /// The nodes in `folder` that aren't hidden.
    pub fn list(self, folder: Path, recursive: bool) -> Listing {
        Listing { next: self.after(&folder).cloned(), nodes: self, folder, recursive }
    }

    /// Adds a node whose path is not in the list.
    pub(crate) fn insert(&mut self, node: Arc<Node>) {
        let (number, position) = self.locate(|other| *other < node.path);
        let pages = &mut Arc::make_mut(&mut self.0).0;
        if pages.is_empty() {
            pages.push(Arc::default());
        }
        let page = &mut Arc::make_mut(&mut pages[number]).0;
        page.insert(position, node);
        if page.len() >= PAGE_NODES_MAX {
            let upper = page.split_off(PAGE_NODES_MAX / 2);
            pages.insert(number + 1, Arc::new(Page(upper)));
        }
    }

    pub(crate) fn remove(&mut self, path: &Path) -> Option<Arc<Node>> {
        self.get(path)?;
        let (number, position) = self.locate(|other| other < path);
        let pages = &mut Arc::make_mut(&mut self.0).0;
        let page = &mut Arc::make_mut(&mut pages[number]).0;
        let node = page.remove(position);
        if page.is_empty() {
            pages.remove(number);
        } else if page.len() < page.capacity() / 4 {
            page.shrink_to_fit();
        }
        Some(node)
    }
}

/// The visible content of a folder, sorted by name. Each folder precedes its own content.
#[derive(Debug)]
pub struct Listing {
    nodes: Nodes,
    folder: Path,
    recursive: bool,
    next: Option<Arc<Node>>,
}

impl Iterator for Listing {
    type Item = Arc<Node>;

    fn next(&mut self) -> Option<Arc<Node>> {
        loop {
            let node = self.next.take().filter(|node| self.folder.contains(&node.path))?;
            let hidden = node.path.is_hidden_from(&self.folder);
            let skips_content = hidden || !self.recursive;
            let is_done =
                |path: &Path| *path <= node.path || (skips_content && node.path.contains(path));
            self.next = self.nodes.seek(is_done).cloned();
            if !hidden {
                return Some(node);
            }
        }
    }
}
