//! Reports what the tree uses, and its problems.
//!
//! The figures go to `/v1/agent/self` and the metrics. The problems go to the catalog, where `status` on every host
//! and the alerts find them. Their sentences have no changing figure, so a busy tree causes no writes there.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent::Agent;
use base::lifecycle::Tasks;
use base::model::Space;
use base::space::{Machine as _, Replicated as _};
use config::Config;
use fleet_types::backups::size;
use fleet_types::zookeeper::{ZooKeeperProblem, ZooKeeperUsage};
use parking_lot::Mutex;
use server::replica::Replica;
use zookeeper_api::Server;
use zookeeper_tree::Tree;

use crate::endpoints::Servers;
use crate::etcd_report::{NEARLY_FULL, STILL_NEARLY_FULL};

const ROUND: Duration = Duration::from_secs(1);
/// The tree counts as full from this percentage of the quota, because the write that would fill it is refused.
const FULL: u64 = 99;
/// It stays so down to this one.
const STILL_FULL: u64 = 95;

struct Reporter {
    replica: Replica,
    agent: Agent,
    shown: Arc<Mutex<Option<ZooKeeperUsage>>>,
    /// `None` if this server has no port for ZooKeeper's clients.
    own_quota: Option<u64>,
    /// Is set when the port opens.
    server: Arc<OnceLock<Server>>,
}

/// On a server, keeps the report current until the shutdown of `tasks`.
pub(super) fn start(
    config: &Config,
    servers: &Servers,
    server: Arc<OnceLock<Server>>,
    tasks: &Tasks,
) {
    let Some(replica) = servers.guards.replica.clone() else { return };
    let (agent, shown) = (servers.backends.agent.clone(), Arc::clone(&servers.guards.zookeeper));
    let own_quota = config.zookeeper.as_ref().map(|options| options.api.policy.quota_bytes);
    tasks.spawn_until_shutdown(Reporter { replica, agent, shown, own_quota, server }.run());
}

impl Reporter {
    async fn run(self) {
        let (has_port, mut progress) =
            (self.own_quota.is_some(), self.replica.space::<Tree>().subscribe());
        if progress.wait_for(|progress| has_port || progress.changes > 0).await.is_err() {
            return;
        }
        let (mut published, mut problem, mut was_waiting) = (Vec::new(), None, false);
        loop {
            let usage = self.measure();
            *self.shown.lock() = Some(usage);
            // Right after a start, the versions of the other servers are not known yet.
            let is_waiting = has_port
                && !self.replica.serves(Space::ZOOKEEPER)
                && self.replica.consensus().leader.is_some();
            problem = quota_problem(&usage, problem)
                .or((is_waiting && was_waiting).then_some(ZooKeeperProblem::PortWaits));
            was_waiting = is_waiting;
            let problems =
                Vec::from_iter(problem.map(|problem| (problem.kind(), sentence(problem, &usage))));
            if problems != published {
                self.agent.set_zookeeper_problems(problems.clone()).await;
                published = problems;
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    fn measure(&self) -> ZooKeeperUsage {
        let load = self.server.get().map(Server::load);
        let [connections, watches, outstanding_requests] = load
            .map_or([0; 3], |load| [load.connections, load.watches, load.outstanding])
            .map(|count| count as u64);
        let space = self.replica.space::<Tree>();
        let tree = space.read();
        ZooKeeperUsage {
            nodes: tree.node_count() as u64,
            has_data: tree.has_data(),
            sessions: tree.session_count() as u64,
            used_bytes: tree.used_bytes(),
            quota_bytes: self.own_quota.unwrap_or(tree.quota()),
            connections,
            watches,
            outstanding_requests,
        }
    }
}

fn quota_problem(
    usage: &ZooKeeperUsage,
    last: Option<ZooKeeperProblem>,
) -> Option<ZooKeeperProblem> {
    use ZooKeeperProblem::{Full, NearlyFull};
    match (usage.used_bytes.saturating_mul(100).checked_div(usage.quota_bytes)?, last) {
        (FULL.., _) | (STILL_FULL.., Some(Full)) => Some(Full),
        (NEARLY_FULL.., _) | (STILL_NEARLY_FULL.., Some(Full | NearlyFull)) => Some(NearlyFull),
        _ => None,
    }
}

fn sentence(problem: ZooKeeperProblem, usage: &ZooKeeperUsage) -> String {
    let (quota, cure) = (size(usage.quota_bytes), "Delete nodes, or raise zookeeper.quota_bytes");
    match problem {
        ZooKeeperProblem::Full => format!(
            "ZooKeeper refuses writes that need room, because its quota of {quota} is used up. {cure}"
        ),
        ZooKeeperProblem::NearlyFull => {
            format!("ZooKeeper has passed {NEARLY_FULL} % of its quota of {quota}. {cure}")
        }
        ZooKeeperProblem::PortWaits => {
            "the port for ZooKeeper's clients waits, because a server has \
            an older version. Upgrade all servers"
                .to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use ZooKeeperProblem::{Full, NearlyFull};

    use super::*;

    #[test]
    fn a_problem_ends_lower_than_it_begins() {
        let (warning, mut last) = (Some(NearlyFull), None);
        for (used_bytes, expected) in [
            (69, None),
            (70, warning),
            (98, warning),
            (99, Some(Full)),
            (95, Some(Full)),
            (94, warning),
            (65, warning),
            (64, None),
        ] {
            let usage = ZooKeeperUsage { used_bytes, quota_bytes: 100, ..Default::default() };
            last = quota_problem(&usage, last);
            assert_eq!(last, expected, "{used_bytes}");
        }
    }
}
