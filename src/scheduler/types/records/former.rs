//! The containers that an earlier agent has left on a host's Engine.
//!
//! A host that joins again has a new node id, so the containers of its earlier life are not its own. The Engine keeps them
//! running, and they hold their names and ports. The host removes those that its cluster has given up. All others may be the
//! last replicas of another cluster, so `status` only names them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::host::Host;
use crate::problem::Problem;

/// A container that an agent with another node id, or another data folder, has created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerContainer {
    /// Its short id. Advice uses that, because a new replica may get its name at any moment.
    pub id: String,
    /// The node id of that agent; empty for an ingress proxy.
    pub node: String,
    /// Its project; empty for an ingress proxy.
    pub project: String,
    /// The [`log_id`](super::Project::log_id) that its project had, which no project of another cluster has.
    pub log_id: Option<String>,
    /// Whether it runs, or has a restart policy.
    pub may_run: bool,
    /// Whether it is an ingress proxy whose routes were in this agent's data folder, before that was emptied.
    pub is_orphaned_proxy: bool,
}

impl Host {
    /// The problem of the former containers that may run on this host, whose name is `name`.
    pub(crate) fn former_problem(&self, name: &str) -> Option<Problem> {
        let running = self.former_containers.iter().filter(|(_, former)| former.may_run);
        let containers: BTreeMap<_, _> =
            running.map(|(name, former)| (name.clone(), former.id.clone())).collect();
        if containers.is_empty() {
            return None;
        }
        Some(Problem::FormerContainers { host: name.to_owned(), containers })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_names_what_may_run_and_removes_it_by_id() {
        let mut host = Host::default();
        assert_eq!(host.former_problem("h2"), None);

        for (name, id, may_run) in [("db", "1a", true), ("job", "2b", false), ("web", "3c", true)] {
            let former = FormerContainer { id: id.into(), may_run, ..FormerContainer::default() };
            host.former_containers.insert(name.into(), former);
        }
        let problem = host.former_problem("h2").unwrap();
        let text = problem.to_string();
        assert!(problem.is_warning());
        assert!(text.contains(": db, web. On h2, \"docker rm -f 1a 3c\" "), "{text}");
    }
}
