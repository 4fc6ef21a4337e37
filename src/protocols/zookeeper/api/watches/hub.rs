//! Distributes the tree's events to the connections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use base::space::Replicated;
use parking_lot::{Mutex, MutexGuard};
use zookeeper_proto::EventKind;
use zookeeper_tree::{Event, EventKind as Change, NodeChange, SessionKey, Tree};

use super::table::{Kind, Table, Watcher};
use crate::ending::Ending;
use crate::mailbox::{Mailbox, Notification};

/// Locks are taken in this order: the tree, the hub, a mailbox.
#[derive(Default)]
pub(crate) struct Hub {
    /// All events up to this zxid are in the mailboxes.
    distributed: AtomicI64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    mailboxes: BTreeMap<Watcher, Arc<Mailbox>>,
    table: Table,
}

fn watcher(session: SessionKey) -> Watcher {
    (session.id, session.epoch)
}

fn check_session(tree: &Tree, key: SessionKey) -> Result<(), Ending> {
    let session = tree.session(key.id).ok_or(Ending::SessionEnded)?;
    if session.epoch == key.epoch { Ok(()) } else { Err(Ending::SessionMoved) }
}

impl Hub {
    pub(crate) async fn run(&self, tree: &dyn Replicated<Tree>) {
        let mut progress = tree.subscribe();
        while progress.changed().await.is_ok() {
            self.advance(&tree.read());
        }
    }

    /// Distributes all events up to the state of `tree`.
    pub(crate) fn advance(&self, tree: &Tree) {
        if self.distributed.load(Ordering::Acquire) == tree.zxid() {
            return;
        }
        let mut state = self.state.lock();
        match tree.events_after(self.distributed.load(Ordering::Acquire)) {
            Some(events) => events.for_each(|event| state.distribute(event)),
            None => state.skip_to(tree),
        }
        self.distributed.store(tree.zxid(), Ordering::Release);
    }

    /// Adds a connection, unless it has lost its session already.
    pub(crate) fn join(&self, tree: &Tree, mailbox: &Arc<Mailbox>) -> Result<(), Ending> {
        self.advance(tree);
        check_session(tree, mailbox.session)?;
        self.state.lock().mailboxes.insert(watcher(mailbox.session), Arc::clone(mailbox));
        Ok(())
    }

    /// Removes a connection with its watches.
    pub(crate) fn leave(&self, session: SessionKey) {
        let mut state = self.state.lock();
        state.mailboxes.remove(&watcher(session));
        while state.table.remove_any(watcher(session)) {
            // Others wait here with the tree locked, and there may be a million watches.
            MutexGuard::bump(&mut state);
        }
    }

    /// Sets watches, or returns false at a limit. The caller has advanced the hub, and still holds the tree's lock.
    pub(crate) fn add(
        &self,
        session: SessionKey,
        kinds: &[Kind],
        path: &str,
        limit: usize,
    ) -> bool {
        self.state.lock().table.add(watcher(session), kinds, path, limit)
    }

    pub(crate) fn contains(&self, session: SessionKey, kinds: &[Kind], path: &str) -> bool {
        let state = self.state.lock();
        kinds.iter().any(|kind| state.table.contains(watcher(session), *kind, path))
    }

    /// Returns whether any of the watches was set.
    pub(crate) fn remove(&self, session: SessionKey, kinds: &[Kind], path: &str) -> bool {
        let (mut state, path) = (self.state.lock(), path.into());
        kinds.iter().filter(|kind| state.table.remove(watcher(session), **kind, &path)).count() > 0
    }

    /// Triggers watches with a change that is not in the tree.
    pub(crate) fn notify(&self, event: Notification) {
        self.state.lock().notify(event);
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().table.count()
    }

    pub(crate) fn list(&self) -> Vec<(i64, Arc<str>)> {
        self.state.lock().table.list()
    }
}

impl State {
    fn distribute(&mut self, event: &Event) {
        match &event.kind {
            Change::Node { change, path, acl } => {
                let kind = match change {
                    NodeChange::Created => EventKind::Created,
                    NodeChange::Deleted => EventKind::Deleted,
                    NodeChange::DataChanged => EventKind::DataChanged,
                    NodeChange::ChildrenChanged => EventKind::ChildrenChanged,
                };
                self.notify(Notification {
                    zxid: event.zxid,
                    kind,
                    path: Arc::clone(path),
                    acl: Arc::clone(acl),
                });
            }
            Change::SessionMoved(key) => self.end_before(watcher(*key), &Ending::SessionMoved),
            Change::SessionEnded(id) => self.end_before((*id, u64::MAX), &Ending::SessionEnded),
        }
    }

    /// Ends the connections of a session's earlier epochs.
    fn end_before(&self, (id, epoch): Watcher, ending: &Ending) {
        for (_, mailbox) in self.mailboxes.range((id, 0)..(id, epoch)) {
            mailbox.end(ending.clone());
        }
    }

    fn notify(&mut self, event: Notification) {
        let watchers = self.table.trigger(event.kind, &event.path);
        if watchers.is_empty() {
            return;
        }
        let event = Arc::new(event);
        for mailbox in watchers.iter().filter_map(|watcher| self.mailboxes.get(watcher)) {
            mailbox.notify(&event);
        }
    }

    /// Ends the connections that lost events may concern. Their clients catch up with `setWatches`.
    fn skip_to(&self, tree: &Tree) {
        for (watcher, mailbox) in &self.mailboxes {
            if let Err(ending) = check_session(tree, mailbox.session) {
                mailbox.end(ending);
            }
            if self.table.has_watches(*watcher) {
                mailbox.end(Ending::MissedEvents);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use base::model::ClusterTime;
    use base::space::Machine as _;
    use zookeeper_tree::{Connect, Operation, Reply};

    use super::*;

    fn connect(tree: &mut Tree, connect: Connect) -> SessionKey {
        let operation = Operation::Connect(vec![connect]).encode();
        let reply = tree.apply(&operation, ClusterTime(0), &mut Vec::new());
        let Some(Reply::Connected(keys)) = Reply::decode(&reply) else { panic!("wrong reply") };
        keys[0].unwrap()
    }

    #[test]
    fn a_gap_in_the_events_ends_only_the_connections_that_it_may_concern() {
        let (hub, mut tree, password, timeout_ms) =
            (Hub::default(), Tree::default(), [7; 16], 4000);
        let [watching, moved, other] = std::array::from_fn(|_| {
            let session = connect(&mut tree, Connect::Open { password, timeout_ms });
            let mailbox = Arc::new(Mailbox::new(session));
            hub.join(&tree, &mailbox).unwrap();
            mailbox
        });
        assert!(hub.add(watching.session, &[Kind::Data], "/a", 1));
        connect(&mut tree, Connect::Attach { id: moved.session.id, password, timeout_ms });

        // A tree that comes from a snapshot has no events.
        let mut loaded = Tree::default();
        tree.rows().for_each(|(name, value)| loaded.load(&name, &value).unwrap());
        hub.advance(&loaded);
        assert!(matches!(watching.check(), Err(Ending::MissedEvents)));
        assert!(matches!(moved.check(), Err(Ending::SessionMoved)));
        other.check().unwrap();
    }
}
