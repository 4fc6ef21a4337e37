//! Sends the leader's heartbeats. A follower pings too: it measures the round trips, keeps the
//! connections for an election open, and finds out whether a silent leader's process has ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::contacts::Contacts;
use super::followers::Followers;
use super::handover::{self, Own, Reason};
use super::voter::Voter;
use crate::options::NodeId;
use crate::peer::{Heartbeat, Peers, Pong};
use crate::status::Leadership;
use crate::types::{Core, LogId, Metrics};
use crate::wal::{VoteRecord, Wal};

/// What needs no hurry is done once in this many heartbeats.
const SELDOM: u32 = 10;

/// The task that sends heartbeats and pings.
pub(crate) struct Heartbeats {
    pub(crate) core: Core,
    pub(crate) wal: Wal,
    pub(crate) peers: Peers,
    pub(crate) contacts: Contacts,
    pub(crate) followers: Followers,
    pub(crate) voter: Arc<Voter>,
}

impl Heartbeats {
    /// Runs until the node stops.
    pub(crate) async fn run(self, mut leadership: watch::Receiver<Leadership>) {
        loop {
            let now = *leadership.borrow_and_update();
            self.followers.clear();
            let core_answered = Mutex::new(Instant::now());
            // All branches may be dropped, because a ping changes nothing.
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                () = self.lead(now.term, &core_answered), if now.is_leader => {}
                () = self.watch_core(&core_answered), if now.is_leader => return,
                () = self.follow(now.leader), if !now.is_leader => {}
            }
        }
    }

    fn ticks(&self) -> Interval {
        let mut ticks = tokio::time::interval(self.contacts.timeouts().heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks
    }

    async fn lead(&self, term: u64, core_answered: &Mutex<Instant>) {
        let vote = VoteRecord { term, node: *self.core.node_id(), committed: true };
        let mut ticks = self.ticks();
        let mut answers = FuturesUnordered::new();
        let mut has_appended = false;
        let mut given_up = None;
        let mut pauses = Pauses::new();
        loop {
            // Both branches are cancel safe: the requests stay in `answers`.
            tokio::select! {
                biased;
                Some((node, pong)) = answers.next() => {
                    if self.take_answer(node, term, pong) && !std::mem::replace(&mut has_appended, true) {
                        self.send_empty_appends().await;
                    }
                }
                _ = ticks.tick() => {
                    has_appended = false;
                    let is_leading = self.contacts.keeps_lead() && self.is_in_time(core_answered);
                    let followers = self.followers.observe(&self.core.metrics().borrow_watched());
                    answers.extend(followers.into_iter().map(|(node, acknowledged)| async move {
                        let heartbeat = Heartbeat { vote, is_leading, acknowledged };
                        (node, self.peers.heartbeat(node, &heartbeat).await)
                    }));
                    pauses.observe(&self.core.metrics().borrow_watched());
                    self.hand_over_if_needed(term, &pauses).await;
                    if self.contacts.is_given_up(term) {
                        self.step_down_if_late(term, *given_up.get_or_insert_with(Instant::now)).await;
                    }
                }
            }
        }
    }

    /// Returns whether the follower needs an append from openraft.
    fn take_answer(&self, node: NodeId, term: u64, pong: Option<Pong>) -> bool {
        let Some(pong) = pong else { return false };
        if pong.vote().is_some_and(|vote| vote.term > term) {
            return true; // the answer to the append makes this leader step down
        }
        self.contacts.answered(node, term);
        let Pong::Heartbeat(answer) = pong else { return self.contacts.keeps_lead() };
        if self.followers.report(node, &answer) {
            let membership = self.contacts.membership();
            let server = membership.membership().get_node(&node).map(|peer| peer.name.as_str());
            tracing::warn!(
                server,
                "a server has lost entries that it had stored, as if its disk was set back or damaged; sending them again"
            );
        }
        let is_informed = answer.vote.term == term
            && answer.vote.committed
            && answer.committed >= self.wal.committed();
        !is_informed && self.contacts.keeps_lead()
    }

    /// Makes openraft tell its vote and commit index to each follower that has not just got entries.
    async fn send_empty_appends(&self) {
        if let Err(fatal) = self.core.trigger().heartbeat().await {
            tracing::debug!(%fatal, "sent no heartbeat: openraft's core has stopped");
        }
    }

    /// Asks openraft's core for a sign of life again and again, so that heartbeats can't keep a
    /// leader in place that does no work. Returns when the core has stopped.
    async fn watch_core(&self, answered: &Mutex<Instant>) {
        while self.core.with_raft_state(|_| ()).await.is_ok() {
            *answered.lock() = Instant::now();
            // openraft accepts proposals only if a majority has answered its own requests.
            if self.contacts.keeps_lead() {
                self.send_empty_appends().await;
            }
            tokio::time::sleep(self.contacts.timeouts().heartbeat * SELDOM).await;
        }
    }

    fn is_in_time(&self, core_answered: &Mutex<Instant>) -> bool {
        let timeouts = self.contacts.timeouts();
        core_answered.lock().elapsed() < timeouts.heartbeat * SELDOM + timeouts.election.0 * 2
    }

    async fn hand_over_if_needed(&self, term: u64, pauses: &Pauses) {
        let trigger = self.core.trigger();
        let asked = if self.contacts.is_given_up(term) {
            // This only affects a leader that has removed itself. No later leader would call it.
            trigger.refresh_server_state(None, None).await
        } else if let Some((successor, reason)) = self.successor(pauses) {
            tracing::warn!(sync = ?self.wal.sync_time(), "{reason}; handing over");
            self.contacts.give_up(term);
            if reason == Reason::Stuck {
                // With the longest log, this node would win the next election too.
                self.contacts.stand_back();
            }
            trigger.transfer_leader(successor).await
        } else {
            Ok(())
        };
        if let Err(fatal) = asked {
            tracing::debug!(%fatal, "did not hand over: openraft's core has stopped");
        }
    }

    /// A leader that has begun to hand over takes no writes. If nobody takes over, it moves to the next term,
    /// so that it can be elected again.
    async fn step_down_if_late(&self, term: u64, given_up: Instant) {
        let timeouts = self.contacts.timeouts();
        if given_up.elapsed() >= timeouts.handover() + timeouts.election.1 {
            self.voter.take_term(&self.core, term + 1).await;
        }
    }

    fn successor(&self, pauses: &Pauses) -> Option<(NodeId, Reason)> {
        let own = Own {
            is_congested: self.wal.is_congested(),
            sync: self.wal.sync_time(),
            apply_pause: pauses.apply.since.elapsed(),
            commit_pause: pauses.commit.since.elapsed(),
        };
        let voters = self.contacts.membership().voter_ids().count();
        handover::successor(own, &self.followers.answering_voters(pauses.commit.since), voters)
    }

    async fn follow(&self, leader: Option<NodeId>) {
        if leader.is_some() {
            self.peers.close_prepared();
        }
        let mut ticks = self.ticks();
        let mut answers = FuturesUnordered::new();
        let mut asked = BTreeSet::new();
        let mut round = 0;
        loop {
            // Both branches are cancel safe: the requests stay in `answers`.
            tokio::select! {
                biased;
                Some(node) = answers.next() => {
                    asked.remove(&node);
                }
                _ = ticks.tick() => {
                    let due = self.due_pings(round == 0, ticks.period());
                    answers.extend(due.into_iter().filter(|node| asked.insert(*node)).map(|node| async move {
                        self.peers.measure(node).await;
                        node
                    }));
                    round = (round + 1) % SELDOM;
                }
            }
        }
    }

    /// The nodes that a follower pings.
    fn due_pings(&self, is_regular: bool, heartbeat: Duration) -> BTreeSet<NodeId> {
        let mut due = BTreeSet::new();
        if is_regular {
            due.extend(self.contacts.membership().voter_ids());
            // Only a voter needs connections to the others.
            if !due.remove(self.core.node_id()) {
                due.clear();
            }
        }
        let leader = self.contacts.leader();
        let leader =
            leader.filter(|leader| is_regular || leader.heard.elapsed() > heartbeat * 3 / 2);
        due.extend(leader.map(|leader| leader.vote.node));
        due
    }
}

/// Since when the next entry waits to be committed, and to be applied.
struct Pauses {
    commit: Pause,
    apply: Pause,
}

#[derive(Clone, Copy)]
struct Pause {
    last: Option<LogId>,
    since: Instant,
}

impl Pauses {
    fn new() -> Pauses {
        let none = Pause { last: None, since: Instant::now() };
        Pauses { commit: none, apply: none }
    }

    fn observe(&mut self, metrics: &Metrics) {
        self.commit.observe(metrics.local_committed, metrics.last_log_index);
        self.apply.observe(metrics.last_applied, metrics.local_committed.map(|last| last.index));
    }
}

impl Pause {
    fn observe(&mut self, last: Option<LogId>, goal: Option<u64>) {
        if last != self.last || last.map(|last| last.index) >= goal {
            *self = Pause { last, since: Instant::now() };
        }
    }
}
