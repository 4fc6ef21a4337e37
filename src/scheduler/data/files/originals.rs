//! Scans the paths of this host that other hosts follow.
//!
//! The paths are polled. That also notices a changed link, a replaced folder and a file server, which inotify doesn't,
//! and it needs no watch for each folder. A scan reads only the files whose size or time is new.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::time;
use engines::files::{Scanner, Tree};
use engines::volumes::{Result, VolumeError, send};
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use tokio::time::{Instant, sleep};

/// The pause between two scans is twenty times their duration, but within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The result of a scan; `None` if the path doesn't exist.
type Found = Result<Option<Arc<Tree>>>;

#[derive(Default)]
pub(super) struct Originals(Mutex<BTreeMap<String, Weak<Original>>>);

/// A path. All who use it at the same time share its scans.
pub(super) struct Original {
    path: String,
    state: Mutex<Scans>,
}

#[derive(Default)]
struct Scans {
    scanner: Scanner,
    /// When the last scan began, and its result.
    last: Option<(Instant, Found)>,
    /// A random number that changes whenever a scan has another result than the one before. An id would not do: a
    /// host may have got a state that came and went between two looks of the watcher.
    stamp: u64,
}

impl Originals {
    pub(super) fn get(&self, path: &str) -> Arc<Original> {
        let mut all = self.0.lock();
        all.retain(|_, original| original.strong_count() > 0);
        all.get(path).and_then(Weak::upgrade).unwrap_or_else(|| {
            let original = Arc::new(Original { path: path.to_owned(), state: Mutex::default() });
            all.insert(path.to_owned(), Arc::downgrade(&original));
            original
        })
    }

    /// Sends the stamps of these paths, and again after each change, until the stream breaks.
    pub(super) async fn watch(&self, paths: &[String], mut to: impl AsyncWrite + Unpin) -> Result {
        let originals: Vec<_> = paths.iter().map(|path| self.get(path)).collect();
        let mut sent = None;
        loop {
            let (began, originals) = (time::now(), originals.clone());
            let look = move || originals.iter().map(|original| original.scan(began).1).collect();
            let stamps: Vec<u64> = tokio::task::spawn_blocking(look)
                .await
                .map_err(|error| VolumeError(error.to_string()))?;
            if sent.as_ref() != Some(&stamps) {
                send(&mut to, &Result::Ok(&stamps)).await?;
                sent = Some(stamps);
            }
            sleep((began.elapsed() * 20).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }
}

impl Original {
    /// The result of a scan that has begun after `asked`, with its stamp.
    pub(super) fn scan(&self, asked: Instant) -> (Found, u64) {
        let state = &mut *self.state.lock();
        if let Some((_, found)) = state.last.as_ref().filter(|(began, _)| *began > asked) {
            return (found.clone(), state.stamp);
        }
        let began = time::now();
        let found = state.scanner.scan(Path::new(&self.path));
        let found = found.map_err(|error| VolumeError(error.to_string()));
        let id = |found: &Found| found.clone().map(|tree| tree.map(|tree| tree.id.clone()));
        if state.last.as_ref().is_none_or(|(_, last)| id(last) != id(&found)) {
            state.stamp = time::random();
        }
        state.last = Some((began, found.clone()));
        (found, state.stamp)
    }
}
