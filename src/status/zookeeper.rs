//! The use of ZooKeeper's tree, and its problems (pure).

use base::model::PROBLEM_META;
use model::backups::size;
use model::zookeeper::{ZooKeeperProblem, ZooKeeperUsage};

use super::cause::Cause;
use super::problems::{Problem, Urgency};
use super::report::Report;

/// How urgent this key of a node's metadata is, if it is about the quota. A port that waits is a problem of its host.
pub(crate) fn quota_urgency(key: &str) -> Option<Urgency> {
    match ZooKeeperProblem::of_kind(key.strip_prefix(PROBLEM_META)?)? {
        ZooKeeperProblem::Full => Some(Urgency::Critical),
        ZooKeeperProblem::NearlyFull => Some(Urgency::Warning),
        ZooKeeperProblem::PortWaits => None,
    }
}

impl Report {
    /// The use of ZooKeeper's tree in one line, if the agent is a server that has the port or a tree.
    pub fn zookeeper_summary(&self) -> Option<String> {
        let ZooKeeperUsage { nodes, sessions, used_bytes, quota_bytes, .. } = self.zookeeper?;
        let (used, quota) = (size(used_bytes), size(quota_bytes));
        let plural = if sessions == 1 { "" } else { "s" };
        Some(format!(
            "ZooKeeper has {nodes} nodes and {sessions} session{plural}, and uses {used} of its quota of {quota}."
        ))
    }

    /// All servers report the quota, so this is the most urgent of their reports.
    pub(crate) fn problem_of_zookeeper(&self) -> Option<Problem> {
        let names = self.server_names();
        let servers = self.nodes.iter().filter(|node| names.contains(&node.name.as_str()));
        let reported = servers.flat_map(|node| node.meta.iter().flatten());
        let (urgency, text) =
            reported.filter_map(|(key, text)| Some((quota_urgency(key)?, text))).max()?;
        Some(Problem { urgency, cause: Cause::Reported { text: text.clone() } })
    }
}
