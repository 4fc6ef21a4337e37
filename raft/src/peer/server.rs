//! Accepts the connections of peers and agents, and serves the requests of peers.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::{BoxFuture, Either, ready};
use futures::stream::{FuturesOrdered, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use openraft::raft::{AppendEntriesRequest, TransferLeaderError};
use support::tasks::{Tasks, blocking};
use support::transport::Encryption;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Duration, sleep_until, timeout};

use super::agents::Agents;
use super::connection::{Connection, Receipts, send, timed_out};
use super::frame::{self, Frame, Kind, malformed};
use super::listener::{Incoming, Listener};
use super::messages::{
    self, HealingRequest, Hello, Inquiry, Purpose, SnapshotHead, TransferResponseBody,
    VoteRequestBody,
};
use super::supply::Supplier;
use crate::codec;
use crate::handle::{Admitted, Inbound};
use crate::healing::{Guard, Room};
use crate::limits::{
    CALL_BYTES_MAX, CONNECTIONS_MAX, CONTROL_PENDING, SNAPSHOT_STALL, STREAM_PENDING,
};
use crate::liveness::{Contacts, Voter};
use crate::options::NodeId;
use crate::read_index::ReadIndex;
use crate::snapshot::{ListedFile, SnapshotStore};
use crate::types::{self, Core, Types};
use crate::wal::{LogPosition, VoteRecord, Wal};

/// Pause after a failed `accept`, for example because the process has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Pause before a snapshot is refused for lack of room, because the leader sends it again at once.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(2);

const LACKS_VOTE: &str =
    "this node has lost its last vote, and first has to ask the others for the term";

type Snapshot =
    openraft::type_config::alias::SnapshotOf<Types, Arc<crate::snapshot::SnapshotFolder>>;
type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;

/// Everything that the connections need to serve requests. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) node: NodeId,
    pub(crate) cluster: Arc<str>,
    /// The encryption of the connections.
    pub(crate) wire: Option<Arc<dyn Encryption>>,
    pub(crate) core: Core,
    /// Finds the read index that followers request.
    pub(crate) reads: ReadIndex,
    pub(crate) inbound: Arc<dyn Inbound>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) agents: Agents,
    pub(crate) wal: Wal,
    pub(crate) voter: Arc<Voter>,
    pub(crate) contacts: Contacts,
    pub(crate) guard: Arc<Guard>,
    pub(crate) room: Arc<Room>,
    pub(crate) supplier: Arc<Supplier>,
}

