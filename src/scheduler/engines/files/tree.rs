//! The description of a file or a folder by hashes (pure).
//!
//! The list of a large folder is itself too long to send after each edit. So it is cut into pages, at places that
//! depend only on the names. An edit changes one page, and a new or a removed file at most two.

use std::collections::BTreeSet;
use std::io::{self, Write};

use fleet_types::limits::{TREE_BYTES_MAX, TREE_NODES_MAX};
use fleet_types::template::Delivery;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// A page ends at this size in bytes, if no name has ended it before.
const PAGE_BYTES: usize = 256 << 10;

/// A file, a folder or a symbolic link. It has no time, so that a new checkout of the same files is the same tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The path below the first node, whose own path is empty.
    pub path: String,
    /// The permissions.
    pub mode: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// What it is.
    pub kind: Kind,
}

/// What a [`Node`] is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A folder.
    Folder,
    /// A plain file.
    File {
        /// The hash of its content.
        hash: String,
        /// Its length.
        bytes: u64,
    },
    /// A symbolic link to this path.
    Link(String),
}

impl Node {
    /// The length of a file, and 0 for anything else.
    pub fn bytes(&self) -> u64 {
        if let Kind::File { bytes, .. } = self.kind { bytes } else { 0 }
    }

    /// For a file, its name in a host's store. Files with the same name there can be hard links of each other.
    pub fn object(&self) -> Option<String> {
        let Self { mode, uid, gid, kind: Kind::File { hash, .. }, .. } = self else { return None };
        Some(format!("{hash}-{mode:o}-{uid}-{gid}"))
    }
}

/// A part of the list of nodes, each as a line of JSON.
#[derive(Clone, Debug)]
pub struct Page {
    /// The hash of the bytes.
    pub hash: String,
    /// The lines.
    pub bytes: Vec<u8>,
}

impl Page {
    /// Computes the hash.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { hash: hash(&bytes), bytes }
    }

    /// Decodes the lines.
    ///
    /// # Errors
    ///
    /// If one is no node.
    pub fn nodes(&self) -> io::Result<Vec<Node>> {
        let nodes = serde_json::Deserializer::from_slice(&self.bytes).into_iter();
        Ok(nodes.collect::<Result<_, _>>()?)
    }
}

/// A file, or a folder with all that is in it.
#[derive(Debug)]
pub struct Tree {
    /// The hash of the whole.
    pub id: String,
    /// The nodes in the order of their paths, so a folder comes before its content.
    pub nodes: Vec<Node>,
    /// The same as it travels.
    pub pages: Vec<Page>,
}

impl Tree {
    /// `nodes` must be in the order of their paths.
    pub(super) fn of_nodes(nodes: Vec<Node>) -> io::Result<Self> {
        let (mut pages, mut page) = (Vec::new(), Vec::new());
        for node in &nodes {
            serde_json::to_writer(&mut page, node)?;
            page.push(b'\n');
            // One name in 256 ends a page.
            let is_last = ring::digest::digest(&SHA256, node.path.as_bytes()).as_ref()[0] == 0;
            if is_last || page.len() >= PAGE_BYTES {
                pages.push(Page::new(std::mem::take(&mut page)));
            }
        }
        pages.extend((!page.is_empty()).then(|| Page::new(page)));
        Ok(Self { id: Self::id_of(pages.iter().map(|page| &page.hash)), nodes, pages })
    }

    /// Decodes a tree that another machine has sent.
    ///
    /// # Errors
    ///
    /// If it exceeds a limit, or if a node could be written outside of the tree.
    pub fn of_pages(pages: Vec<Page>) -> io::Result<Self> {
        let mut nodes = Vec::new();
        for page in &pages {
            nodes.extend(page.nodes()?);
            if nodes.len() > TREE_NODES_MAX {
                return Err(io::Error::other("the list of files is too long"));
            }
        }
        check(&nodes)?;
        Ok(Self { id: Self::id_of(pages.iter().map(|page| &page.hash)), nodes, pages })
    }

    /// A hash of the names and the contents. Unlike the id, it is the same with other owners and modes.
    pub fn content_id(&self) -> String {
        let mut hasher = Hasher::default();
        for Node { path, kind, .. } in &self.nodes {
            hasher.add(&serde_json::to_vec(&(path, kind)).unwrap_or_default());
        }
        hasher.finish()
    }

    /// The id of the tree whose pages have these hashes.
    pub fn id_of<'a>(pages: impl Iterator<Item = &'a String>) -> String {
        hash(pages.map(String::as_str).collect::<String>().as_bytes())
    }
}

