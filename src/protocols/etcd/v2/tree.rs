//! The state of the tree, and its part in replication.

use std::collections::{BTreeSet, VecDeque};
use std::hash::Hasher;
use std::sync::Arc;

use base::model::{ClusterTime, Space};
use base::space::{DamagedRow, Machine, RowChange, Rows};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use support::codec;

use crate::limits::ACCOUNTS_BYTES_MAX;
use crate::{
    AccountChange, AccountRefusal, AccountReply, Accounts, Code, Event, Failure, Node, Nodes,
    Operation, Path, Reply, rows,
};

/// The index of a new etcd with one member, which has stored that member and its version in the tree.
const FIRST_INDEX: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub index: u64,
    /// The index of the last event that is no longer kept.
    pub cleared: u64,
}

impl Default for Counters {
    fn default() -> Self {
        Self { index: FIRST_INDEX, cleared: 0 }
    }
}

/// All state of the v2 API.
#[derive(Debug, Default)]
pub struct Tree {
    pub(crate) counters: Counters,
    pub(crate) nodes: Nodes,
    pub(crate) deadlines: BTreeSet<(ClusterTime, Path)>,
    pub(crate) events: VecDeque<Arc<Event>>,
    pub(crate) event_bytes: u64,
    pub(crate) accounts: Arc<Accounts>,
    node_bytes: u64,
}

impl Tree {
    /// Feeds a hasher with what changes when a user, a role, or a node without a TTL does.
    pub fn hash_lasting_keys(&self, hasher: &mut impl Hasher) {
        hasher.write(&codec::to_bytes(&*self.accounts));
        for node in self.nodes().into_all().filter(|node| node.expiry.is_none()) {
            hasher.write_u64(node.modified);
        }
    }

    /// The index of the last change.
    pub fn index(&self) -> u64 {
        self.counters.index
    }

    /// The folders and files at this moment.
    pub fn nodes(&self) -> Nodes {
        self.nodes.clone()
    }

    /// The users and roles at this moment.
    pub fn accounts(&self) -> Arc<Accounts> {
        Arc::clone(&self.accounts)
    }

    /// The number of folders and files.
    pub fn node_count(&self) -> usize {
        self.nodes.count()
    }

    /// The size of the nodes, which the quota limits. The events have a bound of their own.
    pub fn used_bytes(&self) -> u64 {
        self.node_bytes
    }

    /// Adds or replaces one node.
    pub(crate) fn insert(&mut self, node: Node) {
        self.remove(&node.path);
        self.node_bytes += node.size();
        self.deadlines.extend(node.expiry.map(|expiry| (expiry.deadline, node.path.clone())));
        self.nodes.insert(Arc::new(node));
    }

    pub(crate) fn save(&mut self, node: Node) -> RowChange {
        let row = rows::node(&node);
        self.insert(node);
        rows::written(row)
    }

    /// Removes one node, without its content.
    pub(crate) fn remove(&mut self, path: &Path) {
        let Some(node) = self.nodes.remove(path) else { return };
        self.node_bytes -= node.size();
        if let Some(expiry) = node.expiry {
            self.deadlines.remove(&(expiry.deadline, path.clone()));
        }
    }

    fn change_accounts(
        &mut self,
        user: Option<&str>,
        change: AccountChange,
        changes: &mut Vec<RowChange>,
    ) -> Result<AccountReply, AccountRefusal> {
        if !self.accounts.may_manage(user) {
            return Err(AccountRefusal::Unauthorized);
        }
        let mut accounts = Accounts::clone(&self.accounts);
        let reply = accounts.change(change)?;
        let (name, value) = rows::accounts(&accounts);
        if value.len() > ACCOUNTS_BYTES_MAX {
            return Err(AccountRefusal::TooLarge);
        }
        changes.push((name, (!accounts.is_empty()).then_some(value)));
        self.accounts = Arc::new(accounts);
        Ok(reply)
    }
}

impl Machine for Tree {
    const SPACE: Space = Space::ETCD_V2;
    const VERSION: u8 = 1;

    fn apply(
        &mut self,
        operation: &Bytes,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Bytes {
        codec::to_bytes(&match codec::decode(operation) {
            Ok(Operation::Write { user, quota, write })
                if self.accounts.allows(user.as_deref(), write.access()) =>
            {
                let outcome = self.write(&write, quota, now, changes);
                Reply::Write(outcome.map_err(|failure| failure.at(self.index())))
            }
            Ok(Operation::Write { .. }) => Reply::Write(Err(Failure::unauthorized())),
            Ok(Operation::Expire) => {
                self.expire(now, changes);
                Reply::Expire
            }
            Ok(Operation::Accounts(user, change)) => {
                Reply::Accounts(self.change_accounts(user.as_deref(), change, changes))
            }
            Err(_) => Reply::Write(Err(Code::Internal.because("the operation is invalid"))),
        })
    }

    fn load(&mut self, name: &[u8], value: &[u8]) -> Result<(), DamagedRow> {
        rows::load(self, name, value)
    }

    fn rows(&self) -> Rows {
        let accounts = Some(self.accounts()).filter(|accounts| !accounts.is_empty());
        let accounts = accounts.into_iter().map(|accounts| rows::accounts(&accounts));
        let counters =
            (self.counters != Counters::default()).then(|| rows::counters(self.counters));
        let events = self.events.clone().into_iter().map(|event| rows::event(&event));
        let nodes = self.nodes().into_all().map(|node| rows::node(&node));
        Box::new(accounts.chain(counters).chain(events).chain(nodes))
    }

    fn due(&self, now: ClusterTime) -> Option<Bytes> {
        (self.deadlines.first()?.0 <= now).then(|| codec::to_bytes(&Operation::Expire))
    }

    fn has_deadlines(&self) -> bool {
        !self.deadlines.is_empty()
    }

    fn has_data(&self) -> bool {
        self.node_bytes > 0 || !self.accounts.is_empty()
    }

    fn restore(&mut self, replaced: &Self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        changes.extend(std::iter::from_fn(|| self.drop_oldest_event()));
        // A client that waits for any index that it knows must learn that it has to read again.
        let index = self.index().max(replaced.index()) + 1;
        self.counters = Counters { index, cleared: index };
        changes.push(rows::written(rows::counters(self.counters)));
        for node in self.nodes().into_all().filter(|node| node.expiry.is_some()) {
            let expiry = node.expiry.map(|expiry| expiry.ttl.start(now));
            changes.push(self.save(Node { expiry, ..Node::clone(&node) }));
        }
    }
}
