//! Sends requests to peers: keeps their addresses and connections, and implements the network
//! interface through which openraft reaches them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use support::tasks::Tasks;
use support::transport::Encryption;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::connection::Connection;
use super::control::{self, ControlOptions, Request};
use super::frame::Kind;
use super::messages::{
    self, AppendResponseBody, Hello, PROTOCOL, Purpose, TransferResponseBody, VoteResponseBody,
};
use super::pre_vote::PreVote;
use super::replication::Session;
use super::{frame, snapshot};
use crate::codec;
use crate::error::CallError;
use crate::limits::{CONTROL_PENDING, CONTROL_QUEUE, SNAPSHOT_CATCH_UP};
use crate::options::{NodeId, Peer};
use crate::snapshot::SnapshotFolder;
use crate::types::{self, LeaderId, Types, Vote};
use crate::wal::{LogPosition, VoteRecord};

/// Pauses between attempts to reach an unreachable peer; the last pause is repeated.
const BACKOFF_MS: [u64; 4] = [50, 100, 200, 400];

type Rpc<T> = Result<T, RPCError<Types>>;
type Snapshot = openraft::type_config::alias::SnapshotOf<Types, Arc<SnapshotFolder>>;

/// How this node identifies itself to its peers, and the options of its connections.
pub(crate) struct Identity {
    pub(crate) node: NodeId,
    pub(crate) cluster: String,
    /// The encryption of the connections.
    pub(crate) wire: Option<Arc<dyn Encryption>>,
    /// Maximum number of replication requests in flight to one peer.
    pub(crate) window: usize,
    /// A connection is closed if the peer does not answer for this long.
    pub(crate) patience: Duration,
    /// The candidate to which this node granted its last pre-vote. The candidate may be this node.
    pub(crate) pre_vote: Arc<PreVote>,
}

/// The addresses of the peers, and the control connections to them. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    identity: Identity,
    tasks: Tasks,
    state: Mutex<State>,
    /// The leader sends every commit index up to this one to the followers at once, instead of with
    /// the next entries.
    urgent: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    /// Addresses from the membership.
    addresses: BTreeMap<NodeId, String>,
    /// Addresses that the application has set instead.
    redirects: BTreeMap<NodeId, String>,
    /// The queues of the control connections.
    controls: BTreeMap<NodeId, mpsc::Sender<Request>>,
    /// How many snapshots are being sent to peers, and when the last transfer ended.
    sending: usize,
    sent_at: Option<Instant>,
}

/// While this value exists, a snapshot counts as being sent.
struct SendingSnapshot(Peers);

impl SendingSnapshot {
    fn begin(peers: &Peers) -> SendingSnapshot {
        peers.inner.state.lock().sending += 1;
        SendingSnapshot(peers.clone())
    }
}

impl Drop for SendingSnapshot {
    fn drop(&mut self) {
        let mut state = self.0.inner.state.lock();
        state.sending -= 1;
        state.sent_at = Some(Instant::now());
    }
}

impl Peers {
    pub(crate) fn new(identity: Identity, tasks: Tasks) -> Peers {
        let state = Mutex::new(State::default());
        Peers { inner: Arc::new(Inner { identity, tasks, state, urgent: watch::Sender::new(0) }) }
    }

    /// Whether a peer is receiving a snapshot, or received one so recently that the peer still
    /// needs the log entries after the snapshot.
    pub(crate) fn need_log(&self) -> bool {
        let state = self.inner.state.lock();
        state.sending > 0 || state.sent_at.is_some_and(|at| at.elapsed() < SNAPSHOT_CATCH_UP)
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.inner.identity
    }

    /// The candidate to which this node granted its last pre-vote.
    pub(crate) fn pre_vote(&self) -> Arc<PreVote> {
        Arc::clone(&self.identity().pre_vote)
    }

