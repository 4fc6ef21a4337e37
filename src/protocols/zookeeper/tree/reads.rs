//! What clients and operators read.

use std::hash::Hasher;

use zookeeper_proto::{Acl, ErrorCode, Id, Stat};

use crate::node::Node;
use crate::{Event, Tree, acl};

impl Tree {
    /// The number of the last write.
    pub fn zxid(&self) -> i64 {
        self.state.zxid
    }

    /// Feeds a hasher with what changes when a persistent node or its ACL does.
    pub fn hash_lasting_keys(&self, hasher: &mut impl Hasher) {
        for node in self.nodes.iter().filter(|node| node.lifetime.is_none()) {
            hasher.write_i64(node.versions.mzxid);
            hasher.write_i32(node.versions.aversion);
        }
    }

    /// All events after this zxid, in their order. `None` if some are no longer kept.
    pub fn events_after(&self, zxid: i64) -> Option<impl Iterator<Item = &Event>> {
        self.events.after(zxid)
    }

    /// Whether a client with these identities may set the data of a node.
    pub fn may_write(&self, path: &str, ids: &[Id]) -> bool {
        self.permitted(path, Acl::WRITE, ids).is_ok()
    }

    pub(crate) fn permitted(&self, path: &str, perms: i32, ids: &[Id]) -> Result<&Node, ErrorCode> {
        let node = self.nodes.get(path).ok_or(ErrorCode::NoNode)?;
        acl::check(&node.acl, perms, ids).map(|()| node)
    }

    /// The answer to `exists`, which needs no permission.
    pub fn stat(&self, path: &str) -> Option<Stat> {
        self.nodes.get(path).map(Node::stat)
    }

    /// The data of a node, which may be null.
    ///
    /// # Errors
    ///
    /// If the node doesn't exist, or the client may not read it.
    pub fn data(&self, path: &str, ids: &[Id]) -> Result<(Option<&[u8]>, Stat), ErrorCode> {
        self.permitted(path, Acl::READ, ids).map(|node| (node.data(), node.stat()))
    }

    /// The sorted names of a node's children.
    ///
    /// # Errors
    ///
    /// As for [`Tree::data`].
    pub fn children(
        &self,
        path: &str,
        ids: &[Id],
    ) -> Result<(std::vec::IntoIter<&str>, Stat), ErrorCode> {
        let node = self.permitted(path, Acl::READ, ids)?;
        let start = node.path().trim_end_matches('/').len() + 1;
        let names: Vec<_> =
            self.nodes.children(node).filter_map(|child| child.path().get(start..)).collect();
        Ok((names.into_iter(), node.stat()))
    }

    /// The ACL of a node. It has the hashes of passwords only if the client may change it.
    ///
    /// # Errors
    ///
    /// If the node doesn't exist, or the client may neither read nor administer it.
    pub fn acl(&self, path: &str, ids: &[Id]) -> Result<(Vec<Acl>, Stat), ErrorCode> {
        let node = self.permitted(path, Acl::READ | Acl::ADMIN, ids)?;
        Ok((acl::visible(&node.acl, ids), node.stat()))
    }

    /// The number of nodes at any depth below a node.
    ///
    /// # Errors
    ///
    /// As for [`Tree::data`].
    pub fn descendant_count(&self, path: &str, ids: &[Id]) -> Result<i32, ErrorCode> {
        let node = self.permitted(path, Acl::READ, ids)?;
        let count: usize = self.nodes.descendants(node).map(<[Node]>::len).sum();
        Ok(i32::try_from(count).unwrap_or(i32::MAX))
    }

    /// The paths of a session's ephemeral nodes that begin with this text.
    pub fn ephemerals(&self, session: i64, prefix: &str) -> Vec<String> {
        let prefix = if matches!(prefix.trim(), "" | "/") { "" } else { prefix };
        self.owned_by(session).filter(|path| path.starts_with(prefix)).map(str::to_owned).collect()
    }

    /// The number of nodes, with the four of a new tree.
    pub fn node_count(&self) -> usize {
        self.nodes.count()
    }

    /// The number of ephemeral nodes.
    pub fn ephemeral_count(&self) -> usize {
        self.indexes.ephemerals.len()
    }

    /// The size of all nodes, which [`Tree::quota`] limits.
    pub fn used_bytes(&self) -> u64 {
        self.indexes.used_bytes
    }

    /// The size of all paths and data.
    pub fn data_bytes(&self) -> u64 {
        self.indexes.content_bytes
    }

    /// The quota in bytes with which the last write was made.
    pub fn quota(&self) -> u64 {
        self.state.policy.quota_bytes
    }
}
