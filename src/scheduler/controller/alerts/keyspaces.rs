//! The alerts about the keyspaces of etcd and ZooKeeper. Servers put these problems into the metadata of their nodes.

use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Answer, Consistency, MemberStatus, Node, PROBLEM_META, Query, ReadOptions, ServerHealth,
    Unavailable,
};
use client::Client;
use fleet_types::etcd::EtcdProblem;
use fleet_types::zookeeper::ZooKeeperProblem;

use super::cause::Cause;
use super::find::{BRIEFLY, Search};
use super::records::{Kind, Subject};

/// How long the upgrade of all servers may take without an alert.
const UPGRADE_HOLD: Duration = Duration::from_mins(10);

/// The nodes of the living servers. The others can't take their problems back.
pub(super) async fn server_nodes(
    client: &Client,
    servers: &[ServerHealth],
) -> Result<Vec<Arc<Node>>, Unavailable> {
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    let mut nodes = Vec::new();
    for server in servers.iter().filter(|server| server.status == Some(MemberStatus::Alive)) {
        let read = client.read(Query::NodeServices(server.name.clone()), options).await?;
        if let Answer::NodeServices(Some(found)) = &*read.answer {
            nodes.push(Arc::clone(&found.node));
        }
    }
    Ok(nodes)
}

pub(super) fn search(nodes: &[Arc<Node>], search: &mut Search<'_>) {
    for (key, text) in nodes.iter().flat_map(|node| &node.meta) {
        let Some((subject, hold)) = key.strip_prefix(PROBLEM_META).and_then(alert_of) else {
            continue;
        };
        match subject.kind {
            Kind::EtcdFull => search.keep(Kind::EtcdNearlyFull, |_| true),
            Kind::ZooKeeperFull => search.keep(Kind::ZooKeeperNearlyFull, |_| true),
            _ => {}
        }
        search.add(subject, hold, &Cause::Recorded(text));
    }
}

/// The alert for a kind of problem, and how long the problem must last.
fn alert_of(problem: &str) -> Option<(Subject, Duration)> {
    let quota = |kind| (Subject::of(kind), BRIEFLY);
    // An older server may lead next, and couldn't read a ledger with a new kind.
    let port = |name: &str| {
        (Subject { name: name.to_owned(), ..Subject::of(Kind::UpdateFailed) }, UPGRADE_HOLD)
    };
    Some(match EtcdProblem::of_kind(problem) {
        Some(EtcdProblem::Full) => quota(Kind::EtcdFull),
        Some(EtcdProblem::NearlyFull) => quota(Kind::EtcdNearlyFull),
        Some(EtcdProblem::PortWaits) => port("etcd"),
        None => match ZooKeeperProblem::of_kind(problem)? {
            ZooKeeperProblem::Full => quota(Kind::ZooKeeperFull),
            ZooKeeperProblem::NearlyFull => quota(Kind::ZooKeeperNearlyFull),
            ZooKeeperProblem::PortWaits => port("zookeeper"),
        },
    })
}
