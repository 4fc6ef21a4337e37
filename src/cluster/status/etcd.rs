//! The use of etcd's keyspaces, and their problems (pure).

use base::model::PROBLEM_META;
use fleet_types::backups::size;
use fleet_types::etcd::{EtcdProblem, EtcdUsage};

use super::cause::Cause;
use super::problems::{Problem, Urgency};
use super::report::Report;

/// The problem that this key of a node's metadata stands for.
pub(crate) fn etcd_problem(key: &str) -> Option<EtcdProblem> {
    EtcdProblem::of_kind(key.strip_prefix(PROBLEM_META)?)
}

impl Report {
    /// The use of etcd's keyspaces in one line, if the agent is a server of a cluster that has them.
    pub fn etcd_summary(&self) -> Option<String> {
        let EtcdUsage { keys, used_bytes, quota_bytes, v2_bytes, .. } = *self.etcd.as_ref()?;
        let (used, quota, plural) =
            (size(used_bytes), size(quota_bytes), if keys == 1 { "" } else { "s" });
        let v2 = if v2_bytes == 0 {
            String::new()
        } else {
            format!(" The v2 API uses {}.", size(v2_bytes))
        };
        Some(format!("etcd has {keys} key{plural}, and uses {used} of its quota of {quota}.{v2}"))
    }

    pub(crate) fn problems_of_etcd(&self) -> Vec<Problem> {
        let names = self.server_names();
        let servers = self.nodes.iter().filter(|node| names.contains(&node.name.as_str()));
        let reported =
            servers.flat_map(|node| node.meta.iter().flatten().map(move |pair| (node, pair)));
        let mut problems = Vec::<Problem>::new();
        for (node, (key, text)) in reported {
            let Some(problem) = etcd_problem(key) else { continue };
            let cause = if problem == EtcdProblem::PortWaits {
                Cause::Host { name: node.name.clone(), text: text.clone() }
            } else {
                let largest =
                    self.etcd.iter().flat_map(|usage| usage.largest_prefixes.clone()).collect();
                Cause::EtcdQuota { text: text.clone(), largest }
            };
            // All servers report the quota.
            if problems.iter().all(|known| known.cause != cause) {
                let urgency =
                    if problem == EtcdProblem::Full { Urgency::Critical } else { Urgency::Warning };
                problems.push(Problem { urgency, cause });
            }
        }
        problems
    }
}
