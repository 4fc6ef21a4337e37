//! Reports what etcd's keyspaces use, and their problems.
//!
//! The figures go to `/v1/agent/self`. The problems go to the catalog, where `status` on every host and the
//! alerts find them. Their sentences have no changing figure, so a busy keyspace causes no writes there.
//! Only an administrator on a server sees the largest prefixes, because they are parts of keys.

use std::sync::Arc;
use std::time::Duration;

use agent::Agent;
use base::lifecycle::Tasks;
use base::space::Replicated as _;
use config::Config;
use etcd_proto::etcdserverpb::{AlarmMember, AlarmType};
use etcd_v2::Tree;
use etcd_v3::Keyspace;
use fleet_types::backups::size;
use fleet_types::etcd::{EtcdProblem, EtcdUsage};
use parking_lot::Mutex;
use server::replica::Replica;
use snapshot::{ZOOKEEPER_FILE, files_in_use};
use tokio::time::Instant;

use super::endpoints::Servers;

const ROUND: Duration = Duration::from_secs(1);
/// The time between two searches for the largest prefixes. Each visits all versions.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
const NAMED_PREFIXES: usize = 3;
/// The warning begins at this percentage of the quota.
pub(super) const NEARLY_FULL: u64 = 70;
/// It lasts down to this one.
pub(super) const STILL_NEARLY_FULL: u64 = 65;
/// The v2 API has no alarm, and counts as full from this percentage.
const V2_FULL: u64 = 99;

const PORT_WAITS: &str =
    "the port for etcd's clients waits, because a server has an older version. Upgrade all servers";

struct Reporter {
    replica: Replica,
    agent: Agent,
    shown: Arc<Mutex<Option<EtcdUsage>>>,
    /// `None` if this server has no port for etcd's clients.
    own_quota: Option<u64>,
    is_warning: bool,
    largest: Option<(Instant, Vec<(String, u64)>)>,
}

/// On a server, keeps the report current until the shutdown of `tasks`.
pub(super) fn start(config: &Config, servers: &Servers, tasks: &Tasks) {
    let Some(replica) = servers.guards.replica.clone() else { return };
    let (agent, shown) = (servers.backends.agent.clone(), Arc::clone(&servers.guards.etcd));
    let own_quota = config.etcd.as_ref().map(|options| options.api.quota_bytes);
    tasks.spawn_until_shutdown(
        Reporter { replica, agent, shown, own_quota, is_warning: false, largest: None }.run(),
    );
}

impl Reporter {
    async fn run(mut self) {
        let (mut published, mut was_waiting) = (Vec::new(), false);
        loop {
            // Right after a start, the versions of the other servers are not known yet.
            let is_waiting = self.own_quota.is_some()
                && !self.replica.serves_spaces()
                && self.replica.status().leader.is_some();
            let port = (is_waiting && was_waiting)
                .then(|| (EtcdProblem::PortWaits, PORT_WAITS.to_owned()));
            was_waiting = is_waiting;
            let problems = self.measure().await.into_iter().chain(port);
            let problems: Vec<_> = problems.map(|(problem, text)| (problem.kind(), text)).collect();
            if problems != published {
                self.agent.set_etcd_problems(problems.clone()).await;
                published = problems;
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    async fn measure(&mut self) -> Option<(EtcdProblem, String)> {
        if files_in_use(&self.replica).iter().all(|name| *name == ZOOKEEPER_FILE) {
            return None;
        }
        let (v3, v2_bytes) =
            (self.replica.space::<Keyspace>(), self.replica.space::<Tree>().read().used_bytes());
        let (mut usage, alarms) = {
            let keyspace = v3.read();
            let (keys, used_bytes) = (keyspace.key_count(), keyspace.used_bytes());
            let quota_bytes = self.own_quota.unwrap_or(keyspace.quota());
            (
                EtcdUsage { keys, used_bytes, quota_bytes, v2_bytes, largest_prefixes: Vec::new() },
                keyspace.alarms(),
            )
        };
        let problem = problem(&usage, &alarms, self.is_warning);
        self.is_warning = problem.is_some();
        self.largest.take_if(|(since, _)| !self.is_warning || since.elapsed() > SEARCH_INTERVAL);
        // The prefixes are those of v3, and would mislead if the problem is v2's.
        if self.is_warning && self.largest.is_none() && usage.used_bytes >= v2_bytes {
            let versions = v3.read().versions();
            let found =
                support::tasks::blocking(move || versions.largest_prefixes(NAMED_PREFIXES)).await;
            let found = found
                .into_iter()
                .flatten()
                .map(|(prefix, bytes)| (prefix.escape_ascii().to_string(), bytes));
            self.largest = Some((Instant::now(), found.collect()));
        }
        usage.largest_prefixes.extend(self.largest.iter().flat_map(|(_, found)| found.clone()));
        *self.shown.lock() = Some(usage);
        problem
    }
}

/// The most urgent problem.
fn problem(
    usage: &EtcdUsage,
    alarms: &[AlarmMember],
    is_warning: bool,
) -> Option<(EtcdProblem, String)> {
    let has = |kind| alarms.iter().any(|active| active.alarm() == kind);
    let [v3, v2] = [usage.used_bytes, usage.v2_bytes]
        .map(|used| used.saturating_mul(100) / usage.quota_bytes.max(1));
    let (quota, threshold) =
        (size(usage.quota_bytes), if is_warning { STILL_NEARLY_FULL } else { NEARLY_FULL });
    let (api, cure) = if v2 > v3 {
        ("etcd's v2 API", "Delete keys")
    } else {
        ("etcd", "Delete keys and run \"etcdctl compact\"")
    };
    let full = if has(AlarmType::Corrupt) {
        "etcd refuses writes, because a client has raised the alarm CORRUPT. \"etcdctl alarm disarm\" ends it".to_owned()
    } else if has(AlarmType::Nospace) && v3 < STILL_NEARLY_FULL {
        "etcd refuses writes because of the alarm NOSPACE. There is room, so \"etcdctl alarm disarm\" ends it".to_owned()
    } else if has(AlarmType::Nospace) || v3 >= 100 || v2 >= V2_FULL {
        format!(
            "{api} refuses writes that need room, because its quota of {quota} is used up. {cure}, or raise the quota"
        )
    } else {
        let text = || {
            format!(
                "{api} has passed {NEARLY_FULL} % of its quota of {quota}. {cure}, or raise the quota"
            )
        };
        return (v3.max(v2) >= threshold).then(|| (EtcdProblem::NearlyFull, text()));
    };
    Some((EtcdProblem::Full, full))
}

#[cfg(test)]
mod tests {
    use EtcdProblem::{Full, NearlyFull};

    use super::*;

    #[test]
    fn a_warning_ends_lower_than_it_begins() {
        for (used_bytes, v2_bytes, is_warning, expected) in [
            (69, 69, false, None),
            (70, 0, false, Some(NearlyFull)),
            (0, 65, true, Some(NearlyFull)),
            (64, 0, true, None),
            (101, 0, false, Some(Full)),
            (0, 99, false, Some(Full)),
        ] {
            let usage =
                EtcdUsage { used_bytes, v2_bytes, quota_bytes: 100, ..EtcdUsage::default() };
            assert_eq!(
                problem(&usage, &[], is_warning).map(|(problem, _)| problem),
                expected,
                "{usage:?}"
            );
        }
    }
}
