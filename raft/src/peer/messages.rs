//! The bodies of the frames, and their conversion from and to openraft's messages.
//!
//! The bodies have types of our own, because openraft's types change between its versions.
//!
//! During an upgrade, two versions of this program must understand each other. So add new variants
//! at the end, and send them only to nodes that know them, as [`ReadIndex`] does. Nodes with
//! different [`PROTOCOL`] versions refuse each other.
#![deny(clippy::indexing_slicing, clippy::expect_used, clippy::arithmetic_side_effects)]

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::frame::malformed;
use crate::codec;
use crate::limits::BATCH_ENTRIES;
use crate::options::NodeId;
use crate::types::{self, LogId, Members, Position, RaftLogEntry, Types};
use crate::wal::{Kind, LogPosition, Loss, Record, VoteRecord};

/// Version of the peer protocol. Both sides of a connection must have the same version.
pub(super) const PROTOCOL: u16 = 1;

/// Bytes before an entry's payload: kind (1), term, index (8 each), length (4).
const ENTRY_HEAD: usize = 21;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Purpose {
    Replication,
    Control,
    Snapshot,
    /// Requests of the application from a process that is not a node.
    Agent,
    /// Bytes of the application, without frames.
    Stream,
}

/// The first frame of a connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) protocol: u16,
    pub(super) cluster: String,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) purpose: Purpose,
}

/// The head of an append. The entries follow it.
#[derive(Debug, Serialize, Deserialize)]
struct AppendHead {
    vote: VoteRecord,
    previous: Option<LogPosition>,
    committed: Option<LogPosition>,
    entries: u32,
}

/// The answer to an append.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum AppendResponseBody {
    Success,
    /// The follower has accepted only the entries up to this position.
    Partial(Option<LogPosition>),
    Conflict,
    HigherVote(VoteRecord),
}

/// The body of a leader's ping.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    pub(crate) vote: VoteRecord,
    /// False if the leader has no majority or hands over. The follower may then look for another one.
    pub(crate) is_leading: bool,
    /// The last entry that the follower has acknowledged to this leader.
    pub(crate) acknowledged: Option<LogPosition>,
}

/// The answer to a [`Heartbeat`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct HeartbeatAnswer {
    pub(crate) vote: VoteRecord,
    pub(crate) committed: Option<LogPosition>,
    /// How long the follower's disk takes for a sync.
    pub(crate) sync: Duration,
    pub(crate) is_refilling: bool,
    pub(crate) reach: Reach,
}

/// To which nodes a follower can open connections. It needs one to the leader for the requests of its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reach {
    #[default]
    Leader,
    /// Not to the leader, but to enough voters to be elected.
    OtherMajority,
    Minority,
}

/// The answer to a ping.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pong {
    Heartbeat(HeartbeatAnswer),
    /// The node's last vote. This is also how a node of an earlier release answers a heartbeat.
    Vote(Option<VoteRecord>),
}

impl Pong {
    pub(super) fn decode(body: &[u8]) -> Pong {
        decode(body).map_or_else(|_shorter| Pong::Vote(decode(body).ok()), Pong::Heartbeat)
    }

    pub(crate) fn vote(&self) -> Option<VoteRecord> {
        match self {
            Pong::Heartbeat(answer) => Some(answer.vote),
            Pong::Vote(vote) => *vote,
        }
    }
}

/// A request for a vote or a pre-vote.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VoteRequestBody {
    vote: VoteRecord,
    last: Option<LogPosition>,
    transfer: bool,
}

impl VoteRequestBody {
    /// A request that every node refuses, with its vote and the end of its log.
    pub(super) const HOPELESS: VoteRequestBody =
        VoteRequestBody { vote: VoteRecord::for_nobody(0), last: None, transfer: false };
}

/// Asks a node about its log. This follows [`VoteRequestBody::HOPELESS`] in a pre-vote, because an earlier release
/// refuses an unknown body, but closes the connection at an unknown kind of frame.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    /// Asks a node without a leader to take no more entries of this term.
    pub(crate) fence: Option<u64>,
    /// Whether the operator has agreed to go on without the nodes that don't answer.
    pub(crate) is_loss_accepted: bool,
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogReport {
    /// The term of a vote that is on the node's disk.
    pub(crate) term: u64,
    pub(crate) last: Option<LogPosition>,
    /// Whether the node leads in `term`.
    pub(crate) is_leader: bool,
    pub(crate) loss: Option<Loss>,
    /// `None` for a node of an earlier release.
    pub(crate) members: Option<Members>,
}

