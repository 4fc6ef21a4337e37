//! The receiver's side of a transfer. [`engines::files`] has the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use engines::files::{Arrival, Channel, Kind, Node, Page, Reply, Tree};
use fleet_types::limits::TREE_NODES_MAX;

use super::copy::{hash_of_file, set_owner_and_mode};
use super::objects::{Object, write_objects};
use super::store::{Contents, Store, names};

/// Up to this many files are synced one by one. That doesn't wait for what other programs have written.
const FEW_FILES: usize = 64;
/// Maximum size of the pages of a tree, in bytes.
const LIST_BYTES_MAX: usize = TREE_NODES_MAX * 1024;

/// Gets what the store lacks of the tree with these pages, and commits it.
///
/// If a file has changed meanwhile, the others stay for the next attempt. That is short then, so a file that changes
/// often doesn't keep a large folder from arriving.
pub(super) fn receive(
    store: &Store,
    hashes: &[String],
    channel: &mut Channel,
) -> io::Result<Arrival> {
    let present = store.contents()?;
    let mut written = Vec::new();
    let result = receive_parts(store, &present, hashes, channel, &mut written);
    if result.is_err() {
        // A full disk gets its room back. What can't be deleted now goes with the next old tree.
        for path in written {
            drop(std::fs::remove_file(path));
        }
    }
    result
}

fn receive_parts(
    store: &Store,
    present: &Contents,
    hashes: &[String],
    channel: &mut Channel,
    written: &mut Vec<PathBuf>,
) -> io::Result<Arrival> {
    let is_new = |hash: &String| !present.pages.contains(hash);
    let tree = receive_tree(store, hashes, &is_new, channel)?;
    let mut bytes = 0;
    for page in tree.pages.iter().filter(|page| is_new(&page.hash)) {
        written.push(store.path("pages", &page.hash)?);
        std::fs::write(store.path("pages", &page.hash)?, &page.bytes)?;
        bytes += page.bytes.len() as u64;
    }
    let objects = tree.nodes.iter().enumerate().filter_map(|(at, node)| Some((node.object()?, at)));
    let lacking: BTreeMap<_, _> =
        objects.filter(|(name, _)| !present.objects.contains(name)).collect();
    // In the order of the paths, the sender's disk reads fastest.
    let mut lacking: BTreeMap<_, _> = lacking.into_iter().map(|(name, at)| (at, name)).collect();
    written.extend(lacking.values().map(|name| store.objects().join(name)));
    let mut left_over = &names(&store.objects())? - &present.objects;
    lacking.retain(|at, name| {
        !(left_over.remove(name) && adopt(&tree.nodes[*at], &store.objects().join(name)))
    });
    remove(&store.objects(), &left_over)?;
    channel.send(&Reply::Wants(lacking.keys().copied().collect()))?;
    let lacking: Vec<_> =
        lacking.into_iter().map(|(at, name)| Object { name, node: &tree.nodes[at] }).collect();
    bytes += lacking.iter().map(|object| object.node.bytes()).sum::<u64>();
    let changed = write_objects(&store.objects(), &lacking, channel.input())?;
    if let Some(Object { node, .. }) = changed.first() {
        remove(&store.objects(), &changed.iter().map(|object| object.name.clone()).collect())?;
        let pages = store.0.join("pages");
        remove(&pages, &(&names(&pages)? - &present.pages))?;
        return Ok(Arrival::Changed(node.path.clone()));
    }
    if written.len() > FEW_FILES {
        rustix::fs::syncfs(File::open(&store.0)?)?;
    } else {
        let folders = [store.objects(), store.0.join("pages")];
        written.iter().chain(&folders).try_for_each(|path| File::open(path)?.sync_all())?;
    }
    // From here on the tree may exist, and needs its files.
    written.clear();
    store.commit(&tree)?;
    Ok(Arrival::Complete { bytes })
}

/// Whether a file that an earlier attempt has left can serve as the object of a node.
fn adopt(node: &Node, path: &Path) -> bool {
    let Kind::File { hash, .. } = &node.kind else { return false };
    hash_of_file(path).is_ok_and(|found| found == *hash)
        && File::open(path).and_then(|file| set_owner_and_mode(&file, node)).is_ok()
}

fn remove(folder: &Path, names: &BTreeSet<String>) -> io::Result<()> {
    names.iter().try_for_each(|name| std::fs::remove_file(folder.join(name)))
}

fn receive_tree(
    store: &Store,
    hashes: &[String],
    is_new: &dyn Fn(&String) -> bool,
    channel: &mut Channel,
) -> io::Result<Tree> {
    let numbers = (0..hashes.len()).filter(|at| is_new(&hashes[*at]));
    channel.send(&Reply::Wants(numbers.collect()))?;
    let (mut pages, mut bytes) = (Vec::new(), 0);
    for hash in hashes {
        let page = if is_new(hash) { Page::new(channel.frame()?) } else { store.page(hash)? };
        bytes += page.bytes.len();
        if page.hash != *hash || bytes > LIST_BYTES_MAX {
            return Err(io::Error::other("the list of files is damaged, or too long"));
        }
        pages.push(page);
    }
    Tree::of_pages(pages)
}