impl Server {
    /// Accepts connections until the node stops.
    pub(crate) async fn run(self, mut listener: Listener, tasks: Tasks) {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        loop {
            let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
            match listener.accept().await {
                Ok((incoming, address)) => {
                    let served = self.clone().connection(incoming, permit).map(move |ended| {
                        tracing::debug!(%address, ?ended, "peer connection ended");
                    });
                    tasks.spawn_until_shutdown(served);
                }
                Err(error) => {
                    tracing::warn!(%error, "could not accept a connection of a peer");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Accepts one connection and serves it until it ends.
    async fn connection(self, incoming: Incoming, permit: OwnedSemaphorePermit) -> io::Result<()> {
        let wire = self.wire.as_deref();
        let (mut agent_permit, mut admitted, mut take_stream) = (None, None, None);
        let check = |hello: &Hello, credentials: &[u8]| {
            self.check(hello)?;
            if hello.purpose == Purpose::Stream {
                take_stream =
                    Some(self.inbound.admit_stream(credentials).map_err(|refusal| refusal.0)?);
                return Ok(());
            }
            admitted = self
                .inbound
                .admit(credentials, hello.purpose != Purpose::Agent)
                .map_err(|refusal| refusal.0)?;
            if hello.purpose == Purpose::Agent {
                agent_permit = Some(self.agents.admit()?);
            }
            Ok(())
        };
        let (connection, hello) = Connection::accept(wire, incoming, check).await?;
        if let Some(take_stream) = take_stream {
            take_stream(connection.into_halves());
            return Ok(());
        }
        let _agent_permit = agent_permit;
        let Some(Admitted { inbound, revoked }) = admitted else {
            return self.serve(connection, hello, permit).await;
        };
        let served = Self { inbound, ..self }.serve(connection, hello, permit);
        // Dropping the work closes the connection, as a failure of the network would.
        tokio::select! {
            biased;
            () = revoked => Err(io::ErrorKind::PermissionDenied.into()),
            ended = served => ended,
        }
    }

    async fn serve(
        self,
        mut connection: Connection,
        hello: Hello,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<()> {
        if matches!(hello.purpose, Purpose::Replication | Purpose::Control) {
            connection.reader.accept_entries();
        }
        match hello.purpose {
            Purpose::Agent => {
                drop(permit); // from here on, `agent_permit` counts the connection
                self.agents.serve(connection, hello.from, self.inbound).await
            }
            Purpose::Replication | Purpose::Snapshot if !self.voter.takes_entries() => {
                Err(io::Error::other(LACKS_VOTE))
            }
            Purpose::Replication => self.replication(connection, hello.from).await,
            Purpose::Control => self.control(connection, hello.from).await,
            Purpose::Snapshot => self.snapshot(connection, hello.from).await,
            Purpose::Stream => Err(malformed("a stream that nobody has admitted".to_owned())),
        }
    }

    /// Checks whether the other side may connect. The error is the reason for a refusal.
    fn check(&self, hello: &Hello) -> Result<(), String> {
        if hello.cluster != *self.cluster {
            return Err(format!("this is cluster {:?}, not {:?}", self.cluster, hello.cluster));
        }
        let is_for_any = hello.to == 0 && matches!(hello.purpose, Purpose::Agent | Purpose::Stream);
        if hello.to != self.node && !is_for_any {
            return Err(format!("this is node {}, not {}", self.node, hello.to));
        }
        if hello.from == 0 || hello.from == self.node {
            return Err(format!("{} cannot be the number of a peer here", hello.from));
        }
        Ok(())
    }

    /// Serves a replication connection: handles and answers appends in the order in which they
    /// come.
    ///
    /// Sessions exist only on the leader's side. When a session ends early, this node still answers
    /// all requests of that session, and the leader ignores the answers that belong to an earlier
    /// session.
    async fn replication(self, mut connection: Connection, from: NodeId) -> io::Result<()> {
        let mut under_way = FuturesOrdered::new();
        let mut receipts = Receipts::new();
        loop {
            let room = under_way.len() < STREAM_PENDING && connection.has_room();
            let busy = !under_way.is_empty();
            let Connection { reader, writer, out, .. } = &mut connection;
            let unsent = !out.is_empty();
            // Every branch is cancel safe: see `Session::event`.
            tokio::select! {
                biased;
                Some((seq, answer)) = under_way.next(), if busy => respond(out, seq, answer),
                sent = send(writer, out), if unsent => sent?,
                frame = reader.step(), if room => {
                    let Some(frame) = frame? else {
                        // On a thin link, these bytes may be what delays the heartbeats.
                        self.contacts.receives_from(from);
                        receipts.put(out);
                        continue;
                    };
                    if !busy {
                        receipts.postpone();
                    }
                    if frame.kind != Kind::Append {
                        return Err(malformed(format!("{:?} on a replication stream", frame.kind)));
                    }
                    let seq = frame.seq;
                    // The check may read the log, and later appends must not overtake this one meanwhile.
                    let work = self.clone().append(self.checked_append(frame.body).await);
                    under_way.push_back(work.map(move |answer| (seq, answer)));
                }
                () = sleep_until(receipts.due()), if busy => receipts.put(out),
            }
        }
    }

    /// Serves a control connection: answers each request when its result is ready.
    async fn control(self, mut connection: Connection, from: NodeId) -> io::Result<()> {
        let mut under_way = FuturesUnordered::new();
        let mut receipts = Receipts::new();
        loop {
            // Requests of the application are refused at half of this limit, so that there is
            // always room for openraft's requests.
            let room = connection.has_room() && under_way.len() < CONTROL_PENDING * 2;
            let busy = !under_way.is_empty();
            let Connection { reader, writer, out, .. } = &mut connection;
            let unsent = !out.is_empty();
            // Every branch is cancel safe: see `Session::event`.
            tokio::select! {
                biased;
                Some((seq, answer)) = under_way.next(), if busy => respond(out, seq, answer),
                sent = send(writer, out), if unsent => sent?,
                frame = reader.step(), if room => {
                    let Some(frame) = frame? else {
                        receipts.put(out);
                        continue;
                    };
                    if frame.kind == Kind::Call && under_way.len() >= CONTROL_PENDING {
                        frame::put(out, Kind::Busy, frame.seq, b"too many requests");
                        continue;
                    }
                    let seq = frame.seq;
                    let work = self.request(frame, from);
                    under_way.push(work.map(move |answer| (seq, answer)));
                }
            }
        }
    }

    /// Handles a request of a control connection. Most requests are those of the application. Their
    /// futures are boxed already, so this method does not box them again.
    fn request(
        &self,
        frame: Frame,
        from: NodeId,
    ) -> impl Future<Output = Result<Bytes, String>> + Send + use<> {
        let body = frame.body;
        if frame.kind == Kind::Call {
            return Either::Left(self.inbound.call(from, body).map(Ok));
        }
        Either::Right(self.raft_request(frame.kind, body, from))
    }

    /// Handles a request that does not come from the application.
    fn raft_request(
        &self,
        kind: Kind,
        body: Bytes,
        from: NodeId,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        match kind {
            Kind::PreVote => self.clone().pre_vote(from, body).boxed(),
            _ if self.voter.lacks_vote() => ready(Err(LACKS_VOTE.to_owned())).boxed(),
            Kind::Append => {
                let this = self.clone();
                async move {
                    let request = this.checked_append(body).await;
                    this.append(request).await
                }
                .boxed()
            }
            Kind::Vote => self.clone().vote(body).boxed(),
            Kind::Transfer => self.clone().transfer(body).boxed(),
            Kind::ReadIndex => self.clone().read_index(from, body).boxed(),
            Kind::Ping => ready(self.ping(&body)).boxed(),
            other => ready(Err(format!("{other:?} is not a request"))).boxed(),
        }
    }

    async fn checked_append(&self, body: Bytes) -> Result<AppendEntriesRequest<Types>, String> {
        failpoint!("append.receive.before");
        let bytes = body.len() as u64;
        let request = messages::append_request(body).map_err(text)?;
        self.check_term(types::vote_record(&request.vote)).await?;
        self.guard.check_append(&request).await?;
        if self.voter.is_refilling() {
            let bytes = if request.entries.is_empty() { 0 } else { bytes };
            self.room
                .for_entries(bytes, request.leader_commit.map(types::position))
                .map_err(text)?;
        }
        Ok(request)
    }

    /// Refuses a leader of a term in which this node has followed another, which happens after disks were set back.
    /// openraft would never follow it. So unless this node has to stop, it moves on to the next term, which causes an election.
    async fn check_term(&self, leader: VoteRecord) -> Result<(), String> {
        let is_used_twice = self.wal.vote().is_some_and(|vote| {
            vote.committed && vote.term == leader.term && vote.node != leader.node
        });
        if !is_used_twice || leader.node == 0 {
            return Ok(());
        }

        if !Box::pin(self.guard.has_diverged_from(leader.node)).await {
            Box::pin(self.voter.take_term(&self.core, leader.term.saturating_add(1))).await;
        }
        Err(format!("this node has followed another leader in term {}", leader.term))
    }

    async fn append(
        self,
        request: Result<AppendEntriesRequest<Types>, String>,
    ) -> Result<Bytes, String> {
        let request = request?;
        let leader = types::vote_record(&request.vote);
        self.voter.check_sender(leader)?;
        if !leader.is_for_stand_in() {
            self.contacts.heard(leader);
        }
        let range = messages::AppendRange::of(&request);
        let response = self.core.append_entries(request).await.map_err(text)?;
        self.wal.vote_synced().await;
        failpoint!("append.answer.before");
        Ok(encoded(&range.response_body(&response)))
    }

    async fn vote(self, body: Bytes) -> Result<Bytes, String> {
        let request = messages::decode(&body).map_err(text)?;
        let response = self.voter.vote(&self.core, messages::vote_request(&request)).await?;
        failpoint!("vote.answer.before");
        Ok(encoded(&messages::vote_response_body(&response)))
    }

    async fn pre_vote(self, from: NodeId, body: Bytes) -> Result<Bytes, String> {
        if let Ok((_, _, request)) = messages::decode::<(VoteRequestBody, Inquiry, _)>(&body) {
            return Ok(match request {
                HealingRequest::Landmarks { index } => encoded(&self.guard.landmarks(index).await),
                HealingRequest::Supply { vote, after } => {
                    encoded(&self.supplier.supply(from, vote, after))
                }
            });
        }
        if let Ok((_, inquiry)) = messages::decode::<(VoteRequestBody, Inquiry)>(&body) {
            return Ok(encoded(&self.voter.report(&self.core, inquiry).await));
        }

        let request = messages::decode(&body).map_err(text)?;
        if request == VoteRequestBody::HOPELESS {
            return Err("this node answers an inquiry, which also shows its losses".to_owned());
        }
        let response = self.voter.pre_vote(&messages::vote_request(&request));
        Ok(encoded(&messages::vote_response_body(&response)))
    }

    async fn transfer(self, body: Bytes) -> Result<Bytes, String> {
        let request = messages::decode(&body).map_err(text)?;
        let request = messages::transfer_request(&request);
        self.contacts.give_up(types::vote_record(request.from_leader()).term);
        let response = self.core.handle_transfer_leader(request).await.map_err(text)?;
        let transferred = match response {
            Ok(()) => TransferResponseBody::Done,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                let (expected, actual) =
                    (types::vote_record(&expected), types::vote_record(&actual));
                TransferResponseBody::VoteChanged { expected, actual }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                let (expected, actual) =
                    (expected.map(types::position), actual.map(types::position));
                TransferResponseBody::LogNotFlushed { expected, actual }
            }
        };
        Ok(encoded(&transferred))
    }

    /// Answers a heartbeat, or any other ping with this node's last vote.
    fn ping(&self, body: &[u8]) -> Result<Bytes, String> {
        if body.is_empty() {
            return Ok(self.wal.vote().map_or_else(Bytes::new, |vote| encoded(&vote)));
        }
        Ok(encoded(&self.voter.heartbeat(&messages::decode(body).map_err(text)?)))
    }

    async fn read_index(self, from: NodeId, body: Bytes) -> Result<Bytes, String> {
        let vote =
            if body.is_empty() { None } else { Some(messages::decode(&body).map_err(text)?) };
        let index = self.reads.get(vote.map(|vote| (from, vote))).await;
        if let Some(position) = index {
            self.reads.peers.demand_commit(position.index);
        }
        Ok(encoded(&match index {
            None => messages::ReadIndex::NotLeader,
            Some(position) if vote.is_some() => messages::ReadIndex::Position(position),
            Some(position) => messages::ReadIndex::At(position.index),
        }))
    }

    /// Receives a snapshot into a temporary folder, then lets openraft install it.
    async fn snapshot(self, mut connection: Connection, from: NodeId) -> io::Result<()> {
        let head = next(&mut connection).await?;
        if head.kind != Kind::SnapshotBegin {
            return Err(malformed(format!("{:?} instead of the start of a snapshot", head.kind)));
        }
        let SnapshotHead { vote, position, files } = messages::decode(&head.body)?;
        tracing::info!(applied = ?position.applied, files = files.len(), "snapshot arrives");
        let parts = position.clone().into_parts().map_err(malformed)?;
        let (last_log_id, last_membership) = parts;
        failpoint!("snapshot.receive.begin", io::Error::other);
        self.make_room(&files, position.applied).await?;
        let mut receiving = self.snapshots.receive(position, files)?;
        let listing: Vec<ListedFile> = loop {
            let frame = next(&mut connection).await?;
            match frame.kind {
                Kind::SnapshotChunk => {
                    failpoint!("snapshot.receive.chunk", io::Error::other);
                    let write = move || receiving.write(&frame.body).map(|()| receiving);
                    receiving = blocking(write).await??;
                }
                Kind::SnapshotEnd if frame.body.is_empty() => break Vec::new(),
                Kind::SnapshotEnd => break messages::decode(&frame.body)?,
                other => return Err(malformed(format!("{other:?} within a snapshot"))),
            }
        };
        failpoint!("snapshot.receive.before_finish", io::Error::other);
        let snapshot = blocking(move || receiving.finish()).await??;

        let store = Arc::clone(&self.snapshots);
        let check = move || store.check_received(&snapshot, &listing).map(|()| snapshot);
        let snapshot = match blocking(check).await? {
            Ok(snapshot) => snapshot,
            Err(error) => {
                tracing::warn!(%error, "refused a snapshot of the leader");
                respond(&mut connection.out, 0, Err(text(error)));
                return connection.flush().await;
            }
        };

        let meta = SnapshotMeta { last_log_id, last_membership };
        let snapshot = Snapshot { meta, snapshot };
        // Install one snapshot at a time. The installation of an earlier snapshot may not be
        // finished, even if its sender has given up.
        let installing = self.snapshots.begin_install().await;
        self.check_term(vote).await.map_err(io::Error::other)?;
        if let Some(last) = last_log_id {
            self.guard.check_snapshot(from, vote, types::position(last)).await?;
            self.commit_from_log(vote, types::position(last)).await?;
        }
        self.voter.check_sender(vote).map_err(io::Error::other)?;
        let installed = self.core.install_full_snapshot(types::vote(vote), snapshot).await;
        drop(installing);
        self.wal.vote_synced().await;
        let answer =
            installed.map(|response| encoded(&types::vote_record(&response.vote))).map_err(text);
        respond(&mut connection.out, 0, answer);
        connection.flush().await
    }

    /// Fails unless the disk has room for a snapshot with these files.
    async fn make_room(
        &self,
        files: &[(String, u64)],
        last: Option<LogPosition>,
    ) -> io::Result<()> {
        let bytes = files.iter().map(|(_, size)| *size).fold(0, u64::saturating_add);
        let room = Arc::clone(&self.room);
        let made = blocking(move || room.for_snapshot(bytes, last)).await?;
        if made.is_err() {
            tokio::time::sleep(NO_ROOM_PAUSE).await;
        }
        made.map_err(io::Error::other)
    }

    /// Commits the log up to the end of a snapshot if it is longer, so that openraft skips the snapshot.
    ///
    /// The leader sends such a snapshot if the answers to its last entries were lost. After installing it,
    /// openraft would count the later entries as unwritten, and would not apply them.
    async fn commit_from_log(&self, vote: VoteRecord, last: LogPosition) -> io::Result<()> {
        if self.wal.ends().1 <= Some(last) || self.wal.committed() >= Some(last) {
            return Ok(());
        }
        let request = AppendEntriesRequest {
            vote: types::vote(vote),
            prev_log_id: Some(types::log_id(last)),
            entries: Vec::new(),
            leader_commit: Some(types::log_id(last)),
        };
        self.core.append_entries(request).await.map(drop).map_err(io::Error::other)
    }
}

/// Receives the next frame of a snapshot, however long that takes while bytes move.
async fn next(connection: &mut Connection) -> io::Result<Frame> {
    loop {
        let step = timeout(SNAPSHOT_STALL, connection.reader.step()).await;
        if let Some(frame) = step.map_err(|_elapsed| timed_out())?? {
            return Ok(frame);
        }
    }
}

/// Queues the answer to a request.
fn respond(out: &mut BytesMut, seq: u64, answer: Result<Bytes, String>) {
    match answer {
        Ok(body) if body.len() <= CALL_BYTES_MAX => frame::put(out, Kind::Answer, seq, &body),
        Ok(body) => {
            let what = format!("answer of {} bytes, more than {CALL_BYTES_MAX}", body.len());
            frame::put(out, Kind::Failed, seq, what.as_bytes());
        }
        Err(what) => frame::put(out, Kind::Failed, seq, what.as_bytes()),
    }
}

fn encoded<T: serde::Serialize>(value: &T) -> Bytes {
    codec::to_bytes(value)
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