/// A request that follows an [`Inquiry`] in its frame. Release 0.6.0 refuses it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum HealingRequest {
    /// Asks for the node's landmarks, and for one at this index.
    Landmarks { index: u64 },
    /// Asks the node to send its entries behind `after` under this vote. The answer is a [`Supply`].
    Supply { vote: VoteRecord, after: Option<LogPosition> },
}

/// How far a non-voter has come with sending its entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Supply {
    Running,
    /// All are sent. The non-voter knows that they are committed up to this one.
    Done {
        committed: Option<LogPosition>,
    },
    /// The non-voter lacks an entry that the voter has committed, so its log is of no use.
    Foreign,
    Failed(String),
}

/// The answer to a request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct VoteResponseBody {
    pub(super) vote: VoteRecord,
    granted: bool,
    pub(super) last: Option<LogPosition>,
}

/// Makes a node start an election.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TransferRequestBody {
    from: VoteRecord,
    to: NodeId,
    last: Option<LogPosition>,
}

/// The answer to a transfer of leadership. A refusal contains the node's actual state.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TransferResponseBody {
    Done,
    VoteChanged { expected: VoteRecord, actual: VoteRecord },
    LogNotFlushed { expected: Option<LogPosition>, actual: Option<LogPosition> },
}

/// The answer to a request for the read index.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ReadIndex {
    /// The answer for a node of an older version, which sends no vote with its request and does not
    /// know `Position`.
    At(u64),
    NotLeader,
    Position(LogPosition),
}

/// The head of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotHead {
    pub(super) vote: VoteRecord,
    pub(super) position: Position,
    /// The files in the order of sending: each with its path inside the checkpoint and its size.
    pub(super) files: Vec<(String, u64)>,
}

/// Decodes a body.
pub(super) fn decode<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    codec::decode(body).map_err(|e| malformed(e.to_string()))
}

/// Encodes an append at the end of `out`. The payloads are copied: for small payloads, a copy is
/// cheaper than a system call.
pub(super) fn put_append(request: AppendEntriesRequest<Types>, out: &mut BytesMut) {
    let head = codec::encode(&AppendHead {
        vote: types::vote_record(&request.vote),
        previous: request.prev_log_id.map(types::position),
        committed: request.leader_commit.map(types::position),
        entries: u32::try_from(request.entries.len()).unwrap_or(u32::MAX),
    });
    out.put_u32_le(u32::try_from(head.len()).unwrap_or(u32::MAX));
    out.put_slice(&head);
    for entry in request.entries {
        let record = types::record(entry);
        let kind = match record.kind {
            Kind::Normal => 2,
            Kind::Membership => 3,
            Kind::Blank | Kind::Vote | Kind::Truncate | Kind::Purge | Kind::Committed => 1,
        };
        out.put_u8(kind);
        out.put_u64_le(record.term);
        out.put_u64_le(record.index);
        out.put_u32_le(u32::try_from(record.payload.len()).unwrap_or(u32::MAX));
        out.put_slice(&record.payload);
    }
}

/// Decodes an append. The entries share the payloads with `body`.
pub(super) fn append_request(mut body: Bytes) -> io::Result<AppendEntriesRequest<Types>> {
    let short = || malformed("append is cut short".to_owned());
    let length = body.try_get_u32_le().map_err(|_short| short())?;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > body.len() {
        return Err(short());
    }
    let head: AppendHead = decode(&body.split_to(length))?;
    let count = usize::try_from(head.entries).unwrap_or(usize::MAX);
    let mut entries = Vec::with_capacity(count.min(BATCH_ENTRIES));
    let mut before = head.previous;
    for _ in 0..count {
        let entry = entry(&mut body)?;
        let at = types::position(entry.log_id);
        follows(before, at)?;
        before = Some(at);
        entries.push(entry);
    }
    Ok(AppendEntriesRequest {
        vote: types::vote(head.vote),
        prev_log_id: head.previous.map(types::log_id),
        entries,
        leader_commit: head.committed.map(types::log_id),
    })
}

/// Checks that an entry follows the previous one. The log would treat a gap or a falling term as a
/// fault and stop the node.
fn follows(before: Option<LogPosition>, at: LogPosition) -> io::Result<()> {
    let next = before.map_or(Some(0), |before| before.index.checked_add(1));
    if next == Some(at.index) && before.is_none_or(|before| before.term <= at.term) {
        return Ok(());
    }
    Err(malformed(format!("entry {at:?} does not follow {before:?}")))
}

