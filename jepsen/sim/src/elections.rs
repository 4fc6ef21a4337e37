//! Checks elections in an otherwise healthy cluster. Isolating the leader must cause exactly one
//! election. Isolating a follower must cause none, and neither must reconnecting a server.
//!
//! Source: Ongaro, "Consensus: Bridging Theory and Practice", 2014, sections 3.4 and 9.6.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::sim::World;
use server::replica::ClusterStatus;

use crate::shared::SharedState;

/// How long a server is isolated. It is much longer than the election timeout.
const ISOLATION: Duration = Duration::from_secs(4);
/// How long the cluster gets to recover after the server reconnects. It is longer than an election.
const RECOVERY: Duration = Duration::from_secs(2);
/// Within this time the cluster must have a leader, and every server must be a voter.
const STABLE_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// With fewer servers, isolating one leaves no majority.
pub(crate) const SERVERS_MIN: usize = 3;

/// A leader and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) leader: u64,
    term: u64,
}

/// Isolates a follower and then the leader. Returns an error if the elections were not as expected.
pub(crate) async fn check(world: &World, shared: &SharedState) -> Result<(), String> {
    if shared.running_servers().len() < SERVERS_MIN {
        return Ok(());
    }
    let first = wait_for_stable_leader(shared).await?;
    let follower = shared
        .running_servers()
        .iter()
        .map(|(number, _)| *number)
        .find(|other| *other != first.leader);
    isolate(world, shared, follower.expect("there are others")).await;
    let second = leadership(shared);
    if second != Some(first) {
        return Err(format!("a follower was cut off and came back: {first:?} became {second:?}"));
    }
    isolate(world, shared, first.leader).await;
    let third = leadership(shared);
    let one_election =
        third.is_some_and(|other| other.leader != first.leader && other.term == first.term + 1);
    if !one_election {
        return Err(format!("the leader was cut off and came back: {first:?} became {third:?}"));
    }
    Ok(())
}

/// Causes an election, and returns false if the cluster is too small for one.
pub(crate) async fn replace_leader(world: &World, shared: &SharedState) -> bool {
    let current = leadership(shared).filter(|_| shared.running_servers().len() >= SERVERS_MIN);
    if let Some(current) = current {
        isolate(world, shared, current.leader).await;
    }
    current.is_some()
}

/// Isolates one server from all others for a while.
async fn isolate(world: &World, shared: &SharedState, isolated: u64) {
    cut_off(world, shared, isolated);
    tokio::time::sleep(ISOLATION).await;
    world.net.set_cuts(BTreeSet::new());
    tokio::time::sleep(RECOVERY).await;
}

/// Cuts the links between one server and all others.
pub(crate) fn cut_off(world: &World, shared: &SharedState, isolated: u64) {
    let others = shared
        .running_servers()
        .into_iter()
        .map(|(number, _)| number)
        .filter(|other| *other != isolated);
    let cuts: BTreeSet<(u64, u64)> =
        others.flat_map(|other| [(isolated, other), (other, isolated)]).collect();
    world.net.set_cuts(cuts);
}

/// Waits until all servers are voters and agree on a leader.
pub(crate) async fn wait_for_stable_leader(shared: &SharedState) -> Result<Leadership, String> {
    let deadline = base::time::now() + STABLE_TIMEOUT;
    loop {
        let all = statuses(shared);
        let all_are_voters = |status: &ClusterStatus| {
            status.servers.len() == all.len() && status.servers.iter().all(|server| server.voter)
        };
        if let Some(leadership) = leadership(shared)
            && all.iter().all(|(_, status)| all_are_voters(status))
        {
            return Ok(leadership);
        }
        if base::time::now() > deadline {
            return Err(format!("not every server has a vote: {all:?}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the leader and term that all servers report, or `None` if they disagree.
pub(crate) fn leadership(shared: &SharedState) -> Option<Leadership> {
    let all = statuses(shared);
    let (leader, leader_status) = all.iter().find(|(_, status)| status.is_leader)?;
    let agrees = |status: &ClusterStatus| {
        status.term == leader_status.term && status.leader == leader_status.leader
    };
    let agreed = all.iter().all(|(_, status)| agrees(status));
    agreed.then_some(Leadership { leader: *leader, term: leader_status.term })
}

fn statuses(shared: &SharedState) -> Vec<(u64, ClusterStatus)> {
    let running_servers = shared.running_servers().into_iter();
    running_servers.map(|(number, (replica, _))| (number, replica.status())).collect()
}
