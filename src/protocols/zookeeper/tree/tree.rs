//! The state, and the indexes that follow from the nodes.

use std::collections::{BTreeMap, BTreeSet};

use base::model::ClusterTime;
use serde::{Deserialize, Serialize};
use zookeeper_proto::ErrorCode;

use crate::acl::SharedAcls;
use crate::events::Ring;
use crate::limits::{ACL_BYTES_MAX, DATA_BYTES_MAX, PATH_BYTES_MAX};
use crate::node::{BUILT_IN, Node, parent_of};
use crate::nodes::Nodes;
use crate::sessions::Sessions;
use crate::{Policy, acl, quota};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub zxid: i64,
    /// The policy of the last write.
    pub policy: Policy,
}

/// ZooKeeper's nodes and sessions.
#[derive(Debug)]
pub struct Tree {
    pub(crate) state: State,
    pub(crate) sessions: Sessions,
    pub(crate) nodes: Nodes,
    pub(crate) indexes: Indexes,
    pub(crate) events: Ring,
}

#[derive(Debug, Default)]
pub(crate) struct Indexes {
    pub acls: SharedAcls,
    /// The session and the path of each ephemeral node.
    pub ephemerals: BTreeSet<(i64, Box<str>)>,
    /// Their number for each session that has any.
    pub ephemeral_counts: BTreeMap<i64, usize>,
    /// The containers and TTL nodes without children.
    pub deadlines: BTreeSet<(ClusterTime, Box<str>)>,
    /// The paths that have a quota.
    pub quotas: BTreeSet<Box<str>>,
    pub used_bytes: u64,
    pub content_bytes: u64,
}

impl Indexes {
    fn add(&mut self, node: &Node) {
        self.acls.hold(&node.acl);
        if let Some(owner) = node.owner() {
            self.ephemerals.insert((owner, node.path().into()));
            *self.ephemeral_counts.entry(owner).or_default() += 1;
        }
        self.deadlines.extend(node.deadline().map(|deadline| (deadline, node.path().into())));
        self.quotas.extend(quota::limited_by(node.path()).map(Box::from));
        self.used_bytes += node.size();
        self.content_bytes += node.content_bytes();
    }

    fn remove(&mut self, node: &Node) {
        self.acls.release(&node.acl);
        if let Some(owner) = node.owner() {
            self.ephemerals.remove(&(owner, node.path().into()));
            if let Some(count @ 2..) = self.ephemeral_counts.remove(&owner) {
                self.ephemeral_counts.insert(owner, count - 1);
            }
        }
        if let Some(deadline) = node.deadline() {
            self.deadlines.remove(&(deadline, node.path().into()));
        }
        if let Some(path) = quota::limited_by(node.path()) {
            self.quotas.remove(path);
        }
        self.used_bytes -= node.size();
        self.content_bytes -= node.content_bytes();
    }
}

impl Default for Tree {
    fn default() -> Self {
        let (state, sessions, nodes, indexes, events) = Default::default();
        let mut tree = Self { state, sessions, nodes, indexes, events };
        for (path, children) in BUILT_IN.into_iter().zip([1, 2, 0, 0]) {
            let mut node = Node::built_in(path);
            node.children = children;
            tree.put(&node);
        }
        tree
    }
}

pub(crate) fn check_path(path: &str) -> Result<(), ErrorCode> {
    let is_valid = path.len() <= PATH_BYTES_MAX && zookeeper_proto::path::is_valid(path);
    if is_valid { Ok(()) } else { Err(ErrorCode::BadArguments) }
}

pub(crate) fn check_data(data: Option<&[u8]>) -> Result<(), ErrorCode> {
    if data.map_or(0, <[u8]>::len) <= DATA_BYTES_MAX {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

impl Tree {
    /// Adds or replaces a node, and leaves its parent as it is.
    pub(crate) fn put(&mut self, node: &Node) -> Option<Node> {
        let old = self.nodes.insert(node.clone()).inspect(|old| self.indexes.remove(old));
        self.indexes.add(node);
        old
    }

    pub(crate) fn take(&mut self, path: &str) -> Option<Node> {
        self.nodes.remove(path).inspect(|old| self.indexes.remove(old))
    }

    /// Adds a node from a row or from another ensemble. Its path must be valid.
    pub(crate) fn adopt(&mut self, mut node: Node) -> Result<(), ErrorCode> {
        check_data(node.data())?;
        if acl::size(&node.acl) > ACL_BYTES_MAX {
            return Err(ErrorCode::InvalidAcl);
        }
        if node.owner().is_some_and(|owner| self.session(owner).is_none()) {
            return Err(ErrorCode::SessionExpired);
        }
        if let Some(existing) = self.nodes.get(node.path()) {
            if !BUILT_IN.contains(&node.path()) || node.lifetime.is_some() {
                return Err(ErrorCode::NodeExists);
            }
            node.children = existing.children;
        } else {
            let parent = parent_of(node.path()).and_then(|parent| self.nodes.get(parent));
            let mut parent = parent.ok_or(ErrorCode::NoNode)?.clone();
            if parent.owner().is_some() {
                return Err(ErrorCode::NoChildrenForEphemerals);
            }
            parent.children += 1;
            self.put(&parent);
        }
        self.put(&node);
        Ok(())
    }

    pub(crate) fn owned_by(&self, session: i64) -> impl Iterator<Item = &str> {
        let later = self.indexes.ephemerals.range((session, Box::<str>::default())..);
        later.take_while(move |(owner, _)| *owner == session).map(|(_, path)| &**path)
    }
}
