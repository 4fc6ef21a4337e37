//! The duties of the leader: it advances the cluster time, expires sessions and lock delays, and
//! runs `autopilot`.
//!
//! Expiry is a command like any other. The leader proposes the command. When a replica applies it,
//! the replica checks again whether the session or lock delay has really expired.

use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::{ClusterTime, Command, SessionId};
use base::{codec, limits, time};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::access::keep_identities;
use super::autopilot;
use super::handle::Inner;
use super::leader_requests::LeaderResponse;
use super::promises::{self, Holder};
use super::space::keep_spaces;

/// The pause between two rounds of each duty.
pub(super) const ROUND: Duration = Duration::from_millis(250);
/// Maximum number of expiries that are proposed in one round. The next round proposes the others.
const EXPIRIES_A_ROUND: usize = 1024;
/// The log is stuck if a command takes longer than this. On a slow disk, one may wait for two syncs.
const STUCK_AFTER: Duration = Duration::from_millis(2500);
/// A restore that has stored no further part for this long has lost its client.
const RESTORE_PAUSE_MAX: Duration = Duration::from_mins(2);

/// Performs the duties whenever this server leads, until `shutdown`.
pub(super) async fn run(inner: Arc<Inner>, has_autopilot: bool, mut shutdown: Shutdown) {
    let duties = async {
        let mut leadership = inner.raft.leadership();
        // An error means that Raft has stopped.
        while leadership.wait_for(|now| now.is_leader).await.is_ok() {
            lead(&inner, has_autopilot).await;
            inner.clock.follow();
            inner.renewals.clear();
            inner.promises.clear();
            inner.congestion.clear();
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
    let began = inner.view.clock();
    inner.clock.lead(term, began);
    let timekeeper = Timekeeper { inner, began, waiting_since: Mutex::default() };
    tracing::info!(term, "this server leads");
    let mut leadership = inner.raft.leadership();
    let lost = leadership.wait_for(|now| !now.is_leader || now.term != term);
    // The duties run concurrently: a membership change may wait for a majority, and must not delay
    // the expiries in that time.
    tokio::select! {
        biased;
        // First, so that no duty of this term proposes in a later one. An error means that Raft has stopped.
        _ = lost => {}
        () = timekeeper.run_clock(term) => {}
        () = timekeeper.expire_and_tick() => {}
        () = autopilot::watch_servers(inner) => {}
        () = autopilot::keep_servers(inner), if has_autopilot => {}
        () = autopilot::keep_nodes(inner), if has_autopilot => {}
        () = keep_spaces(inner) => {}
        () = free_abandoned_restores(inner) => {}
        () = keep_identities(inner), if has_autopilot => {}
    }
    tracing::info!(term, "this server no longer leads");
}

/// The parts of a restore that was cut off would take memory and disk on all servers until the next restore.
async fn free_abandoned_restores(inner: &Inner) {
    loop {
        let before = inner.view.staged();
        tokio::time::sleep(RESTORE_PAUSE_MAX).await;
        // The empty part that replaces the others stays.
        if before.is_some_and(|(_, parts)| parts > 1) && before == inner.view.staged() {
            tracing::info!("freeing the parts of a restore that was cut off");
            // With a known id, a caller could restore this empty part.
            let id = time::random();
            propose(inner, &Command::RestorePart { id, part: 0, records: Box::default() }).await;
        }
    }
}

/// Advances cluster time and proposes the expiries, for one term.
struct Timekeeper<'a> {
    inner: &'a Inner,
    /// The cluster time at which the term began.
    began: ClusterTime,
    /// Since when none of this duty's commands was applied.
    waiting_since: Mutex<Option<Instant>>,
}

impl Timekeeper<'_> {
    async fn run_clock(&self, term: u64) {
        loop {
            let is_stuck =
                self.waiting_since.lock().is_some_and(|since| since.elapsed() > STUCK_AFTER);
            if is_stuck || self.inner.raft.confirmed_leader() != Some(term) {
                self.inner.clock.halt();
            } else {
                self.inner.clock.beat();
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    async fn expire_and_tick(&self) {
        loop {
            self.expire().await;
            self.tick().await;
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Proposes the expiries that are due.
    async fn expire(&self) {
        let now = self.inner.clock.now(self.inner.view.clock());
        self.inner.promises.forget_before(now);
        self.inner.congestion.forget_before(now);
        for command in self.inner.view.due(now, EXPIRIES_A_ROUND) {
            if let Command::SessionExpire { id, .. } = command
                && (self.may_be_delayed(id, now) || self.may_be_renewed(id, now))
            {
                continue;
            }
            failpoint!("expiry.propose.before");
            if !self.propose(&command).await {
                return;
            }
            failpoint!("expiry.propose.after");
        }
    }

    /// Whether a renewal is on its way, or probably is.
    fn may_be_delayed(&self, id: SessionId, now: ClusterTime) -> bool {
        let Inner { view, congestion, .. } = self.inner;
        let lease = view.session(id).filter(|session| promises::lease_life(session).is_some());
        let deadline = lease.and_then(|lease| lease.deadline);
        congestion.is_under_way(id)
            || deadline.is_some_and(|deadline| congestion.extends(deadline, now))
    }

    /// Whether this leader or an earlier one may have confirmed a renewal that is not in the store.
    fn may_be_renewed(&self, id: SessionId, now: ClusterTime) -> bool {
        let life = self.inner.view.session(id).and_then(|session| promises::lease_life(&session));
        let may_be_promised_before = life.is_some_and(|life| now < self.began.after(life));
        may_be_promised_before
            || self.inner.renewals.is_pending(id)
            || self.inner.promises.protect(Holder::Session(id), now)
    }

    /// Proposes an empty command in three cases: a renewal must be replicated, the last command has failed, or
    /// something in the store can expire and no command has advanced the store's time for [`limits::TICK_INTERVAL`].
    async fn tick(&self) {
        let Inner { view, clock, renewals, .. } = self.inner;
        let state = view.clock();
        let now = clock.now(state);
        let behind = Duration::from_millis(now.0.saturating_sub(state.0));
        let is_due = view.has_deadlines() && behind >= limits::TICK_INTERVAL;
        let has_failed = self.waiting_since.lock().is_some();
        if is_due || has_failed || renewals.due(now) {
            self.propose(&Command::Tick).await;
        }
    }

    async fn propose(&self, command: &Command) -> bool {
        self.waiting_since.lock().get_or_insert_with(time::now);
        let is_applied = propose(self.inner, command).await;
        self.waiting_since.lock().take_if(|_| is_applied);
        is_applied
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
