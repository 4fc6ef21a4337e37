//! Remembers the last addresses of each peer's name, so that the servers find each other while DNS is down.
//!
//! Each use resolves the name anew, because a server may have moved. The old addresses count only if that fails
//! or takes too long. They are kept in a file, so they also outlast a restart. If another host has taken such an
//! address, the greeting between the servers refuses it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::atomic_file::AtomicFile;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::sockets;

const FILE: &str = "addresses.json";
/// How long a name may take if its last addresses are known.
const LOOKUP_WAIT: Duration = Duration::from_millis(300);
/// Maximum number of names. Those of removed servers are dropped only when this is reached.
const NAMES_MAX: usize = 256;

type Lookup = dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync;

/// The addresses of the peers' names. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AddressBook(Arc<Inner>);

struct Inner {
    path: PathBuf,
    lookup: Box<Lookup>,
    known: Mutex<BTreeMap<String, Vec<IpAddr>>>,
    /// The known names that are being resolved. A name server that hangs must not take a thread for each attempt.
    resolving: Mutex<BTreeSet<String>>,
    /// Held while the file is written.
    saving: Mutex<()>,
}

impl std::fmt::Debug for AddressBook {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_tuple("AddressBook").field(&self.0.path).finish()
    }
}

impl AddressBook {
    /// Reads the file in `folder`. A damaged one counts as empty, because DNS has all that it had.
    pub(crate) fn open(folder: &Path) -> Self {
        let lookup =
            |name: &str| Ok((name, 0).to_socket_addrs()?.map(|socket| socket.ip()).collect());
        Self::with_lookup(folder, Box::new(lookup))
    }

    fn with_lookup(folder: &Path, lookup: Box<Lookup>) -> Self {
        let path = folder.join(FILE);
        let stored = std::fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let known = Mutex::new(stored.unwrap_or_default());
        Self(Arc::new(Inner {
            path,
            lookup,
            known,
            resolving: Mutex::default(),
            saving: Mutex::default(),
        }))
    }

    /// Connects to another server.
    pub(crate) async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let addresses = self.resolve(host).await?.into_iter();
        sockets::connect(&addresses.map(|ip| SocketAddr::new(ip, port)).collect::<Vec<_>>()).await
    }

    /// The present addresses of a host, or else its last ones.
    pub(crate) async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        let Some(last) = self.0.known.lock().get(host).cloned() else {
            return self.look_up(host).await.map_err(io::Error::other)?;
        };
        if !self.0.resolving.lock().insert(host.to_owned()) {
            return Ok(last);
        }
        match timeout(LOOKUP_WAIT, self.look_up(host)).await {
            Ok(Ok(Ok(found))) => Ok(found),
            _ => Ok(last),
        }
    }

    /// Resolves a name on another thread, which stores the result even if nobody waits for it any more.
    fn look_up(&self, host: &str) -> oneshot::Receiver<io::Result<Vec<IpAddr>>> {
        let (sender, receiver) = oneshot::channel();
        let inner = Arc::clone(&self.0);
        let host = host.to_owned();
        tokio::task::spawn_blocking(move || {
            let found = (inner.lookup)(&host);
            let has_changed = found.as_ref().is_ok_and(|found| inner.remember(&host, found));
            inner.resolving.lock().remove(&host);
            drop(sender.send(found));
            if has_changed && let Err(error) = inner.save() {
                tracing::warn!(%error, file = %inner.path.display(), "cannot store the addresses of the servers");
            }
        });
        receiver
    }
}

impl Inner {
    /// Returns whether the name has other addresses than before. Their order doesn't count.
    fn remember(&self, host: &str, found: &[IpAddr]) -> bool {
        let mut known = self.known.lock();
        if known.len() >= NAMES_MAX && !known.contains_key(host) {
            known.clear();
        }
        let before = known.insert(host.to_owned(), found.to_vec()).unwrap_or_default();
        BTreeSet::from_iter(&before) != BTreeSet::from_iter(found)
    }

    fn save(&self) -> io::Result<()> {
        let _saving = self.saving.lock();
        let json = serde_json::to_vec_pretty(&*self.known.lock())?;
        AtomicFile::new(&self.path).write(json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn book(folder: &Path, answer: Option<&'static str>) -> AddressBook {
        let lookup =
            move |_: &str| Ok(vec![answer.ok_or(io::ErrorKind::NotFound)?.parse().unwrap()]);
        AddressBook::with_lookup(folder, Box::new(lookup))
    }

    /// Resolves a name as a new process would.
    fn resolve_once(book: &AddressBook) -> Option<String> {
        // The end of the runtime waits until the file is written.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        Some(runtime.block_on(book.resolve("peer")).ok()?[0].to_string())
    }

    #[test]
    fn the_last_address_outlasts_dns_and_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let resolve = |answer| resolve_once(&book(folder.path(), answer));
        assert_eq!(resolve(None), None);
        assert_eq!(resolve(Some("10.0.0.1")).as_deref(), Some("10.0.0.1"));
        assert_eq!(resolve(None).as_deref(), Some("10.0.0.1"));
        resolve(Some("10.0.0.2"));
        assert_eq!(resolve(None).as_deref(), Some("10.0.0.2"), "the server has moved");
    }
}
