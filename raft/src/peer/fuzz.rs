//! Fuzz targets for the peer protocol: the frames and their bodies.

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::frame::{self, Kind, Reader};
use super::messages::{
    self, AppendResponseBody, Hello, Purpose, ReadIndex, SnapshotHead, TransferRequestBody,
    TransferResponseBody,
};
use crate::codec;
use crate::fuzz::{Input, SlowReader, Target};
use crate::types::{Position, RaftLogEntry};
use crate::wal::{LogPosition, VoteRecord};

/// The targets of the peer protocol.
pub(crate) const TARGETS: &[Target] = &[
    Target {
        name: "peer-frames",
        about: "frames in pieces: decoding loses nothing, and a wrong length reserves no memory",
        memory: 1024 * 1024,
        run: frames,
        seeds: frame_seeds,
    },
    Target {
        name: "peer-bodies",
        about: "requests and answers of peers: encoding a decoded value and decoding it again changes nothing",
        memory: 32 * 1024 * 1024,
        run: bodies,
        seeds: body_seeds,
    },
];

/// Runs the target `peer-frames`.
fn frames(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let step = usize::from(input.byte()) * 64;
    let sent = input.rest();
    let mut reader = Reader::new(SlowReader::new(sent, step));
    let mut again = BytesMut::new();
    while let Ok(frame) = reader.next().now_or_never().expect("all bytes are there") {
        frame::put(&mut again, frame.kind, frame.seq, &frame.body);
        assert!(sent.starts_with(&again), "encoding the decoded frames returns the received bytes");
    }
}

fn frame_seeds() -> Vec<Vec<u8>> {
    let mut out = BytesMut::new();
    let mut seeds = Vec::new();
    for (step, body) in body_seeds().into_iter().enumerate() {
        frame::put(&mut out, Kind::Call, u64::from(body[0]), &body);
        let step = [u8::try_from(step % 3).unwrap_or_default()];
        seeds.push([&step, &out[..]].concat());
    }
    // The announced length is too large; no memory may be reserved for it.
    seeds.push([&[1, 0, 0, 0xff, 0, 7][..], &[0; 30]].concat());
    seeds
}

/// A check for each kind of body. The first byte of the input selects one.
const BODIES: &[fn(&[u8])] = &[
    append,
    |body| is_same::<Hello>(body),
    |body| {
        if let Some(request) = same(body) {
            as_sent(&messages::vote_request_body(&messages::vote_request(&request)), body);
        }
    },
    |body| {
        if let Some(response) = same(body) {
            as_sent(&messages::vote_response_body(&messages::vote_response(&response)), body);
        }
    },
    |body| {
        if let Some(request) = same::<TransferRequestBody>(body) {
            as_sent(&messages::transfer_request_body(&messages::transfer_request(&request)), body);
        }
    },
    |body| is_same::<TransferResponseBody>(body),
    |body| is_same::<ReadIndex>(body),
    |body| {
        if let Some(head) = same::<SnapshotHead>(body) {
            drop(head.position.into_parts());
        }
    },
    |body| {
        if let Some(response) = same::<AppendResponseBody>(body) {
            let range = messages::AppendRange { previous: None, last: None };
            if let Ok(result) = range.result(response) {
                assert_eq!(range.result(range.response_body(&result)).ok(), Some(result));
            }
        }
    },
    // The body of a request for the read index, and of an answer to a ping.
    |body| is_same::<VoteRecord>(body),
];

/// Runs the target `peer-bodies`.
fn bodies(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let kind = usize::from(input.byte()) % BODIES.len();
    BODIES[kind](input.rest());
}

/// Decodes a body, and checks that encoding the value and decoding it again changes nothing.
fn same<T: Serialize + DeserializeOwned>(body: &[u8]) -> Option<T> {
    let value: T = messages::decode(body).ok()?;
    as_sent(&value, body);
    Some(value)
}

/// Like [`same`], for values that need no further check.
fn is_same<T: Serialize + DeserializeOwned>(body: &[u8]) {
    if let Ok(value) = messages::decode::<T>(body) {
        as_sent(&value, body);
    }
}

