//! All nodes in one list, sorted by depth and path.
//!
//! The children of a node are a range of the list, so no node needs a set of them, and nothing recurses.
//! The list has shared pages. A backup clones it at once, and a later write copies only its own page.

use std::sync::Arc;

use crate::node::{Key, Node, key_of};

/// The number of nodes in a page. An insertion moves half of them.
const PAGE_NODES_MAX: usize = if cfg!(test) { 4 } else { 128 };
/// The number of nodes by which a page grows. Doubling would waste a third of the memory.
const GROWTH: usize = 16;

/// No page is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    #[expect(clippy::rc_buffer, reason = "a page that is not shared grows in place")]
    pages: Vec<Arc<Vec<Node>>>,
    count: usize,
}

impl Nodes {
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The page for this key, and where in it the key is or belongs.
    fn search(&self, key: Key<'_>) -> (usize, Result<usize, usize>) {
        let page = self.pages.partition_point(|page| page[0].key() <= key).saturating_sub(1);
        let nodes = self.pages.get(page);
        (page, nodes.map_or(Err(0), |nodes| nodes.binary_search_by(|node| node.key().cmp(&key))))
    }

    pub(crate) fn get(&self, path: &str) -> Option<&Node> {
        let (page, index) = self.search(key_of(path));
        self.pages.get(page)?.get(index.ok()?)
    }

    /// Returns the node that had the same path.
    pub(crate) fn insert(&mut self, node: Node) -> Option<Node> {
        let (page, index) = self.search(node.key());
        if self.pages.is_empty() {
            self.pages.push(Arc::default());
        }
        let nodes = Arc::make_mut(&mut self.pages[page]);
        let index = match index {
            Ok(index) => return Some(std::mem::replace(&mut nodes[index], node)),
            Err(index) => index,
        };
        if nodes.len() == nodes.capacity() {
            nodes.reserve_exact(GROWTH);
        }
        nodes.insert(index, node);
        self.count += 1;
        if nodes.len() >= PAGE_NODES_MAX {
            let rest = nodes.split_off(PAGE_NODES_MAX / 2);
            shrink(nodes);
            self.pages.insert(page + 1, Arc::new(rest));
        }
        None
    }

    pub(crate) fn remove(&mut self, path: &str) -> Option<Node> {
        let (page, Ok(index)) = self.search(key_of(path)) else { return None };
        let nodes = Arc::make_mut(&mut self.pages[page]);
        let node = nodes.remove(index);
        self.count -= 1;
        if nodes.is_empty() {
            self.pages.remove(page);
        } else if nodes.len() * 4 < nodes.capacity() {
            shrink(nodes);
        }
        Some(node)
    }

    /// The nodes of one depth below a path, in pieces.
    fn level(&self, path: &str, depth: u16) -> Vec<&[Node]> {
        // The character `0` follows the slash.
        let [(first, start), (last, end)] = ["/", "0"].map(|suffix| {
            let bound = [path.trim_end_matches('/'), suffix].concat();
            let (page, Ok(index) | Err(index)) = self.search((depth, bound.as_bytes()));
            (page, index)
        });
        let pieces = (first..=last).filter_map(|page| {
            let nodes = self.pages.get(page)?;
            let end = if page == last { end } else { nodes.len() };
            nodes.get(if page == first { start..end } else { 0..end })
        });
        pieces.filter(|piece| !piece.is_empty()).collect()
    }

    pub(crate) fn children<'a>(&'a self, node: &Node) -> impl Iterator<Item = &'a Node> + use<'a> {
        self.level(node.path(), node.key().0.saturating_add(1)).into_iter().flatten()
    }

    /// All nodes below this one, in pieces.
    pub(crate) fn descendants<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a [Node]> {
        let levels = (node.key().0..u16::MAX).map(|depth| self.level(node.path(), depth + 1));
        levels.take_while(|pieces| !pieces.is_empty()).flatten()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Node> {
        self.pages.iter().flat_map(|page| page.iter())
    }

    /// Converts the nodes of this moment, while the list goes on changing.
    pub(crate) fn snapshot<T>(
        &self,
        convert: fn(&Node) -> Option<T>,
    ) -> impl Iterator<Item = T> + use<T> {
        let pages = self.pages.clone().into_iter();
        pages.flat_map(move |page| (0..page.len()).filter_map(move |index| convert(&page[index])))
    }
}

/// Moves the nodes to a new allocation, because an allocator may keep a block that only shrinks by half.
fn shrink(nodes: &mut Vec<Node>) {
    let mut smaller = Vec::with_capacity(nodes.len());
    smaller.append(nodes);
    *nodes = smaller;
}