fn bytes_of(nodes: &[Node]) -> u64 {
    nodes.iter().map(Node::bytes).fold(0, u64::saturating_add)
}

/// Each node lies in a folder that an earlier node has made, and so never behind a link.
fn check(nodes: &[Node]) -> io::Result<()> {
    let (mut folders, mut last) = (BTreeSet::new(), None);
    for Node { path, mode, kind, .. } in nodes {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        let is_placed = match last {
            None => path.is_empty() && !matches!(kind, Kind::Link(_)),
            Some(last) => {
                let is_name = !["", ".", ".."].contains(&name) && !path.starts_with('/');
                path > last && is_name && folders.contains(folder)
            }
        };
        let has_bad_hash = matches!(kind, Kind::File { hash, .. } if !is_hash(hash));
        if !is_placed || has_bad_hash || *mode > 0o777 {
            return Err(io::Error::other(format!("the path {path:?} is not allowed")));
        }
        folders.extend((*kind == Kind::Folder).then_some(path.as_str()));
        last = Some(path);
    }
    if nodes.is_empty() || bytes_of(nodes) > TREE_BYTES_MAX {
        return Err(io::Error::other("the list of files is empty, or the files are too large"));
    }
    Ok(())
}

/// Hashes what is written to it.
pub struct Hasher(Context);

impl Default for Hasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Hasher {
    /// Adds bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The SHA-256 in hexadecimal digits.
    pub fn finish(self) -> String {
        let digest = self.0.finish();
        let digits = digest.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
        digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
    }
}

impl Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The SHA-256 in hexadecimal digits.
pub fn hash(bytes: &[u8]) -> String {
    let mut hasher = Hasher::default();
    hasher.add(bytes);
    hasher.finish()
}

/// Whether a text has the form of a [`hash`], so that it is safe as the name of a file.
pub fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The name under which a host keeps the latest state of a delivery's original.
pub fn delivery_key(delivery: &Delivery) -> String {
    hash(&serde_json::to_vec(delivery).unwrap_or_default())
}

/// A name for a folder that differs for different `parts`. It begins with their plain characters, for people.
pub fn folder_name(parts: [&str; 3]) -> String {
    let readable = parts.join("-").replace(|sign: char| !sign.is_ascii_alphanumeric(), "-");
    format!("{readable:.80}-{:.24}", hash(parts.join("\0").as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(path: &str, kind: Kind) -> Node {
        Node { path: path.to_owned(), mode: 0o644, uid: 0, gid: 0, kind }
    }

    fn file(path: &str) -> Node {
        node(path, Kind::File { hash: hash(b""), bytes: 0 })
    }

    #[test]
    fn no_node_of_a_received_tree_leaves_its_folder() {
        let (root, link) = (node("", Kind::Folder), || Kind::Link("/etc".to_owned()));
        let received = |nodes: Vec<Node>| Tree::of_pages(Tree::of_nodes(nodes).unwrap().pages);
        for nodes in [
            vec![],
            vec![root.clone(), file("../x")],
            vec![root.clone(), file("..")],
            vec![root.clone(), file("/x")],
            vec![root.clone(), node("a", link()), file("a/x")],
            vec![root.clone(), node("a", Kind::Folder), node("a", link()), file("a/x")],
            vec![node("", link())],
            vec![file(""), file("x")],
            vec![node("", Kind::File { hash: "../../x".to_owned(), bytes: 0 })],
            vec![node("", Kind::File { hash: hash(b""), bytes: u64::MAX })],
            vec![Node { mode: 0o4755, ..file("") }],
        ] {
            assert!(received(nodes.clone()).is_err(), "{nodes:?}");
        }
        received(vec![root, node("a", Kind::Folder), file("a.txt"), file("a/x")]).unwrap();
    }

    #[test]
    fn a_new_file_changes_at_most_two_pages() {
        let files = (0..3000).map(|number| file(&format!("{number:04}")));
        let mut nodes: Vec<_> = [node("", Kind::Folder)].into_iter().chain(files).collect();
        let before = Tree::of_nodes(nodes.clone()).unwrap();
        nodes.insert(12, file("0010a"));
        let after = Tree::of_nodes(nodes).unwrap();
        let is_new = |page: &&Page| before.pages.iter().all(|old| old.hash != page.hash);
        assert!(before.pages.len() > 5 && before.id != after.id);
        assert!((1..=2).contains(&after.pages.iter().filter(is_new).count()));
    }
}
