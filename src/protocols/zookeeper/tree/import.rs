//! Builds a tree from the nodes of another ensemble.

use base::model::ClusterTime;
use zookeeper_proto::{Acl, CreateKind, ErrorCode, Stat};

use crate::Tree;
use crate::edit::Edit;
use crate::limits::NODES_MAX;
use crate::node::{BUILT_IN, CONFIG, Lifetime, Node, Versions};
use crate::tree::check_path;

/// How far an import raises the zxid: 4,096 elections, each of which raises the upper half.
const ZXID_LEAD: i64 = 1 << 44;

/// Collects nodes. The rows of the finished tree are restored like those of a backup.
#[derive(Debug, Default)]
pub struct Builder(Tree);

impl Builder {
    /// Adds a persistent node after its parent. `/zookeeper/config` is skipped, because it lists the other servers.
    ///
    /// # Errors
    ///
    /// If the node exists, has no parent, or exceeds one of the [`crate::limits`].
    pub fn add(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        stat: &Stat,
    ) -> Result<(), ErrorCode> {
        check_path(path)?;
        if path == CONFIG {
            return Ok(());
        }
        if self.0.node_count() >= NODES_MAX {
            return Err(ErrorCode::QuotaExceeded);
        }
        let Stat { czxid, mzxid, ctime, mtime, version, aversion, pzxid, .. } = *stat;
        let versions = Versions { czxid, mzxid, ctime, mtime, version, aversion };
        let mut node = Node::new(path, data, self.0.indexes.acls.share(acl), versions);
        node.pzxid = pzxid;
        // This reverses the formula in `Node::stat`, also if that has overflowed.
        node.created = (stat.cversion.wrapping_add(stat.num_children) >> 1) & i32::MAX;
        self.0.adopt(node)?;
        self.raise_zxid(czxid.max(mzxid).max(pzxid));
        Ok(())
    }

    /// Makes an added node a container, or gives it a time to live. That time begins with the restore.
    pub fn set_kind(&mut self, path: &str, kind: CreateKind) {
        let lifetime = match kind {
            CreateKind::Container => Lifetime::Container(None),
            CreateKind::Ttl(millis) => {
                Lifetime::Ttl { millis: millis.unsigned_abs(), deadline: ClusterTime(0) }
            }
            _ => return,
        };
        if let Some(mut node) =
            self.0.nodes.get(path).filter(|_| !BUILT_IN.contains(&path)).cloned()
        {
            node.lifetime = Some(Box::new(lifetime));
            self.0.put(&node);
        }
    }

    fn raise_zxid(&mut self, zxid: i64) {
        self.0.state.zxid = self.0.zxid().max(zxid);
    }

    /// The tree. The usage of its quotas is counted again, because the ephemeral nodes are missing.
    ///
    /// `zxid` is the last one of the other ensemble. Its clients refuse a server that is behind what they have
    /// seen, and it may hold elections until it is stopped.
    pub fn finish(mut self, zxid: i64) -> Tree {
        self.raise_zxid(zxid.saturating_add(ZXID_LEAD));
        for subject in self.0.indexes.quotas.clone() {
            Edit::new(&mut self.0, ClusterTime(0), &mut Vec::new()).recount(&subject);
        }
        self.0
    }
}
