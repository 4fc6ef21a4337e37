//! Sends files and folders of this machine to the home host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use base::atomic_file::{AtomicFile, Synced};
use base::environment::context_environment;
use engines::files::{Arrival, Destination, Node, Offer, Scanner, hash};
use fleet_types::api::Checkout;

use super::work::Files;
use crate::error::DeployError;
use crate::images::Notice;
use crate::translate::{Context, UnsentTree, checkout};

/// How often a path is read and sent if it changes meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// A path's tree, or why it can't travel.
pub(super) type Sent = std::result::Result<SentTree, UnsentTree>;

/// A tree that a host has.
pub(super) struct SentTree {
    id: String,
    /// The result of [`content_id`].
    content: String,
    credentials: Option<String>,
}

/// A hash of the certificates and lists of passwords in a tree, if it has any. Only their names tell them, because the rest is not read.
fn credentials_id(nodes: &[Node]) -> Option<String> {
    let is_named = |path: &str| {
        [".pem", ".key", ".crt", ".p12", ".pfx", "htpasswd"].iter().any(|end| path.ends_with(end))
    };
    let found: Vec<_> = nodes
        .iter()
        .filter(|node| is_named(&node.path))
        .map(|node| (&node.path, &node.kind))
        .collect();
    (!found.is_empty()).then(|| hash(serde_json::json!(found).to_string().as_bytes()))
}

impl Files<'_> {
    /// Sends these paths, each with its name for the user, to the store of a host, and notes them in the context.
    pub(super) async fn send_trees(
        &self,
        paths: &BTreeMap<String, String>,
        context: &mut Context,
    ) -> Result<()> {
        let mut trees = BTreeMap::new();
        for (path, name) in paths {
            let sent = self.send((path, name), self.receiver(), Destination::Store).await?;
            if let Ok(SentTree { id, content, credentials }) = &sent {
                context.tree_contents.insert(id.clone(), content.clone());
                context.tree_credentials.extend(credentials.clone().map(|own| (id.clone(), own)));
            }
            trees.insert(path.clone(), sent.map(|tree| tree.id));
        }
        context.trees = Some(trees);
        Ok(())
    }

    /// Fails only if the host refuses, or can't be reached.
    pub(super) async fn send(
        &self,
        (path, name): (&str, &str),
        host: &str,
        to: Destination,
    ) -> Result<Sent> {
        let mut changing = BTreeSet::new();
        for _ in 0..ATTEMPTS_MAX {
            let root = PathBuf::from(path);
            let offer = match tokio::task::spawn_blocking(move || scan(root)).await? {
                Ok(offer) => offer,
                Err(why) => return Ok(Err(why)),
            };
            let content =
                content_id(&offer.tree.nodes, &checkout(self.project).unwrap_or_default())?;
            let tree = SentTree {
                id: offer.tree.id.clone(),
                content,
                credentials: credentials_id(&offer.tree.nodes),
            };
            if self.is_dry_run {
                return Ok(Ok(tree));
            }
            let arrival = self.on(host).upload(offer, to.clone()).await.map_err(|why| {
                let (name, host) = (name.to_owned(), host.to_owned());
                DeployError::FilesNotSent { name, host, why: why.to_string() }
            })?;
            match arrival {
                Arrival::Complete { bytes } => {
                    if bytes > 0 {
                        let size = bytes.div_ceil(1000);
                        (self.notify)(Notice::Path {
                            name,
                            text: &format!("sent {size} kB to {host}"),
                        });
                    }
                    return Ok(Ok(tree));
                }
                Arrival::Changed(file) => changing.extend([file]),
                Arrival::Absent => {}
            }
        }
        let file = changing.pop_first().filter(|file| !file.is_empty());
        Ok(Err(file.map_or(UnsentTree::KeepsChanging, UnsentTree::FileKeepsChanging)))
    }
}

/// A hash of a tree without the clone's own user, and without the group's permissions of what everybody may read.
fn content_id(nodes: &[Node], checkout: &Checkout) -> Result<String> {
    const GROUP_BITS: u32 = 0o070;
    const OTHERS_READ: u32 = 0o004;

    let mut bytes = Vec::new();
    for Node { path, mode, uid, gid, kind } in nodes {
        let owner = (*uid != checkout.uid || *gid != checkout.gid).then_some((uid, gid));
        let mode = if mode & OTHERS_READ == 0 { *mode } else { mode & !GROUP_BITS };
        serde_json::to_writer(&mut bytes, &(path, mode, owner, kind))?;
    }
    Ok(hash(&bytes))
}

/// Scans a path with the hashes that the last command has left in the user's cache. Without them it only takes longer.
pub(super) fn scan(path: PathBuf) -> std::result::Result<Offer, UnsentTree> {
    let name = hash(path.as_os_str().as_encoded_bytes());
    let cache = context_environment().cache_home.map(|all| all.join("portolan/files").join(name));
    let stored = cache.as_ref().and_then(|cache| fs::read(cache).ok()).unwrap_or_default();
    let mut scanner: Scanner = serde_json::from_slice(&stored).unwrap_or_default();
    let tree = scanner.scan(&path).map_err(|error| UnsentTree::Unreadable(error.to_string()))?;
    if let (Some(cache), Ok(new)) = (cache, serde_json::to_vec(&scanner))
        && new != stored
    {
        drop(store(&cache, &new));
    }
    Ok(Offer { tree: tree.ok_or(UnsentTree::Vanished)?, path, is_store: false })
}

fn store(cache: &Path, bytes: &[u8]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(cache.parent().unwrap_or(cache))?;
    AtomicFile::new(cache).with_other_writers().synced(Synced::Nothing).write(bytes)
}

#[cfg(test)]
mod tests {
    use engines::files::Kind;

    use super::*;

    #[test]
    fn a_tree_has_the_same_content_in_the_clone_of_another_user_and_umask() {
        let id = |owner, mode, user| {
            let node =
                Node { path: String::new(), mode, uid: owner, gid: owner, kind: Kind::Folder };
            content_id(&[node], &Checkout { uid: user, gid: user, ..Checkout::default() }).unwrap()
        };
        let first = id(1000, 0o755, 1000);
        assert_eq!(id(1001, 0o775, 1001), first);
        assert_ne!(id(999, 0o755, 1000), first);
        assert_ne!(id(1000, 0o700, 1000), first);
    }

    #[test]
    fn only_certificates_and_passwords_change_the_id_of_credentials() {
        let file = |path: &str, hash: &str| {
            let kind = Kind::File { hash: hash.to_owned(), bytes: 1 };
            Node { path: path.to_owned(), mode: 0, uid: 0, gid: 0, kind }
        };
        let id = |page, users| {
            credentials_id(&[file("index.html", page), file("admin/.htpasswd", users)])
        };
        assert!(id("1", "1") == id("2", "1") && id("1", "1") != id("1", "2"));
        assert_eq!(credentials_id(&[file("index.html", "1")]), None);
    }
}
