//! The API of a running node.
//!
//! [`Raft`] holds the senders of the queues from which the node's tasks take requests; `start.rs`
//! creates the queues and the tasks. Most methods put a request into a queue and wait for the
//! answer. So if the future of such a method is dropped, the request may still be carried out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError};
use openraft::{ChangeMembers, ServerState};
use support::tasks::Tasks;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::barrier::Waiter;
use crate::error::{
    BarrierError, CallError, ConnectionRefusal, Fault, MembershipError, ProposeError,
};
use crate::healing::{DataFolder, Healer, Scrubber, Storage};
use crate::limits;
use crate::liveness::{Contacts, Follower, Followers, Timeouts, Voter};
use crate::machine::{Machine, StateMachine};
use crate::options::{NodeId, Options, Peer};
use crate::peer::{Halves, Listener, Peers};
use crate::propose::Proposal;
use crate::read_index::is_reached;
use crate::snapshot::SnapshotStore;
use crate::start::start;
use crate::status::{Leadership, Status};
use crate::types::{Core, Position, Types};
use crate::wal::Wal;

/// Answers the requests that other nodes send with [`Raft::call`].
pub trait Inbound: Send + Sync + 'static {
    /// Answers one request of node `from`. Up to 4,096 requests of one connection run at the same
    /// time; when the connection ends, their futures are dropped.
    fn call(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes>;

    /// Answers one request of a process that is not a node, sent with [`crate::Caller::call`]. Up
    /// to 8,192 requests of one connection run at the same time; an answer may be up to 256 MiB
    /// long. The future is dropped when the caller gives up or its connection ends.
    ///
    /// The future is polled on the runtime of the Raft node. Run slow work on another runtime,
    /// because slow work would delay heartbeats on this runtime.
    fn agent(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes>;

    /// Decides about a new connection. `credentials` are those of [`crate::Encryption::identify`], and
    /// `as_node` says whether the peer wants to take part in consensus. With `None`, this value answers
    /// the connection's requests.
    ///
    /// # Errors
    ///
    /// The reason for a refusal, which the peer receives.
    fn admit(
        &self,
        _credentials: &[u8],
        _as_node: bool,
    ) -> Result<Option<Admitted>, ConnectionRefusal> {
        Ok(None)
    }

    /// Decides about a connection of [`crate::Caller::open_stream`], instead of [`Inbound::admit`]. The
    /// node then neither counts nor closes it.
    ///
    /// # Errors
    ///
    /// The reason for a refusal, which the peer receives.
    fn admit_stream(&self, _credentials: &[u8]) -> Result<TakeStream, ConnectionRefusal> {
        Err(ConnectionRefusal("this node accepts no streams"))
    }
}

/// Receives a connection that [`Inbound::admit_stream`] has accepted.
pub type TakeStream = Box<dyn FnOnce(Halves) + Send>;

/// The terms of a connection that [`Inbound::admit`] has accepted.
pub struct Admitted {
    /// Answers the requests of this connection.
    pub inbound: Arc<dyn Inbound>,
    /// The connection is closed when this future returns.
    pub revoked: BoxFuture<'static, ()>,
}

/// A running node. Cheap to clone. It runs until [`Raft::stop`].
#[derive(Clone)]
pub struct Raft {
    pub(crate) inner: Arc<Inner>,
}

/// The parts of a running node.
pub(crate) struct Inner {
    pub(crate) options: Options,
    pub(crate) core: Core,
    pub(crate) wal: Wal,
    pub(crate) machine: Machine,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) peers: Peers,
    pub(crate) tasks: Tasks,
    pub(crate) proposals: mpsc::Sender<Proposal>,
    /// Limits the memory of pending proposals; one permit is 1 KiB.
    pub(crate) proposal_memory: Semaphore,
    pub(crate) barriers: mpsc::Sender<Waiter>,
    /// The position up to which the state machine has applied the log.
    pub(crate) applied: watch::Receiver<Position>,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) fault: watch::Sender<Option<String>>,
    pub(crate) contacts: Contacts,
    pub(crate) followers: Followers,
    pub(crate) voter: Arc<Voter>,
    pub(crate) healer: Arc<Healer>,
    pub(crate) scrubber: Arc<Scrubber>,
}