/// Decodes the next entry of an append.
fn entry(body: &mut Bytes) -> io::Result<RaftLogEntry> {
    let short = || malformed("entry is cut short".to_owned());
    if body.len() < ENTRY_HEAD {
        return Err(short());
    }
    let kind = match body.get_u8() {
        1 => Kind::Blank,
        2 => Kind::Normal,
        3 => Kind::Membership,
        code => return Err(malformed(format!("entry of unknown kind {code}"))),
    };
    let (term, index) = (body.get_u64_le(), body.get_u64_le());
    let length = usize::try_from(body.get_u32_le()).unwrap_or(usize::MAX);
    if length > body.len() {
        return Err(short());
    }
    let payload = body.split_to(length);
    types::entry(Record { kind, term, index, payload }).map_err(malformed)
}

/// The entry before those of an append, and its last one. An answer refers to them without naming them.
#[derive(Clone, Copy)]
pub(super) struct AppendRange {
    pub(super) previous: Option<LogId>,
    pub(super) last: Option<LogId>,
}

impl AppendRange {
    pub(super) fn of(request: &AppendEntriesRequest<Types>) -> AppendRange {
        let previous = request.prev_log_id;
        AppendRange {
            previous,
            last: request.entries.last().map(|entry| entry.log_id).or(previous),
        }
    }

    pub(super) fn response_body(self, result: &AppendResult<Types>) -> AppendResponseBody {
        match result {
            Ok(accepted) if *accepted == self.last => AppendResponseBody::Success,
            Ok(accepted) => AppendResponseBody::Partial(accepted.map(types::position)),
            Err(AppendError::Conflict { .. }) => AppendResponseBody::Conflict,
            Err(AppendError::HigherVote(vote)) => {
                AppendResponseBody::HigherVote(types::vote_record(vote))
            }
        }
    }

    pub(super) fn result(self, body: AppendResponseBody) -> io::Result<AppendResult<Types>> {
        Ok(match body {
            AppendResponseBody::Success => Ok(self.last),
            AppendResponseBody::Partial(accepted) => Ok(accepted.map(types::log_id)),
            AppendResponseBody::Conflict => {
                let Some(log_id) = self.previous else {
                    return Err(malformed("a conflict before the first entry".to_owned()));
                };
                Err(AppendError::Conflict { log_id, hint: None })
            }
            AppendResponseBody::HigherVote(vote) => Err(AppendError::HigherVote(types::vote(vote))),
        })
    }
}

pub(super) fn vote_request_body(request: &VoteRequest<Types>) -> VoteRequestBody {
    VoteRequestBody {
        vote: types::vote_record(&request.vote),
        last: request.last_log_id.map(types::position),
        transfer: request.leadership_transfer_from.is_some(),
    }
}

pub(super) fn vote_request(body: &VoteRequestBody) -> VoteRequest<Types> {
    let mut request = VoteRequest::new(types::vote(body.vote), body.last.map(types::log_id));
    // The message says only that a leader has asked for the election. The voter fills in which one.
    request.leadership_transfer_from = body.transfer.then_some(request.vote);
    request
}

pub(super) fn vote_response_body(response: &VoteResponse<Types>) -> VoteResponseBody {
    VoteResponseBody {
        vote: types::vote_record(&response.vote),
        granted: response.vote_granted,
        last: response.last_log_id.map(types::position),
    }
}

pub(super) fn vote_response(body: &VoteResponseBody) -> VoteResponse<Types> {
    VoteResponse::new(types::vote(body.vote), body.last.map(types::log_id), body.granted)
}

pub(super) fn transfer_request_body(request: &TransferLeaderRequest<Types>) -> TransferRequestBody {
    TransferRequestBody {
        from: types::vote_record(request.from_leader()),
        to: *request.to_node_id(),
        last: request.last_log_id().copied().map(types::position),
    }
}

pub(super) fn transfer_request(body: &TransferRequestBody) -> TransferLeaderRequest<Types> {
    TransferLeaderRequest::new(types::vote(body.from), body.to, body.last.map(types::log_id))
}

#[cfg(test)]
mod tests {
    use support::pins::Pins;

    use super::*;

    #[test]
    fn encoded_types_keep_their_bytes() {
        Pins::default()
            .with::<Hello>()
            .with::<AppendHead>()
            .with::<AppendResponseBody>()
            .with::<Heartbeat>()
            .with::<HeartbeatAnswer>()
            .with::<VoteRequestBody>()
            .with::<VoteResponseBody>()
            .with::<Inquiry>()
            .with::<LogReport>()
            .with::<HealingRequest>()
            .with::<Supply>()
            .with::<TransferRequestBody>()
            .with::<TransferResponseBody>()
            .with::<ReadIndex>()
            .with::<SnapshotHead>()
            .check("src/peer/formats.pins");
    }
}
