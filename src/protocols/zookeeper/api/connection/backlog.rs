//! The requests that a connection has received and not yet begun.

use std::collections::VecDeque;

use bytes::BytesMut;
use tokio::time::Instant;
use zookeeper_proto::{Create, DecodeError, Op, OpCode, Request, SetWatches, take_frame};
use zookeeper_tree::Write;

use crate::cluster::Ticket;
use crate::ending::{Ending, shortened};
use crate::limits::{QUEUED_BYTES_MAX, QUEUED_REQUESTS_MAX, SET_WATCHES_BYTES_MAX};

/// An empty backlog keeps room for this many requests.
const IDLE_CAPACITY: usize = 4;
/// The memory of a decoded item of a list besides its content, in bytes. In a frame, it may take only four.
const ITEM_BYTES: usize = 128;

/// What a reply needs to know of its request.
#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) xid: i32,
    pub(super) opcode: Option<OpCode>,
    pub(super) arrived: Instant,
}

pub(super) enum Work {
    Write(Write),
    /// The request needs the tree, after this barrier.
    Read(Request, Ticket),
    /// The request concerns the connection alone.
    Local(Request),
}

pub(super) struct Entry {
    pub(super) header: Header,
    pub(super) work: Work,
    /// An estimate of the memory of the decoded request.
    bytes: usize,
}

impl Entry {
    /// Takes the next request from `input`, if it is complete. `barrier` is called for a read.
    pub(super) fn parse(
        input: &mut BytesMut,
        limit: usize,
        arrived: Instant,
        barrier: impl FnOnce() -> Ticket,
    ) -> Result<Option<Self>, Ending> {
        let frame = match take_frame(input, limit) {
            Err(_) if may_be_set_watches(input) => take_frame(input, SET_WATCHES_BYTES_MAX),
            other => other,
        };
        let body = match frame {
            Ok(Some(body)) => body,
            Ok(None) => return Ok(None),
            Err(error) => return Err(explain(error, input)),
        };
        let (xid, request) = Request::decode(&body)?;
        let header = Header { xid, opcode: request.opcode(), arrived };
        let bytes = body.len() + item_count(&request) * ITEM_BYTES;
        let work = match request {
            Request::Write(change) => Work::Write(Write::One(change)),
            Request::Multi(changes) => Work::Write(Write::Multi(changes)),
            Request::CloseSession => Work::Write(Write::Close),
            Request::Ping
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::WhoAmI
            | Request::Reconfig { .. }
            | Request::Unknown(_) => Work::Local(request),
            _ => Work::Read(request, barrier()),
        };
        Ok(Some(Self { header, work, bytes }))
    }
}

/// The number of items in all lists of a request.
fn item_count(request: &Request) -> usize {
    let acl_length = |change: &Op| match change {
        Op::Create(Create { acl, .. }) | Op::SetAcl { acl, .. } => acl.len(),
        Op::Delete { .. } | Op::SetData { .. } | Op::Check { .. } => 0,
    };
    match request {
        Request::Write(change) => acl_length(change),
        Request::Multi(changes) => changes.len() + changes.iter().map(acl_length).sum::<usize>(),
        Request::MultiRead(reads) => reads.len(),
        Request::SetWatches(watches) => {
            let SetWatches { data, exist, child, persistent, recursive, .. } = &**watches;
            [data, exist, child, persistent, recursive].map(Vec::len).iter().sum()
        }
        _ => 0,
    }
}

/// The operation follows the length and the xid, and may not have arrived yet.
fn may_be_set_watches(frame: &[u8]) -> bool {
    let codes = [OpCode::SetWatches, OpCode::SetWatches2].map(|opcode| opcode.code().to_be_bytes());
    frame.get(8..).and_then(<[u8]>::first_chunk).is_none_or(|code| codes.contains(code))
}

fn explain(error: DecodeError, frame: &[u8]) -> Ending {
    match (error, frame.get(4..).and_then(Request::peek_path)) {
        (DecodeError::TooLong { .. }, Some(path)) => {
            Ending::LongWrite { path: shortened(&path), error }
        }
        _ => error.into(),
    }
}

#[derive(Default)]
pub(super) struct Backlog {
    entries: VecDeque<Entry>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= QUEUED_REQUESTS_MAX || self.bytes >= QUEUED_BYTES_MAX
    }

    /// An estimate of the memory that the requests take, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes + self.entries.len() * size_of::<Entry>()
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += entry.bytes;
        self.entries.push_back(entry);
    }

    pub(super) fn first(&self) -> Option<&Work> {
        self.entries.front().map(|entry| &entry.work)
    }

    pub(super) fn pop(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.bytes;
        if self.entries.is_empty() {
            self.entries.shrink_to(IDLE_CAPACITY);
        }
        Some(entry)
    }

    /// Takes the first request if it is a write of at most this weight.
    pub(super) fn pop_write(&mut self, room: usize) -> Option<(Header, Write)> {
        self.first().filter(|work| matches!(work, Work::Write(write) if write.weight() <= room))?;
        let Entry { header, work: Work::Write(write), .. } = self.pop()? else { return None };
        Some((header, write))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_with_its_decoded_size() {
        let read = Request::GetData { path: "/".into(), watch: false };
        let (mut input, mut backlog) = (BytesMut::new(), Backlog::default());
        Request::MultiRead(vec![read; 1000]).encode(1, &mut input);
        let entry = Entry::parse(&mut input, 1 << 20, base::time::now(), Ticket::default);
        backlog.push(entry.unwrap().unwrap());
        assert!(backlog.memory() > 1000 * size_of::<Request>());
    }
}