    /// Makes this leader send every commit index up to `index` to the followers at once, instead of
    /// with the next entries. `index` may be committed later than this call.
    pub(crate) fn send_commit_now(&self, index: u64) {
        self.inner.urgent.send_if_modified(|urgent| {
            let later = index > *urgent;
            *urgent = index.max(*urgent);
            later
        });
    }

    /// Stores the address of a node from the membership.
    pub(crate) fn set_address(&self, node: NodeId, address: &str) {
        let mut state = self.inner.state.lock();
        if state.addresses.get(&node).is_none_or(|known| known != address) {
            state.addresses.insert(node, address.to_owned());
        }
    }

    /// Stores the addresses of all members.
    pub(crate) fn set_addresses(&self, members: &BTreeMap<NodeId, Peer>) {
        for (node, peer) in members {
            self.set_address(*node, &peer.address);
        }
    }

    /// Connects to a node at `address` instead of its address in the membership. With `None`, the
    /// address in the membership is used again.
    pub(crate) fn redirect(&self, node: NodeId, address: Option<String>) {
        let mut state = self.inner.state.lock();
        match address {
            Some(address) => drop(state.redirects.insert(node, address)),
            None => drop(state.redirects.remove(&node)),
        }
    }

    /// Forgets the control connections. Each one closes when its last request is answered.
    pub(crate) fn reconnect(&self) {
        self.inner.state.lock().controls.clear();
    }

    /// Opens a connection to a peer.
    pub(super) async fn connect(&self, to: NodeId, purpose: Purpose) -> io::Result<Connection> {
        let address = {
            let state = self.inner.state.lock();
            state.redirects.get(&to).or_else(|| state.addresses.get(&to)).cloned()
        };
        let unknown = || io::Error::other(format!("the address of node {to} is not known"));
        let address = address.ok_or_else(unknown)?;
        let Identity { node, cluster, wire, .. } = self.identity();
        let hello =
            Hello { protocol: PROTOCOL, cluster: cluster.clone(), from: *node, to, purpose };
        Connection::connect(wire.as_deref(), &address, &hello).await
    }

    /// Sends a request over the control connection and waits for the answer.
    pub(super) async fn request(
        &self,
        to: NodeId,
        kind: Kind,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        control::ask(&self.control(to), Request::new(kind, body), format!("node {to}"), limit).await
    }

    /// Sends a request of the application.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        request: Bytes,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        self.request(to, Kind::Call, request, limit).await
    }

    /// Requests the read index of `leader`, and sends this node's last vote with the request.
    /// `None` if that node is not a leader with a majority.
    ///
    /// A leader with an older version of this program sends an index without a term. The result
    /// then has the highest possible term, so that the reader waits until it has applied the entry
    /// at this index: see [`crate::read_index::is_reached`].
    pub(crate) async fn read_index(
        &self,
        leader: NodeId,
        vote: Option<VoteRecord>,
        limit: Duration,
    ) -> Result<Option<LogPosition>, CallError> {
        let body = vote.map_or_else(Vec::new, |vote| codec::encode(&vote));
        let answer = self.request(leader, Kind::ReadIndex, Bytes::from(body), limit).await?;
        match messages::decode(&answer).map_err(|e| CallError::Unknown(e.to_string()))? {
            messages::ReadIndex::Position(position) => Ok(Some(position)),
            messages::ReadIndex::At(index) => Ok(Some(LogPosition { term: u64::MAX, index })),
            messages::ReadIndex::NotLeader => Ok(None),
        }
    }

    /// Requests the last vote of `node`; `None` if that node does not answer. If many requests to
    /// that node are waiting, this method returns `None` at once, because a further request could
    /// delay the votes of an election.
    pub(crate) async fn vote(&self, node: NodeId, limit: Duration) -> Option<VoteRecord> {
        if self.control(node).capacity() < CONTROL_QUEUE / 2 {
            return None;
        }
        let answer = self.request(node, Kind::Ping, Bytes::new(), limit).await.ok()?;
        messages::decode(&answer).ok()
    }

    /// The queue of the control connection to a node. Starts the task for the connection if there
    /// is none.
    fn control(&self, to: NodeId) -> mpsc::Sender<Request> {
        let mut state = self.inner.state.lock();
        if let Some(queue) = state.controls.get(&to) {
            return queue.clone();
        }
        let (queue, requests) = mpsc::channel(CONTROL_QUEUE);
        state.controls.insert(to, queue.clone());
        drop(state);
        let (patience, last_contact) = (self.identity().patience, Arc::default());
        let options =
            ControlOptions { patience, pending: CONTROL_PENDING, idle: None, last_contact };
        let peers = self.clone();
        let connect = move || {
            let peers = peers.clone();
            async move { peers.connect(to, Purpose::Control).await }
        };
        self.inner.tasks.spawn_until_shutdown(control::run(connect, options, requests));
        queue
    }
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Network;

    async fn new_client(&mut self, target: NodeId, node: &Arc<Peer>) -> Network {
        self.set_address(target, &node.address);
        Network { peers: self.clone(), target, stream: None, control_only: false }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Arc<Peer>) -> Network {
        self.set_address(target, &node.address);
        Network { peers: self.clone(), target, stream: None, control_only: true }
    }
}

