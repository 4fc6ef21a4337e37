//! Encodes `WatchResponse` around versions that are encoded already.

use bytes::Bytes;
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::mvccpb::event::EventType;
use etcd_v3::{Change, Version};
use futures::StreamExt as _;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, int32};

use super::outbox::{Events, Notice};
use super::subscription::NO_WATCH;
use crate::{Encoded, Etcd};

/// The number of `WatchResponse.events`, and those of the fields of `Event`. Each takes one byte.
const EVENTS_FIELD: u32 = 11;
const TYPE_FIELD: u32 = 1;
const KV_FIELD: u32 = 2;
const PREVIOUS_FIELD: u32 = 3;
/// A larger message is encoded in pieces of about this size, as fast as the client takes them.
const PIECE_BYTES: usize = 64 << 10;

/// Encodes a message. If that is a fragment, it also returns the remaining events.
pub(super) fn encode(etcd: &Etcd, notice: Notice) -> (Encoded, Option<Events>) {
    let plain = |watch_id, revision| WatchResponse {
        header: etcd.header(revision),
        watch_id,
        ..WatchResponse::default()
    };
    let response = match notice {
        Notice::Events(mut events) => {
            let mut head = plain(events.options.id, events.revision);
            let mut rest = None;
            if events.options.fragments {
                head.fragment = true;
                let limit = etcd.settings.message_bytes_max();
                rest = events.split_off(limit - head.encoded_len());
                head.fragment = rest.is_some();
            }
            etcd.metrics.events.inc_by(events.changes().count() as u64);
            return (events.encode(&head), rest);
        }
        Notice::Created { id, revision } => WatchResponse { created: true, ..plain(id, revision) },
        Notice::Refused { reason, revision } => WatchResponse {
            created: true,
            canceled: true,
            cancel_reason: reason,
            ..plain(NO_WATCH, revision)
        },
        Notice::Progress { id, revision } => plain(id, revision),
        Notice::Canceled { id, revision } => {
            WatchResponse { canceled: true, ..plain(id, revision) }
        }
        Notice::Compacted { id, revision } => {
            WatchResponse { canceled: true, compact_revision: revision, ..plain(id, 0) }
        }
    };
    (Encoded::whole(response.encode_to_vec().into()), None)
}

impl Events {
    fn encode(self, head: &WatchResponse) -> Encoded {
        let mut head_bytes = Vec::new();
        let length = head.encoded_len() + self.encoded_len();
        if length <= PIECE_BYTES {
            head_bytes.reserve_exact(length);
            head.encode_raw(&mut head_bytes);
            return Encoded::whole(self.append_to(head_bytes));
        }
        head.encode_raw(&mut head_bytes);
        let mut rest = Some(self);
        let pieces = std::iter::from_fn(move || {
            let mut piece = rest.take()?;
            rest = piece.split_off(PIECE_BYTES);
            let mut buffer = std::mem::take(&mut head_bytes);
            buffer.reserve_exact(piece.encoded_len());
            Some(piece.append_to(buffer))
        });
        Encoded::lazy(length, futures::stream::iter(pieces).map(Ok).boxed())
    }

    /// Keeps the events that stay below `limit` bytes, but at least one. Returns the others.
    fn split_off(&mut self, limit: usize) -> Option<Self> {
        let mut length = 0;
        let mut wanted = self.part.clone().filter(|index| self.options.wants(&self.shared[*index]));
        let cut = wanted.find(|index| {
            let is_first = length == 0;
            length += field_len(self.event_len(&self.shared[*index]));
            length >= limit && !is_first
        })?;
        let rest = Self { part: cut..self.part.end, ..self.clone() };
        self.part.end = cut;
        Some(rest)
    }

    fn encoded_len(&self) -> usize {
        self.changes().map(|change| field_len(self.event_len(change))).sum()
    }

    fn event_len(&self, change: &Change) -> usize {
        let versions = self.versions(change).map(|(_, version)| field_len(version.encoded().len()));
        versions.sum::<usize>() + if change.version.is_tombstone() { 2 } else { 0 }
    }

    /// The versions in an event, with the numbers of their fields.
    fn versions<'a>(&self, change: &'a Change) -> impl Iterator<Item = (u32, &'a Version)> {
        let previous = change.previous.as_ref().filter(|_| self.options.previous);
        std::iter::once((KV_FIELD, &change.version))
            .chain(previous.map(|previous| (PREVIOUS_FIELD, previous)))
    }

    fn append_to(&self, mut buffer: Vec<u8>) -> Bytes {
        for change in self.changes() {
            begin_field(EVENTS_FIELD, self.event_len(change), &mut buffer);
            if change.version.is_tombstone() {
                int32::encode(TYPE_FIELD, &EventType::Delete.into(), &mut buffer);
            }
            for (field, version) in self.versions(change) {
                begin_field(field, version.encoded().len(), &mut buffer);
                buffer.extend_from_slice(version.encoded());
            }
        }
        buffer.into()
    }
}

fn field_len(content_len: usize) -> usize {
    1 + prost::length_delimiter_len(content_len) + content_len
}

fn begin_field(field: u32, content_len: usize, buffer: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, buffer);
    encode_varint(content_len as u64, buffer);
}
