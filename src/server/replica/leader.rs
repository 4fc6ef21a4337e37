//! The duties of the leader: it advances the cluster time, expires sessions and lock delays, and
//! runs `autopilot`.
//!
//! Expiry is a command like any other. The leader proposes the command. When a replica applies it,
//! the replica checks again whether the session or lock delay has really expired.

use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::Command;
use base::{codec, limits};

use super::access::keep_identities;
use super::autopilot;
use super::handle::Inner;
use super::leader_requests::LeaderResponse;
use super::space::keep_spaces;

/// The pause between two rounds of each duty.
pub(super) const ROUND: Duration = Duration::from_millis(250);
/// Maximum number of expiries that are proposed in one round. The next round proposes the others.
const EXPIRIES_A_ROUND: usize = 1024;

/// Performs the duties whenever this server leads, until `shutdown`.
pub(super) async fn run(inner: Arc<Inner>, has_autopilot: bool, mut shutdown: Shutdown) {
    let duties = async {
        let mut leadership = inner.raft.leadership();
        // An error means that Raft has stopped.
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            lead(&inner, has_autopilot).await;
            inner.clock.follow();
            inner.renewals.clear();
            inner.health.lock().clear();
        }
    };
    // Both branches may be dropped. Each duty is either one command, which is applied as a whole or
    // not at all, or a change of Raft's membership, which the next leader completes.
    tokio::select! {
        () = duties => {}
        () = shutdown.wait() => {}
    }
}

/// Performs the duties of the leader for one term.
async fn lead(inner: &Arc<Inner>, has_autopilot: bool) {
    let term = inner.raft.now().term;
    // Cluster time continues from the last time stamp in the store, so everything that was
    // committed must be applied first.
    while inner.raft.read_barrier(inner.options.leader_hold).await.is_err() {
        let status = inner.raft.now();
        if !status.is_leader || status.term != term {
            return;
        }
        tokio::time::sleep(inner.options.heartbeat).await;
    }
    failpoint!("lead.clock.before");
    inner.clock.lead(term, inner.view.clock());
    tracing::info!(term, "this server leads");
    let mut leadership = inner.raft.leadership();
    let lost = leadership.wait_for(|now| !now.is_leader || now.term != term);
    // The duties run concurrently: a membership change may wait for a majority, and must not delay
    // the expiries in that time.
    tokio::select! {
        () = keep_time(inner, term) => {}
        () = autopilot::watch_servers(inner) => {}
        () = autopilot::keep_servers(inner), if has_autopilot => {}
        () = autopilot::keep_nodes(inner), if has_autopilot => {}
        () = keep_spaces(inner) => {}
        () = keep_identities(inner), if has_autopilot => {}
        // An error means that Raft has stopped.
        _ = lost => {}
    }
    tracing::info!(term, "this server no longer leads");
}

/// Advances cluster time and proposes the expiries.
async fn keep_time(inner: &Inner, term: u64) {
    loop {
        if inner.raft.confirmed_leader() == Some(term) {
            inner.clock.beat();
        }
        expire(inner).await;
        tick(inner).await;
        tokio::time::sleep(ROUND).await;
    }
}

/// Proposes the expiries that are due, except for sessions with a pending renewal.
async fn expire(inner: &Inner) {
    let now = inner.clock.now(inner.view.clock());
    for command in inner.view.due(now, EXPIRIES_A_ROUND) {
        let renewed = match &command {
            Command::SessionExpire { id, .. } => inner.renewals.is_pending(*id),
            _ => false,
        };
        if renewed {
            continue;
        }
        failpoint!("expiry.propose.before");
        if !propose(inner, &command).await {
            return;
        }
        failpoint!("expiry.propose.after");
    }
}

/// Proposes an empty command in two cases: a renewal must be replicated, or something in the store
/// can expire and no other command has advanced the store's time for [`limits::TICK_INTERVAL`].
async fn tick(inner: &Inner) {
    let state = inner.view.clock();
    let now = inner.clock.now(state);
    let behind = Duration::from_millis(now.0.saturating_sub(state.0));
    let waiting = inner.view.has_deadlines() && behind >= limits::TICK_INTERVAL;
    if waiting || inner.renewals.due(now) {
        propose(inner, &Command::Tick).await;
    }
}

/// Proposes a command of the leader and returns whether it was applied. If it was not applied, the
/// next round proposes it again.
pub(super) async fn propose(inner: &Inner, command: &Command) -> bool {
    match inner.propose(codec::to_bytes(command)).await {
        LeaderResponse::Written(_) => true,
        other => {
            tracing::debug!(
                ?other,
                "a command of the leader was not applied; the next round tries again"
            );
            false
        }
    }
}
