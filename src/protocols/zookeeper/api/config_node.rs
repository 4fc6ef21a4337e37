//! The data of `/zookeeper/config`. It follows from the list of servers, so the tree doesn't store it.

use base::space::Replicated;
use bytes::Bytes;
use parking_lot::Mutex;
use zookeeper_proto::{Acl, EventKind, Stat};
use zookeeper_tree::Tree;

use crate::mailbox::Notification;
use crate::watches::Hub;

pub(crate) const PATH: &str = "/zookeeper/config";

pub(crate) struct ConfigNode {
    /// The text, and the tree's zxid at its last change.
    state: Mutex<(Bytes, Option<i64>)>,
}

impl ConfigNode {
    pub(crate) fn new(text: String) -> Self {
        Self { state: Mutex::new((text.into(), None)) }
    }

    /// Triggers the node's watches if the text is new.
    pub(crate) fn update(&self, text: String, tree: &dyn Replicated<Tree>, hub: &Hub) {
        if self.state.lock().0 == text {
            return;
        }
        let zxid = tree.read().zxid();
        *self.state.lock() = (text.into(), Some(zxid));
        hub.notify(Notification {
            zxid: 0,
            kind: EventKind::DataChanged,
            path: PATH.into(),
            acl: Acl::open().into(),
        });
    }

    /// If `path` is this node, returns its data and corrects the length in `stat`.
    pub(crate) fn overlay(&self, path: &str, stat: &mut Stat) -> Option<Bytes> {
        let text = (path == PATH).then(|| self.state.lock().0.clone())?;
        stat.data_length = i32::try_from(text.len()).unwrap_or(i32::MAX);
        Some(text)
    }

    /// Whether `path` is this node, and a client that has seen `zxid` may have an older text.
    pub(crate) fn has_changed(&self, path: &str, zxid: i64) -> bool {
        path == PATH && self.state.lock().1 >= Some(zxid)
    }
}