/// Sends openraft's requests to one peer.
pub(crate) struct Network {
    peers: Peers,
    target: NodeId,
    /// The replication connection, which outlives the sessions on it.
    stream: Option<Connection>,
    /// Whether appends go over the control connection, as heartbeats do.
    control_only: bool,
}

impl Network {
    async fn request(&self, kind: Kind, body: Bytes, option: &RPCOption) -> Rpc<Bytes> {
        let answer = self.peers.request(self.target, kind, body, option.soft_ttl()).await;
        answer.map_err(|error| match error {
            CallError::NotSent(what) => RPCError::Unreachable(Unreachable::from_string(what)),
            CallError::Unknown(what) => RPCError::Network(NetworkError::from_string(what)),
        })
    }

    /// openraft's error for an append that was not answered within the time `after`.
    fn timeout(&self, after: Duration) -> RPCError<Types> {
        RPCError::Timeout(Timeout {
            action: openraft::RPCTypes::AppendEntries,
            id: self.peers.identity().node,
            target: self.target,
            timeout: after,
        })
    }

    /// Sends one append over the control connection.
    async fn append_alone(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: &RPCOption,
    ) -> Rpc<AppendEntriesResponse<Types>> {
        let mut body = bytes::BytesMut::new();
        messages::put_append(request, &mut body);
        let answer = self.request(Kind::Append, body.freeze(), option).await?;
        let body: AppendResponseBody = decode(&answer)?;
        Ok(messages::append_response(body))
    }

    /// Starts a session on the replication connection. Opens the connection if there is none.
    ///
    /// Before the method opens a connection, it waits for the first request. openraft delays this
    /// request after a failure. Without the wait, the node would try to reach a dead peer without
    /// any pause.
    async fn session<S>(
        &mut self,
        mut input: S,
        option: RPCOption,
    ) -> Rpc<BoxStream<'_, Rpc<StreamAppendResult<Types>>>>
    where
        S: futures::Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let mut first = None;
        if self.stream.is_none() {
            first = input.next().await;
            if first.is_none() {
                return Ok(Box::pin(futures::stream::empty()));
            }
            let opened = self.peers.connect(self.target, Purpose::Replication).await;
            self.stream = Some(opened.map_err(|e| RPCError::Unreachable(Unreachable::new(&e)))?);
        }
        // openraft's timeout is for heartbeats. A request with entries also waits for a disk.
        let patience = option.soft_ttl().max(self.peers.identity().patience);
        let late = self.timeout(patience);
        let window = self.peers.identity().window;
        let urgent = self.peers.inner.urgent.subscribe();
        let mut session = Session::new(&mut self.stream, input, window, (patience, late), urgent);
        if let Some(first) = first {
            session.put(first);
        }
        Ok(Box::pin(futures::stream::unfold(session, Session::step)))
    }
}

