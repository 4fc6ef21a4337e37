//! Requests that wait for changes.
//!
//! A wait first looks into the history. If its event isn't there, it registers under its path, and one task
//! hands each new event to the waits that it concerns. A stream repeats this from its last event, so a slow
//! client holds only an index. The registry is always locked before the tree.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_v2::{Action, Code, Event, Failure, Path};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::json;
use crate::Etcd;

/// The number of waiting requests on one server.
const WAITS_MAX: usize = 100_000;

/// The events that a client wants.
#[derive(Clone)]
pub(super) struct Interest {
    pub path: Path,
    pub recursive: bool,
    /// The first index.
    pub index: u64,
}

impl Interest {
    fn matches(&self, event: &Event, sees_hidden: bool) -> bool {
        let changed = &event.node.path;
        let is_below = || {
            self.recursive
                && self.path.contains(changed)
                && (sees_hidden || !changed.is_hidden_from(&self.path))
        };
        let is_above = || event.removes_folder() && changed.contains(&self.path);
        !event.refresh
            && event.index() >= self.index
            && (*changed == self.path || is_below() || is_above())
    }
}

/// The index and the JSON of an event.
type Delivery = (u64, Bytes);
/// The path, whether the wait is recursive, and a unique number.
type Key = (Path, bool, u64);

#[derive(Default)]
struct Registry {
    waits: BTreeMap<Key, (Interest, oneshot::Sender<Delivery>)>,
    last_number: u64,
}

impl Registry {
    fn deliver(&mut self, event: &Event) {
        let changed = &event.node.path;
        let above = changed.ancestors().flat_map(|folder| {
            self.waits.range((folder.clone(), true, 0)..(folder, true, u64::MAX))
        });
        let is_reached =
            |path: &Path| path == changed || (event.removes_folder() && changed.contains(path));
        let others = self
            .waits
            .range((changed.clone(), false, 0)..)
            .take_while(|((path, ..), _)| is_reached(path));
        let concerned =
            above.chain(others).filter(|(_, (interest, _))| interest.matches(event, false));
        let keys: Vec<_> = concerned.map(|(key, _)| key.clone()).collect();
        let mut encoded = None;
        for (_, sender) in keys.iter().filter_map(|key| self.waits.remove(key)) {
            drop(sender.send(encoded.get_or_insert_with(|| delivery(event)).clone()));
        }
    }
}

fn delivery(event: &Event) -> Delivery {
    (event.index(), json::event(event, false).into())
}

/// The waiting requests of this server.
#[derive(Default)]
pub(crate) struct Waits(Mutex<Registry>);

impl Waits {
    pub(super) fn count(&self) -> usize {
        self.0.lock().waits.len()
    }
}

/// Hands new events to the waits. It notices every change after this call.
pub(crate) fn notify_waits(etcd: Arc<Etcd>) -> impl Future<Output = ()> {
    let mut progress = etcd.v2.subscribe();
    let mut last = etcd.v2.read().index();
    async move {
        while progress.changed().await.is_ok() {
            let mut registry = etcd.v2_waits.0.lock();
            let tree = etcd.v2.read();
            let events =
                tree.events_from(last + 1).map(|events| events.cloned().collect::<Vec<_>>());
            last = tree.index();
            drop(tree);
            // After a gap all waits end. Their clients ask again, and learn that the history is cleared.
            for event in events.inspect_err(|_| registry.waits.clear()).unwrap_or_default() {
                if event.action == Action::Expire {
                    etcd.v2_stats.count(Some(Action::Expire), true);
                }
                registry.deliver(&event);
            }
        }
    }
}

/// One waiting request.
pub(super) struct Wait {
    pub etcd: Arc<Etcd>,
    interest: Interest,
    number: u64,
    receiver: Option<oneshot::Receiver<Delivery>>,
}

impl Wait {
    /// Begins to wait, and also returns the present index.
    pub(super) fn begin(etcd: &Arc<Etcd>, interest: Interest) -> Result<(Self, u64), Failure> {
        if etcd.v2_waits.count() >= WAITS_MAX {
            return Err(Code::Internal.because("etcdserver: too many requests"));
        }
        if interest.index > 0 {
            etcd.v2.read().check_window(interest.index)?;
        }
        let mut wait = Self { etcd: Arc::clone(etcd), interest, number: 0, receiver: None };
        // etcd hides keys only from the waits that were there before the change.
        let index = wait.register(true)?;
        Ok((wait, index))
    }

    /// The next event, or none if some are lost.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        if self.receiver.is_none() {
            self.register(false).ok()?;
        }
        let (index, event) = self.receiver.take()?.await.ok()?;
        self.interest.index = index + 1;
        Some(event)
    }

    fn register(&mut self, sees_hidden: bool) -> Result<u64, Failure> {
        let mut registry = self.etcd.v2_waits.0.lock();
        let tree = self.etcd.v2.read();
        let index = tree.index();
        if self.interest.index == 0 {
            self.interest.index = index + 1;
        }
        let past = tree
            .events_from(self.interest.index)?
            .find(|event| self.interest.matches(event, sees_hidden))
            .cloned();
        drop(tree);
        let (sender, receiver) = oneshot::channel();
        self.receiver = Some(receiver);
        if let Some(event) = past {
            drop(registry);
            drop(sender.send(delivery(&event)));
        } else {
            registry.last_number += 1;
            self.number = registry.last_number;
            registry.waits.insert(self.key(), (self.interest.clone(), sender));
        }
        Ok(index)
    }

    fn key(&self) -> Key {
        (self.interest.path.clone(), self.interest.recursive, self.number)
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.etcd.v2_waits.0.lock().waits.remove(&self.key());
    }
}
