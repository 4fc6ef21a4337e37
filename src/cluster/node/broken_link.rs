//! Keeps one broken link from stopping a project with a standby.
//!
//! A server reaches the quorum only through the leader. If the leader is also its standby host, the loss of that one link would fence
//! the project. So this server asks another one that still hears the leader to take the leadership over.

use std::time::Duration;

use base::model::MemberList;
use base::time;
use client::{Client, ClusterStatus, Remote};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use host_data::pool::Pool;
use server::replica::{Replica, ServerClient};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::local::LocalNode;
use super::options;
use super::start::Core;

/// After this silence of the leader, the other servers are asked. If it has died, they have elected a new one by then.
const SILENCE_MAX: Duration = Duration::from_millis(1500);
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// A transfer that fails may cost the cluster an election.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(500);

pub(super) fn start(local: &LocalNode, core: &Core, pool: Pool) {
    let Some(replica) = core.role.replica().cloned() else { return };
    let (options, identity, members) =
        (options::remote(local), local.identity.clone(), core.members.clone());
    let connect = move |id: &str| {
        let only: MemberList =
            members.borrow().iter().filter(|member| member.id == id).cloned().collect();
        let (sender, only) = watch::channel(only);
        let remote = Remote::connecting(options.clone(), only, |own| {
            ServerClient::with_identity(own, &identity)
        });
        (Client::remote(remote), sender)
    };
    core.tasks.spawn_until_shutdown(async move {
        // If no leader can reach this server, a second request would only disturb the others.
        let mut has_asked = false;
        loop {
            sleep(time::until_tick(PAUSE)).await;
            let status = replica.status();
            has_asked &= is_cut_off(&status);
            if !has_asked && is_cut_off(&status) && pool.has_open_data() {
                let others =
                    status.servers.iter().filter(|server| server.voter && server.id != status.id);
                let others: Vec<_> = others.map(|server| connect(&server.id)).collect();
                has_asked = ask(&replica, others.iter().map(|(client, _)| client).collect()).await;
            }
        }
    });
}

fn is_cut_off(status: &ClusterStatus) -> bool {
    !status.is_leader && status.last_contact > SILENCE_MAX
}

fn hears_leader(status: &ClusterStatus) -> bool {
    !status.is_leader && status.leader.is_some() && status.last_contact < SILENCE_MAX / 3
}

/// Returns whether another server has taken the leadership over.
async fn ask(replica: &Replica, others: Vec<&Client>) -> bool {
    // The leader is among the others, and doesn't answer.
    let asked = others.into_iter().map(async |other| {
        let status = timeout(ANSWER_MAX, other.status()).await.ok()?.ok()?;
        hears_leader(&status).then_some((other, status))
    });
    let mut answers: FuturesUnordered<_> = asked.collect();
    let (other, status) = loop {
        match answers.next().await {
            Some(Some(found)) if is_cut_off(&replica.status()) => break found,
            Some(_) => {}
            None => return false,
        }
    };

    tracing::warn!(
        server = status.id,
        "this server can't reach the leader, so it asks another one to lead"
    );
    let moved = other.transfer_leader(Some(&status.id)).await;
    if let Err(error) = &moved {
        tracing::warn!(%error, "the leadership has not moved");
        sleep(RETRY_PAUSE).await;
    }
    moved.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_follower_that_still_hears_the_leader_is_asked() {
        for (is_leader, has_leader, silent_ms, expected) in [
            (false, true, 100, [false, true]),
            (false, true, 1000, [false, false]),
            (false, false, 2000, [true, false]),
            (true, true, 0, [false, false]),
        ] {
            let (leader, last_contact) =
                (has_leader.then(String::new), Duration::from_millis(silent_ms));
            let status = ClusterStatus {
                is_leader,
                leader,
                last_contact,
                id: String::new(),
                servers: Vec::new(),
                term: 0,
                last_log: 0,
                committed: 0,
                applied: 0,
                snapshot: 0,
                waiters: 0,
            };
            assert_eq!([is_cut_off(&status), hears_leader(&status)], expected, "{status:?}");
        }
    }
}