impl RaftNetworkV2<Types> for Network {
    type SnapshotData = Arc<SnapshotFolder>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Rpc<AppendEntriesResponse<Types>> {
        self.append_alone(rpc, &option).await
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<StreamAppendResult<Types>>>>>
    where
        S: futures::Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        if self.control_only {
            openraft::network::stream_append_sequential(self, input, option)
        } else {
            Box::pin(self.session(input, option))
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        failpoint!("vote.ask.before");
        let body = codec::to_bytes(&messages::vote_request_body(&rpc));
        let answer = self.request(Kind::Vote, body, &option).await?;
        let body: VoteResponseBody = decode(&answer)?;
        Ok(messages::vote_response(&body))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<Types>> {
        let LeaderId { term, voted_for } = rpc.vote.leader_id;
        let pre_vote = &self.peers.identity().pre_vote;
        if !pre_vote.grant(voted_for, term) {
            let what = format!("this node granted its pre-vote for term {term} to another node");
            return Err(RPCError::Unreachable(Unreachable::from_string(what)));
        }
        let body = codec::to_bytes(&messages::vote_request_body(&rpc));
        let answer = self.request(Kind::PreVote, body, &option).await?;
        let response = messages::vote_response(&decode(&answer)?);
        // This node's log lags behind that of the peer, so this node can't win the election. Let it
        // grant its pre-vote to another node.
        if !response.vote_granted && response.last_log_id > rpc.last_log_id {
            pre_vote.withdraw(voted_for);
        }
        Ok(response)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let opened = self.peers.connect(self.target, Purpose::Snapshot).await;
        let connection = opened.map_err(|e| StreamingError::Unreachable(Unreachable::new(&e)))?;
        let _sending = SendingSnapshot::begin(&self.peers);
        let sent = snapshot::send(connection, types::vote_record(&vote), snapshot.snapshot);
        // Dropping `sent` closes the connection; then the receiver removes the incomplete snapshot.
        let answer = tokio::select! {
            answer = sent => answer,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match answer {
            Ok(vote) => Ok(SnapshotResponse::new(types::vote(vote))),
            Err(error) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<Types>> {
        let body = codec::to_bytes(&messages::transfer_request_body(&req));
        let answer = self.request(Kind::Transfer, body, &option).await?;
        Ok(match decode(&answer)? {
            TransferResponseBody::Done => Ok(()),
            TransferResponseBody::VoteChanged { expected, actual } => {
                let (expected, actual) = (types::vote(expected), types::vote(actual));
                Err(TransferLeaderError::VoteChanged { expected, actual })
            }
            TransferResponseBody::LogNotFlushed { expected, actual } => {
                let (expected, actual) = (expected.map(types::log_id), actual.map(types::log_id));
                Err(TransferLeaderError::LogNotFlushed { expected, actual })
            }
        })
    }

    fn backoff(&self) -> Option<Backoff> {
        let last = std::iter::repeat(BACKOFF_MS[BACKOFF_MS.len() - 1]);
        Some(Backoff::new(BACKOFF_MS.into_iter().chain(last).map(Duration::from_millis)))
    }
}

/// Decodes the body of an answer.
fn decode<T: serde::de::DeserializeOwned>(body: &[u8]) -> Rpc<T> {
    messages::decode(body).map_err(|e| RPCError::Network(NetworkError::new(&e)))
}

/// Converts an error of the connection for openraft.
pub(super) fn network_error(error: &io::Error) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(error))
}

/// Queues one append on a connection; returns its sequence number.
pub(super) fn put_append(connection: &mut Connection, request: AppendEntriesRequest<Types>) -> u64 {
    let seq = connection.take_seq();
    frame::put_with(&mut connection.out, Kind::Append, seq, |out| {
        messages::put_append(request, out);
    });
    seq
}
