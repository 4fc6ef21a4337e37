//! Encodes the results of a request piece by piece.
//!
//! Encoded messages of one type can be joined, and then count as one. So prost encodes the small fields,
//! and this module only adds the stored encoding of each version and the frames of nested messages.

use std::collections::VecDeque;
use std::time::Duration;
use std::vec::IntoIter;

use base::lifecycle::Tasks;
use bytes::Bytes;
use etcd_proto::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse,
};
use etcd_v3::{Scan, Step, Version};
use futures::{StreamExt as _, stream};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::Status;

use super::reading::Results;
use crate::Encoded;

/// A piece ends with the version that brings it to this length.
const PIECE_BYTES: usize = 60 * 1024;
/// Leaves room for that version, if it has a usual size.
const PIECE_CAPACITY: usize = 64 * 1024;
/// An answer is dropped if its client takes no piece for this long, because it keeps compacted values alive.
const STALL_LIMIT: Duration = Duration::from_mins(1);
/// The longest message in gRPC.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize;

// The numbers of the fields that are not left to prost.
const RANGE_KVS: u32 = 2;
const PUT_PREV_KV: u32 = 2;
const DELETE_PREV_KVS: u32 = 3;
const TXN_RESPONSES: u32 = 3;

/// The number of the field of `ResponseOp`.
fn response_field(step: &Step) -> u32 {
    match step {
        Step::Range { .. } => 1,
        Step::Put { .. } => 2,
        Step::Delete { .. } => 3,
        Step::Txn { .. } => 4,
    }
}

enum Part {
    Encoded(Vec<u8>),
    Versions { field: u32, is_keys_only: bool, versions: IntoIter<Version> },
}

/// The pieces of an answer that have not been sent.
pub(super) struct Answer {
    parts: VecDeque<Part>,
    length: usize,
    _held: Option<OwnedSemaphorePermit>,
}

impl Answer {
    pub(super) fn new(header: ResponseHeader, Results { outcome, held }: Results) -> Self {
        let mut answer = Self { parts: VecDeque::new(), length: 0, _held: held };
        answer.add_step(&outcome.step, header, &mut outcome.scans.into_iter());
        answer
    }

    pub(super) fn encode(mut self, tasks: &Tasks) -> Result<Encoded, Status> {
        match self.length {
            ..=PIECE_BYTES => Ok(Encoded::whole(self.next().unwrap_or_default())),
            length if length <= ANSWER_BYTES_MAX => {
                let (sender, mut receiver) = mpsc::channel(1);
                tasks.spawn_until_shutdown(send_pieces(self, sender));
                let pieces = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok);
                Ok(Encoded::lazy(length, pieces.boxed()))
            }
            length => Err(Status::resource_exhausted(format!(
                "grpc: trying to send message larger than max ({length} vs. {ANSWER_BYTES_MAX})"
            ))),
        }
    }

    pub(super) fn decode<M: Message + Default>(self) -> Result<M, Status> {
        let whole = Bytes::from(self.collect::<Vec<_>>().concat());
        M::decode(whole).map_err(|error| Status::internal(error.to_string()))
    }

    fn add_step(&mut self, step: &Step, header: ResponseHeader, scans: &mut IntoIter<Scan>) {
        let with = |revision| Some(ResponseHeader { revision, ..header });
        match *step {
            Step::Range { revision } => {
                let scan = scans.next();
                let (more, count) =
                    scan.as_ref().map_or((false, 0), |scan| (scan.has_more, scan.count));
                self.add(&RangeResponse { header: with(revision), ..RangeResponse::default() });
                self.add_versions(RANGE_KVS, scan);
                self.add(&RangeResponse { more, count, ..RangeResponse::default() });
            }
            Step::Put { revision, has_scan } => {
                self.add(&PutResponse { header: with(revision), prev_kv: None });
                self.add_versions(PUT_PREV_KV, has_scan.then(|| scans.next()).flatten());
            }
            Step::Delete { revision, deleted, has_scan } => {
                self.add(&DeleteRangeResponse {
                    header: with(revision),
                    deleted,
                    prev_kvs: Vec::new(),
                });
                self.add_versions(DELETE_PREV_KVS, has_scan.then(|| scans.next()).flatten());
            }
            Step::Txn { succeeded, ref steps } => {
                self.add(&TxnResponse { header: Some(header), succeeded, responses: Vec::new() });
                for step in steps {
                    self.add_nested(step, scans);
                }
            }
        }
    }

    fn add_nested(&mut self, step: &Step, scans: &mut IntoIter<Scan>) {
        let (index, start) = (self.parts.len(), self.length);
        self.add_step(step, ResponseHeader::default(), scans);
        let (length, mut frames) = (self.length - start, Vec::new());
        begin_field(TXN_RESPONSES, 1 + prost::length_delimiter_len(length) + length, &mut frames);
        begin_field(response_field(step), length, &mut frames);
        self.length += frames.len();
        self.parts.insert(index, Part::Encoded(frames));
    }

    fn add(&mut self, message: &impl Message) {
        let encoded = message.encode_to_vec();
        self.length += encoded.len();
        self.parts.push_back(Part::Encoded(encoded));
    }

    fn add_versions(&mut self, field: u32, scan: Option<Scan>) {
        let Some(scan) = scan else { return };
        self.length += scan.answer_bytes();
        let is_keys_only = scan.is_keys_only();
        self.parts.push_back(Part::Versions {
            field,
            is_keys_only,
            versions: scan.found.into_iter(),
        });
    }
}

async fn send_pieces(pieces: impl Iterator<Item = Bytes>, sender: mpsc::Sender<Bytes>) {
    for piece in pieces {
        if sender.send_timeout(piece, STALL_LIMIT).await.is_err() {
            return;
        }
        tokio::task::yield_now().await;
    }
}

fn begin_field(field: u32, length: usize, out: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

impl Iterator for Answer {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut piece = Vec::with_capacity(self.length.min(PIECE_CAPACITY));
        while piece.len() < PIECE_BYTES
            && let Some(part) = self.parts.front_mut()
        {
            if let Part::Versions { field, is_keys_only, versions } = part
                && let Some(version) = versions.next()
            {
                let [start, end] = version.encoded_parts(*is_keys_only);
                begin_field(*field, start.len() + end.len(), &mut piece);
                piece.extend_from_slice(start);
                piece.extend_from_slice(end);
            } else if let Some(Part::Encoded(encoded)) = self.parts.pop_front() {
                piece.extend_from_slice(&encoded);
            }
        }
        self.length -= piece.len();
        (!piece.is_empty()).then(|| piece.into())
    }
}