impl Raft {
    /// Starts a node: reads its log, applies the entries that are known to be committed, and only
    /// then accepts connections from `listener`.
    ///
    /// All tasks of the node run on the current tokio runtime. Give the node a runtime of its own
    /// with one thread. The node's tasks are short and wake one another, and on such a runtime no
    /// other work can delay a heartbeat.
    ///
    /// # Errors
    ///
    /// The folder is in use, a single voter has lost entries (the error names file and offset),
    /// the state machine fails, or the options contradict each other.
    pub async fn start(
        options: Options,
        listener: Listener,
        machine: impl StateMachine,
        inbound: Arc<dyn Inbound>,
    ) -> Result<Raft, Fault> {
        if options.node == 0 {
            return Err(Fault("the number of a node is never 0".to_owned()));
        }
        let storage =
            Storage::open(&options, DataFolder::of_node(&options.dir), Ok(machine.position()))
                .await?;
        Raft::start_on(storage, options, listener, machine, inbound).await
    }

    /// Like [`Raft::start`], for an application that has opened the files with the same options, so that those of
    /// its state machine are healed too.
    ///
    /// # Errors
    ///
    /// The state machine fails, or the options contradict each other.
    pub async fn start_on(
        storage: Storage,
        options: Options,
        listener: Listener,
        machine: impl StateMachine,
        inbound: Arc<dyn Inbound>,
    ) -> Result<Raft, Fault> {
        if options.node == 0 {
            storage.close().await;
            return Err(Fault("the number of a node is never 0".to_owned()));
        }
        let tasks = storage.tasks.clone();
        let started = start(storage, options, listener, machine, inbound).await;
        match started {
            Ok(inner) => Ok(Raft { inner: Arc::new(inner) }),
            Err(fault) => {
                tasks.stop_tasks().await;
                Err(fault)
            }
        }
    }