/// Checks that the encoding of `value` decodes to the same value, and is not longer than the body
/// that the value came from.
fn as_sent<T: Serialize + DeserializeOwned>(value: &T, body: &[u8]) {
    let bytes = codec::encode(value);
    assert!(bytes.len() <= body.len(), "our encoding is the shortest one");
    let again: T = messages::decode(&bytes).expect("encoded values can be decoded");
    assert_eq!(codec::encode(&again), bytes, "encoding a decoded value returns the same bytes");
}

/// Like [`same`], for the body of an append.
fn append(body: &[u8]) {
    let Ok(request) = messages::append_request(Bytes::copy_from_slice(body)) else { return };
    let mut before = request.prev_log_id;
    for entry in &request.entries {
        let follows = before.map_or(0, |before| before.index + 1) == entry.log_id.index;
        assert!(follows && before <= Some(entry.log_id), "entries follow each other");
        before = Some(entry.log_id);
    }
    let mut written = BytesMut::new();
    messages::put_append(request, &mut written);
    let again = messages::append_request(written.clone().freeze());
    let mut twice = BytesMut::new();
    messages::put_append(again.expect("encoded values can be decoded"), &mut twice);
    assert_eq!(written, twice, "encoding a decoded append returns the same bytes");
}

fn body_seeds() -> Vec<Vec<u8>> {
    let at = |term, index| LogPosition { term, index };
    let vote = VoteRecord { term: 3, node: 2, committed: true };
    let position = Position { applied: Some(at(2, 7)), ..Position::default() };
    let files = vec![("rows".to_owned(), 5), ("sst/000007.sst".to_owned(), 70_000)];
    let hello = |purpose| Hello { protocol: 1, cluster: "c".to_owned(), from: 2, to: 1, purpose };
    let [request, response, transfer] = requests(vote, at(2, 7));
    let seed = |kind: u8, body: Vec<u8>| [&[kind], &body[..]].concat();
    vec![
        seed(0, append_seed(at(2, 7), &[])),
        seed(0, append_seed(at(2, 7), &[b"one", b"", b"three"])),
        seed(1, codec::encode(&hello(Purpose::Agent))),
        seed(1, codec::encode(&hello(Purpose::Replication))),
        seed(2, request),
        seed(3, response),
        seed(4, transfer),
        seed(5, codec::encode(&TransferResponseBody::VoteChanged { expected: vote, actual: vote })),
        seed(6, codec::encode(&ReadIndex::At(70_000))),
        seed(6, codec::encode(&ReadIndex::Position(at(2, 7)))),
        seed(7, codec::encode(&SnapshotHead { vote, position, files })),
        seed(8, codec::encode(&AppendResponseBody::Partial(Some(at(2, 7))))),
        seed(8, codec::encode(&AppendResponseBody::HigherVote(vote))),
        seed(9, codec::encode(&vote)),
    ]
}

/// A request for a vote, the answer to it, and a transfer of leadership.
fn requests(vote: VoteRecord, last: LogPosition) -> [Vec<u8>; 3] {
    use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
    let (vote, last) = (crate::types::vote(vote), Some(crate::types::log_id(last)));
    [
        codec::encode(&messages::vote_request_body(&VoteRequest::new(vote, last))),
        codec::encode(&messages::vote_response_body(&VoteResponse::new(vote, last, true))),
        codec::encode(&messages::transfer_request_body(&TransferLeaderRequest::new(vote, 3, last))),
    ]
}

fn append_seed(previous: LogPosition, payloads: &[&'static [u8]]) -> Vec<u8> {
    use openraft::entry::RaftEntry as _;
    let previous_id = crate::types::log_id(previous);
    let entries = payloads.iter().zip(previous.index + 1..).map(|(payload, index)| {
        let id = crate::types::log_id(LogPosition { term: previous.term, index });
        RaftLogEntry::new_normal(id, crate::types::Payload(Bytes::from_static(payload)))
    });
    let request = openraft::raft::AppendEntriesRequest {
        vote: crate::types::vote(VoteRecord { term: previous.term, node: 2, committed: true }),
        prev_log_id: Some(previous_id),
        entries: entries.collect(),
        leader_commit: Some(previous_id),
    };
    let mut out = BytesMut::new();
    messages::put_append(request, &mut out);
    out.to_vec()
}
