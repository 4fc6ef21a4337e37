//! Sends files and folders of this machine to the home host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use base::atomic_file::{AtomicFile, Synced};
use base::environment::context_environment;
use engines::files::{Arrival, Destination, Offer, Scanner, hash};

use super::work::Files;
use crate::error::DeployError;
use crate::images::Notice;

/// How often a path is read and sent if it changes meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// The id of a path's tree, or why it can't travel.
pub(super) type Sent = std::result::Result<String, String>;

impl Files<'_> {
    /// Sends these paths, each with its name for the user, to the store of a host.
    pub(super) async fn send_trees(
        &self,
        paths: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, Sent>> {
        let mut trees = BTreeMap::new();
        for (path, name) in paths {
            trees.insert(
                path.clone(),
                self.send((path, name), self.receiver(), Destination::Store).await?,
            );
        }
        Ok(trees)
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
            let id = offer.tree.id.clone();
            if self.is_dry_run {
                return Ok(Ok(id));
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
                    return Ok(Ok(id));
                }
                Arrival::Changed(file) => changing.extend([file]),
                Arrival::Absent => {}
            }
        }
        let file = changing.pop_first().filter(|file| !file.is_empty());
        Ok(Err(file
            .map_or("it keeps changing".into(), |file| format!("{file:?} in it keeps changing"))))
    }
}

/// Scans a path with the hashes that the last command has left in the user's cache. Without them it only takes longer.
fn scan(path: PathBuf) -> std::result::Result<Offer, String> {
    let name = hash(path.as_os_str().as_encoded_bytes());
    let cache = context_environment().cache_home.map(|all| all.join("portolan/files").join(name));
    let stored = cache.as_ref().and_then(|cache| fs::read(cache).ok()).unwrap_or_default();
    let mut scanner: Scanner = serde_json::from_slice(&stored).unwrap_or_default();
    let tree = scanner.scan(&path).map_err(|error| error.to_string())?;
    if let (Some(cache), Ok(new)) = (cache, serde_json::to_vec(&scanner))
        && new != stored
    {
        drop(store(&cache, &new));
    }
    Ok(Offer { tree: tree.ok_or("it has vanished")?, path, is_store: false })
}

fn store(cache: &Path, bytes: &[u8]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(cache.parent().unwrap_or(cache))?;
    AtomicFile::new(cache).with_other_writers().synced(Synced::Nothing).write(bytes)
}
