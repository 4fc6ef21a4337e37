//! ZooKeeper's quotas on subtrees.
//!
//! A client sets a quota on `/a` by creating `zookeeper_limits` and `zookeeper_stats` below `/zookeeper/quota/a`.
//! The tree keeps the usage in the data of the second node, without a new version or an event.

use zookeeper_proto::ErrorCode;

use crate::Tree;
use crate::edit::Edit;
use crate::node::{Node, QUOTAS};

const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";
/// How much of these nodes' data is read, in bytes. All four limits take half of it.
const TEXT_BYTES_MAX: usize = 256;

/// An amount, a change of it, or a limit. A negative limit is none.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    pub count: i64,
    pub bytes: i64,
}

impl Usage {
    /// The usage in a node of statistics, or the soft limits in one of limits.
    fn of(node: &Node) -> Self {
        Self { count: number(node, "count"), bytes: number(node, "bytes") }
    }

    fn hard_limits(node: &Node) -> Self {
        Self { count: number(node, "countHardLimit"), bytes: number(node, "byteHardLimit") }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    fn stored_in(self, stats: &Node) -> Node {
        stats.with_data(Some(format!("count={},bytes={}", self.count, self.bytes).as_bytes()))
    }
}

/// Reads from a text such as `count=-1,bytes=-1=;byteHardLimit=9`. A missing number is -1.
fn number(node: &Node, name: &str) -> i64 {
    let data = node.data().unwrap_or_default();
    let text = String::from_utf8_lossy(data.get(..TEXT_BYTES_MAX).unwrap_or(data));
    let value = text.rsplit([',', ';']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    value.and_then(|value| value.trim_end_matches('=').parse().ok()).unwrap_or(-1)
}

fn exceeds(amount: i64, limit: i64) -> bool {
    limit >= 0 && amount > limit
}

fn subject<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    path.strip_prefix(QUOTAS)?.strip_suffix(name).filter(|subject| subject.starts_with('/'))
}

/// The path whose limits are in the node with this path.
pub(crate) fn limited_by(path: &str) -> Option<&str> {
    subject(path, LIMITS)
}

/// The path whose usage is in the node with this path.
pub(crate) fn counted_by(path: &str) -> Option<&str> {
    subject(path, STATS)
}

impl Tree {
    /// The paths whose subtrees are above a soft or a hard limit.
    pub fn exceeded_quotas(&self) -> Vec<String> {
        let is_exceeded = |subject: &&str| {
            self.quota_nodes(subject).is_some_and(|(limits, stats)| {
                let used = Usage::of(stats);
                [Usage::of(limits), Usage::hard_limits(limits)].iter().any(|limit| {
                    exceeds(used.count, limit.count) || exceeds(used.bytes, limit.bytes)
                })
            })
        };
        self.indexes
            .quotas
            .iter()
            .map(|subject| &**subject)
            .filter(is_exceeded)
            .map(str::to_owned)
            .collect()
    }

    /// Whether a quota has a hard limit.
    pub fn has_hard_quotas(&self) -> bool {
        let nodes = self.indexes.quotas.iter().filter_map(|path| self.quota_node(path, LIMITS));
        nodes.map(Usage::hard_limits).any(|limit| limit.count >= 0 || limit.bytes >= 0)
    }

    fn quota_node(&self, subject: &str, name: &str) -> Option<&Node> {
        self.nodes.get(&[QUOTAS, subject, name].concat())
    }

    fn quota_nodes(&self, subject: &str) -> Option<(&Node, &Node)> {
        self.quota_node(subject, LIMITS).zip(self.quota_node(subject, STATS))
    }

    /// The limits and the statistics of the nearest quota at or above a path.
    fn nearest_quota(&self, mut path: &str) -> Option<(&Node, &Node)> {
        if self.indexes.quotas.is_empty() {
            return None;
        }
        while !self.indexes.quotas.contains(path) {
            path = path.rsplit_once('/')?.0;
        }
        self.quota_nodes(path)
    }

    pub(crate) fn check_quota(&self, path: &str, added: Usage) -> Result<(), ErrorCode> {
        if self.state.policy.enforce_quotas
            && let Some((limits, stats)) = self.nearest_quota(path)
        {
            let (used, limit) = (Usage::of(stats).plus(added), Usage::hard_limits(limits));
            if (added.count != 0 && exceeds(used.count, limit.count))
                || (added.bytes != 0 && exceeds(used.bytes, limit.bytes))
            {
                return Err(ErrorCode::QuotaExceeded);
            }
        }
        Ok(())
    }
}

impl Edit<'_> {
    pub(crate) fn charge(&mut self, path: &str, added: Usage) {
        if let Some((_, stats)) = self.tree.nearest_quota(path) {
            let stats = Usage::of(stats).plus(added).stored_in(stats);
            self.put(stats);
        }
    }

    pub(crate) fn recount(&mut self, subject: &str) {
        let Some(stats) = self.tree.quota_node(subject, STATS) else { return };
        let mut used = Usage { count: 0, bytes: 0 };
        if let Some(top) = self.tree.nodes.get(subject) {
            for node in self.tree.nodes.descendants(top).flatten().chain([top]) {
                used = used.plus(Usage { count: 1, bytes: node.data_length().into() });
                self.counted += 1;
            }
        }
        let stats = used.stored_in(stats);
        self.put(stats);
    }
}