    /// Creates a cluster from new nodes. `voters` must contain all these nodes, including this
    /// node.
    ///
    /// # Errors
    ///
    /// [`MembershipError::Refused`] if this node belongs to a cluster already, or is not in
    /// `voters`.
    pub async fn bootstrap(&self, voters: BTreeMap<NodeId, Peer>) -> Result<(), MembershipError> {
        let voters = voters.into_iter().map(|(node, peer)| (node, Arc::new(peer)));
        match self.inner.core.initialize(voters.collect::<BTreeMap<_, _>>()).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                Err(MembershipError::Refused("this node belongs to a cluster already".to_owned()))
            }
            Err(RaftError::APIError(InitializeError::NotInMembers(_))) => {
                let what = format!("node {} is not among the voters", self.inner.options.node);
                Err(MembershipError::Refused(what))
            }
            Err(RaftError::APIError(InitializeError::InvalidMembership(error))) => {
                Err(MembershipError::Refused(error.to_string()))
            }
            Err(RaftError::Fatal(_)) => Err(MembershipError::Stopped),
        }
    }

    /// Whether this node has or has had a log or a vote. Such a node must not be bootstrapped.
    pub fn is_bootstrapped(&self) -> bool {
        let (_, last) = self.inner.wal.ends();
        last.is_some()
            || self.inner.wal.vote().is_some_and(|vote| vote.term > 0)
            || self.is_refilling()
    }

    /// Appends an entry of at most 66 MiB to the replicated log. Returns the state machine's reply
    /// when the entry is committed and applied on this node. Only the leader accepts proposals.
    ///
    /// If there is no leader, or if no majority has confirmed this node as the new leader yet, the
    /// method tries again for up to a second. If the leader loses its majority after it has
    /// appended the entry, the method waits until the leader has a majority again or another node
    /// is elected. So the caller needs a timeout. If the future is dropped, the entry may still be
    /// applied.
    ///
    /// # Errors
    ///
    /// [`ProposeError`] tells whether the entry may have been applied.
    pub async fn propose(&self, payload: Bytes) -> Result<Bytes, ProposeError> {
        let size = payload.len();
        if size > limits::ENTRY_BYTES_MAX {
            let what = format!("{size} bytes, more than {}", limits::ENTRY_BYTES_MAX);
            return Err(ProposeError::NotApplied(what));
        }
        let kib = u32::try_from(limits::PROPOSAL_KIB_MAX.min(size / 1024 + 1)).unwrap_or(u32::MAX);
        let _memory = self
            .inner
            .proposal_memory
            .acquire_many(kib)
            .await
            .map_err(|_closed| ProposeError::Stopped)?;
        let grace = Instant::now() + limits::LEADER_GRACE;
        loop {
            let (reply, answer) = oneshot::channel();
            let proposal = Proposal { payload: payload.clone(), reply };
            let sent = self.inner.proposals.send(proposal).await;
            sent.map_err(|_closed| ProposeError::Stopped)?;
            match answer.await {
                Ok(Err(ProposeError::NotLeader { leader: None })) if Instant::now() < grace => {
                    tokio::time::sleep(limits::LEADER_RETRY).await;
                }
                Ok(result) => return result,
                Err(_closed) => return Err(ProposeError::Stopped),
            }
        }
    }

    /// Waits until this node has applied every entry that was committed before the call, no matter
    /// which node the entry was proposed on. A read of the state machine after this barrier is
    /// linearizable. A read barrier works on followers too.
    ///
    /// # Errors
    ///
    /// [`BarrierError`]. The caller may always try again, on any node.
    pub async fn read_barrier(&self, limit: Duration) -> Result<(), BarrierError> {
        let until = Instant::now() + limit;
        let index = loop {
            let (waiter, index) = oneshot::channel();
            let sent = self.inner.barriers.send(waiter).await;
            sent.map_err(|_closed| BarrierError::Stopped)?;
            match timeout_at(until, index).await {
                Ok(Ok(Some(index))) => break index,
                Ok(Ok(None)) if Instant::now() + limits::LEADER_RETRY < until => {
                    tokio::time::sleep(limits::LEADER_RETRY).await;
                }
                Ok(Ok(None)) | Err(_) => return Err(BarrierError::NoLeader),
                Ok(Err(_closed)) => return Err(BarrierError::Stopped),
            }
        };
        failpoint!("barrier.index.before_wait");
        let reaches = |position: &Position| is_reached(index, position.applied);
        if reaches(&self.inner.applied.borrow()) {
            return Ok(());
        }
        let mut applied = self.inner.applied.clone();
        let reached = applied.wait_for(reaches);
        match timeout_at(until, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_closed)) => Err(BarrierError::Stopped),
            Err(_elapsed) => Err(BarrierError::Timeout),
        }
    }

    /// Sends a request to another node's [`Inbound`] and waits for the answer. The request and the
    /// answer may have 66 and 8 MiB. If the connection falls silent, this waits on until
    /// another node leads.
    ///
    /// # Errors
    ///
    /// [`CallError::NotSent`] if the node certainly did not receive the request, else
    /// [`CallError::Unknown`].
    pub async fn call(
        &self,
        to: NodeId,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        self.inner.peers.call(to, request, limit).await
    }

    /// Connects to `node` at `address` instead of its address in the membership. With `None`, the
    /// address in the membership is used again. A cluster needs this when all its nodes restart
    /// with new addresses: the nodes can't commit a new membership before they can connect to each
    /// other.
    pub fn redirect(&self, node: NodeId, address: Option<String>) {
        self.inner.peers.redirect(node, address);
    }

    /// Sends further requests to other nodes over new connections, for example because this node has new
    /// credentials. Requests that are under way finish on the old ones.
    pub fn reconnect(&self) {
        self.inner.peers.reconnect();
    }

    /// Returns a receiver that has the current status and is notified of each change. The status
    /// changes several times for each entry, so a task that only needs the leader or the term
    /// should use [`Raft::leadership`].
    pub fn status(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    /// Returns a receiver that has the current leader and term and is notified of each change.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// The leader, as far as this node knows, and whether this node considers itself the leader.
    /// This method is cheaper than [`Raft::now`], which copies the whole status.
    pub fn leader(&self) -> (Option<NodeId>, bool) {
        let Leadership { leader, is_leader, .. } = *self.inner.leadership.borrow();
        (leader, is_leader)
    }

    /// A copy of the current status.
    pub fn now(&self) -> Status {
        self.inner.status.borrow().clone()
    }

    /// The current term, if this node is the leader and a majority answered it within
    /// [`Timeouts::answer`]; else `None`. This is for tasks that only the leader runs. Another node may
    /// have become the leader meanwhile, so the state machine has to validate the proposals of such
    /// a task.
    pub fn confirmed_leader(&self) -> Option<u64> {
        self.inner.contacts.confirmed_term()
    }

    /// On the leader: for each other member, the time since it last answered a heartbeat or a
    /// replication request. Members that have never answered are missing. Empty on other nodes.
    pub fn contacts(&self) -> BTreeMap<NodeId, Duration> {
        self.inner.contacts.silences()
    }

    /// On the leader: how well each other member keeps up. Empty on other nodes.
    pub fn followers(&self) -> BTreeMap<NodeId, Follower> {
        self.inner.followers.all()
    }

    /// The present timeouts, and the measurements that they follow.
    pub fn timeouts(&self) -> Timeouts {
        self.inner.contacts.timeouts()
    }

    /// How many elections in the last minute replaced a leader that had neither stopped nor handed over.
    pub fn recent_elections(&self) -> usize {
        self.inner.contacts.recent_elections()
    }

    /// The term and the index of the last entry in the log, by which logs are compared.
    pub fn last_entry(&self) -> Option<(u64, u64)> {
        let (purged, last) = self.inner.wal.ends();
        last.or(purged).map(|entry| (entry.term, entry.index))
    }

    /// Whether this node may have lost entries that it had acknowledged, and doesn't have them back yet.
    pub fn is_refilling(&self) -> bool {
        self.inner.voter.is_refilling()
    }

    /// The time since this node last had contact with a leader or, if it was the leader itself,
    /// with a majority. Zero if this node is the leader and has a majority. `None` if this node had
    /// no such contact since its start.
    pub fn leader_contact(&self) -> Option<Duration> {
        if self.confirmed_leader().is_some() {
            return Some(Duration::ZERO);
        }
        self.inner.contacts.last_contact().map(|contact| contact.elapsed())
    }

    /// Adds a learner, a member without a vote. Returns when the change is committed. At that time,
    /// the learner's log may be incomplete: [`Status::matched`] shows when the learner has enough
    /// of the log to become a voter.
    ///
    /// # Errors
    ///
    /// [`MembershipError`]. It is not an error if `id` is already a member: the call then succeeds,
    /// and the member keeps its address and name. To change the address or the name, use
    /// [`Raft::update_peer`].
    pub async fn add_learner(&self, id: NodeId, peer: Peer) -> Result<(), MembershipError> {
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(id, Arc::new(peer))])), true).await
    }

    /// Replaces name and address of a member. Returns when the change is committed.
    ///
    /// # Errors
    ///
    /// [`MembershipError`].
    pub async fn update_peer(&self, id: NodeId, peer: Peer) -> Result<(), MembershipError> {
        self.change(ChangeMembers::SetNodes(BTreeMap::from([(id, Arc::new(peer))])), true).await
    }

    /// Makes exactly these members the voters, by way of a joint configuration. New voters must be
    /// learners already; members that lose their vote stay as learners. Returns when the final
    /// configuration is committed.
    ///
    /// # Errors
    ///
    /// After [`MembershipError::Unknown`], or when the future is dropped, the joint configuration
    /// may still be in effect. The same call on the leader completes the change, and so does
    /// [`Raft::settle`].
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), MembershipError> {
        self.change(ChangeMembers::ReplaceAllVoters(voters), true).await
    }

    /// Completes a change of voters that was interrupted ([`Status::joint`]), for example because
    /// the leader died: the new set of voters takes effect, and members that lose their vote stay
    /// as learners. Does nothing if there is no such change.
    ///
    /// # Errors
    ///
    /// [`MembershipError`].
    pub async fn settle(&self) -> Result<(), MembershipError> {
        if !self.now().joint {
            return Ok(());
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new()), true).await
    }

    /// Removes a member, whether it is a voter or a learner. Returns when the change is committed.
    ///
    /// # Errors
    ///
    /// [`MembershipError::Refused`] for the last voter. [`MembershipError::InProgress`] if an
    /// unfinished change removes the vote of this leader: complete that change with
    /// [`Raft::settle`] first.
    pub async fn remove(&self, id: NodeId) -> Result<(), MembershipError> {
        let only = BTreeSet::from([id]);
        let status = self.now();
        if self.loses_vote() {
            return Err(MembershipError::InProgress);
        }
        if *status.voters == only {
            return Err(MembershipError::Refused(format!("node {id} is the last voter")));
        }
        let change = if status.voters.contains(&id) {
            ChangeMembers::RemoveVoters(only)
        } else {
            ChangeMembers::RemoveNodes(only)
        };
        self.change(change, false).await
    }

    /// Transfers the leadership to `to` or, if that is `None`, to the voter whose log is the most
    /// up to date. Returns when this node has noticed that another node is the leader.
    ///
    /// # Errors
    ///
    /// [`MembershipError::Unknown`] if the transfer takes much longer than an election should.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<(), MembershipError> {
        let status = self.now();
        if !status.is_leader {
            return Err(MembershipError::NotLeader { leader: status.leader });
        }
        let others = status.voters.iter().filter(|id| **id != status.node);
        let furthest = others.max_by_key(|id| status.matched.get(id).copied());
        let to = to.or(furthest.copied());
        let to = to.filter(|to| *to != status.node && status.voters.contains(to));
        let nobody = || MembershipError::Refused("there is no such other voter".to_owned());
        let to = to.ok_or_else(nobody)?;
        failpoint!("leader.transfer.before");
        let asked = self.inner.core.trigger().transfer_leader(to).await;
        asked.map_err(|_fatal| MembershipError::Stopped)?;
        let mut changes = self.leadership();
        let led = |now: &Leadership| now.leader.is_some_and(|leader| leader != status.node);
        let timeouts = self.timeouts();
        match timeout(timeouts.handover() + timeouts.answer * 3, changes.wait_for(led)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_closed)) => Err(MembershipError::Stopped),
            Err(_elapsed) => {
                Err(MembershipError::Unknown(format!("node {to} did not take over in time")))
            }
        }
    }

    /// Takes a snapshot that includes everything applied so far, unless the newest snapshot
    /// includes the same. Returns the index of the last entry in the newest snapshot.
    ///
    /// # Errors
    ///
    /// The node is stopping or has a fault.
    pub async fn snapshot(&self) -> Result<u64, Fault> {
        let wanted = self.now().applied;
        if wanted == 0 || self.now().snapshot >= wanted {
            return Ok(self.now().snapshot);
        }
        let stopped = |what: String| Fault(format!("no snapshot: {what}"));
        self.inner.core.trigger().snapshot().await.map_err(|e| stopped(e.to_string()))?;
        let mut status = self.status();
        let taken = status.wait_for(|status| status.snapshot >= wanted).await;
        taken.map(|status| status.snapshot).map_err(|_closed| stopped("node stopped".to_owned()))
    }

    /// The fault that made this node stop working, such as a failed disk or damaged data; `None`
    /// while the node works. A fault is never cleared: the process should end after a fault.
    pub fn fault(&self) -> watch::Receiver<Option<String>> {
        self.inner.fault.subscribe()
    }

    /// Stops the node. When this method returns, everything that was queued for the log is written,
    /// and all tasks and threads have ended. The method may be called more than once.
    pub async fn stop(&self) {
        let Inner { core, wal, machine, snapshots, tasks, options, .. } = &*self.inner;
        tracing::info!(node = options.node, "stopping raft");
        if let Err(error) = core.shutdown().await {
            tracing::warn!(%error, "openraft's core did not stop cleanly");
        }
        tasks.stop_tasks().await;
        self.inner.scrubber.join().await;
        // A task that has just ended may have left its write of the history to a thread. This waits for it, or does it instead.
        self.inner.healer.history.update(|_| ()).await;
        snapshots.close().await;
        wal.stop().await;
        machine.stop().await;
        tasks.join_threads().await;
        tracing::info!(node = options.node, "raft stopped");
    }

    /// Changes the membership. With `retain`, members that lose their vote stay as learners.
    async fn change(
        &self,
        members: ChangeMembers<NodeId, Arc<Peer>>,
        retain: bool,
    ) -> Result<(), MembershipError> {
        failpoint!("membership.change.before");
        // A change takes effect once it is in the log, so a leader whose majority is silent begins none.
        let is_unconfirmed = self.now().is_leader && self.confirmed_leader().is_none();
        if is_unconfirmed || self.leads_after_removal() {
            return Err(MembershipError::NotLeader { leader: None });
        }
        let changed = self.inner.core.change_membership(members, retain).await;
        failpoint!("membership.change.after");
        match changed {
            Ok(response) => {
                self.await_membership(response.log_id.index).await;
                Ok(())
            }
            Err(RaftError::APIError(error)) => Err(membership_error(error)),
            Err(RaftError::Fatal(_)) => Err(MembershipError::Stopped),
        }
    }

    /// Waits until the metrics show a committed change. openraft may answer before it publishes them, and the guards of
    /// the next change would then let a leader that has removed itself remove another member.
    async fn await_membership(&self, index: u64) {
        let mut metrics = self.inner.core.metrics();
        loop {
            let shown = *metrics.borrow_watched().committed_membership_config.log_id();
            // A node that has stopped begins no other change.
            if shown.is_some_and(|shown| shown.index >= index) || metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether an unfinished change removes this node's vote. If such a leader began to remove
    /// another member, the leader could lose its own membership before that removal is complete.
    fn loses_vote(&self) -> bool {
        let metrics = self.inner.core.metrics();
        let metrics = metrics.borrow_watched();
        match &metrics.membership_config.membership().get_joint_config()[..] {
            [old, .., new] => old.contains(&metrics.id) && !new.contains(&metrics.id),
            _ => false,
        }
    }

    /// Whether this node still leads a cluster of which it is no longer a member. Such a leader
    /// steps down by itself soon. Until then, openraft accepts no change of the membership from
    /// this node.
    fn leads_after_removal(&self) -> bool {
        let metrics = self.inner.core.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let is_member = members.get_node(&metrics.id).is_some()
            || metrics.committed_membership_config.voter_ids().any(|id| id == metrics.id);
        metrics.state == ServerState::Leader && !is_member
    }
}

fn membership_error(error: ClientWriteError<Types>) -> MembershipError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            MembershipError::NotLeader { leader: forward.leader_id }
        }
        ClientWriteError::LogEntryDiscarded(_) => {
            MembershipError::Unknown("leadership was lost meanwhile".to_owned())
        }
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)) => {
            MembershipError::InProgress
        }
        error @ (ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_)) => MembershipError::Refused(error.to_string()),
    }
}
