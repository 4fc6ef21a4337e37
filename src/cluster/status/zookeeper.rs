//! The use of ZooKeeper's tree, and its problems (pure).

use base::model::PROBLEM_META;
use fleet_types::backups::size;
use fleet_types::zookeeper::{ZooKeeperProblem, ZooKeeperUsage};

use super::cause::Cause;
use super::problems::{Problem, Urgency};
use super::report::Report;

/// The problem that this key of a node's metadata stands for.
pub(crate) fn zookeeper_problem(key: &str) -> Option<ZooKeeperProblem> {
    ZooKeeperProblem::of_kind(key.strip_prefix(PROBLEM_META)?)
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

    pub(crate) fn problems_of_zookeeper(&self) -> Vec<Problem> {
        let names = self.server_names();
        let mut problems = Vec::<Problem>::new();
        for node in self.nodes.iter().filter(|node| names.contains(&node.name.as_str())) {
            for (key, text) in node.meta.iter().flatten() {
                let Some(problem) = zookeeper_problem(key) else { continue };
                let (name, text) = (node.name.clone(), text.clone());
                let (urgency, cause) = match problem {
                    ZooKeeperProblem::Full => (Urgency::Critical, Cause::Reported { text }),
                    ZooKeeperProblem::NearlyFull => (Urgency::Warning, Cause::Reported { text }),
                    ZooKeeperProblem::PortWaits => (Urgency::Warning, Cause::Host { name, text }),
                };
                // All servers report the quota.
                if problems.iter().all(|known| known.cause != cause) {
                    problems.push(Problem { urgency, cause });
                }
            }
        }
        problems
    }
}
