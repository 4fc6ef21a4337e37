//! The frames of the peer protocol.
//!
//! A frame has the body's length (4 bytes), the kind (1), a sequence number (8), the body, and the
//! CRC32C of everything from the kind to the end of the body (4). Numbers are little-endian. An
//! answer has the sequence number of its request. No request has the number 0: an empty answer with
//! this number is a receipt, which only shows that the peer is still at work.
#![deny(clippy::indexing_slicing, clippy::expect_used, clippy::arithmetic_side_effects)]

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::limits::{FRAME_BYTES_MAX, SHORT_FRAME_BYTES_MAX};

/// Bytes before a frame's body.
const HEAD_BYTES: usize = 13;

/// Bytes after a frame's body.
const TAIL_BYTES: usize = 4;

/// How many bytes a new connection tries to read at once. The number is small, because most of the
/// thousands of connections are idle.
const READ_BYTES_FIRST: usize = 4 * 1024;

/// How many bytes a connection tries to read at once after a read has filled its buffer.
const READ_BYTES_MAX: usize = 64 * 1024;

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    /// The first frame of a connection, a `Hello`.
    Hello = 1,
    /// Appends entries. Without entries, it only brings the vote and the commit index.
    Append = 2,
    /// Requests a vote.
    Vote = 3,
    /// Asks whether the node would vote for the sender. With an `Inquiry`, it asks about the node's log.
    PreVote = 4,
    /// Makes the node start an election at once.
    Transfer = 5,
    /// Requests the leader's read index.
    ReadIndex = 6,
    /// A request of the application.
    Call = 7,
    /// Checks whether the node is alive. A peer answers with its last vote. With a body, this is a
    /// `Heartbeat`.
    Ping = 8,
    /// The start of a snapshot, a `SnapshotHead`.
    SnapshotBegin = 9,
    /// The next bytes of a snapshot's files.
    SnapshotChunk = 10,
    /// The end of a snapshot.
    SnapshotEnd = 11,
    /// Cancels the request with this sequence number.
    Cancel = 12,
    /// The answer to the request with this sequence number.
    Answer = 32,
    /// The request failed. The body is the reason.
    Failed = 33,
    /// The request was refused, because too many are pending.
    Busy = 34,
    /// The next bytes of a long answer. The last bytes come in an `Answer`.
    Part = 35,
}

impl Kind {
    fn from_code(code: u8) -> Option<Kind> {
        Some(match code {
            1 => Kind::Hello,
            2 => Kind::Append,
            3 => Kind::Vote,
            4 => Kind::PreVote,
            5 => Kind::Transfer,
            6 => Kind::ReadIndex,
            7 => Kind::Call,
            8 => Kind::Ping,
            9 => Kind::SnapshotBegin,
            10 => Kind::SnapshotChunk,
            11 => Kind::SnapshotEnd,
            12 => Kind::Cancel,
            32 => Kind::Answer,
            33 => Kind::Failed,
            34 => Kind::Busy,
            35 => Kind::Part,
            _ => return None,
        })
    }
}

/// One frame.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    pub(super) kind: Kind,
    pub(super) seq: u64,
    pub(super) body: Bytes,
}

/// Appends a frame to `out`.
pub(super) fn put(out: &mut BytesMut, kind: Kind, seq: u64, body: &[u8]) {
    put_with(out, kind, seq, |out| out.put_slice(body));
}

/// Appends a frame. `fill` appends its body.
pub(super) fn put_with(out: &mut BytesMut, kind: Kind, seq: u64, fill: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_u32_le(0);
    out.put_u8(kind as u8);
    out.put_u64_le(seq);
    fill(out);
    let Some(frame) = out.get_mut(start..) else { return };
    let length = frame.len().saturating_sub(HEAD_BYTES);
    assert!(length <= FRAME_BYTES_MAX, "the length of a frame's body is limited");
    let length = u32::try_from(length).unwrap_or(u32::MAX);
    if let Some(place) = frame.first_chunk_mut::<4>() {
        *place = length.to_le_bytes();
    }
    let crc = crc32c::crc32c(frame.get(4..).unwrap_or_default());
    out.put_u32_le(crc);
}

/// Reads frames. Its methods are cancel safe.
pub(super) struct Reader<R> {
    io: R,
    buffer: BytesMut,
    /// How many bytes to read next.
    room: usize,
    body_bytes_max: usize,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    pub(super) fn new(io: R) -> Reader<R> {
        Reader {
            io,
            buffer: BytesMut::new(),
            room: READ_BYTES_FIRST,
            body_bytes_max: SHORT_FRAME_BYTES_MAX,
        }
    }

    /// Accepts frames with the largest entries from here on.
    pub(super) fn accept_entries(&mut self) {
        self.body_bytes_max = FRAME_BYTES_MAX;
    }

    /// The bytes that were read ahead, and the source of all further ones.
    pub(super) fn into_parts(self) -> (BytesMut, R) {
        (self.buffer, self.io)
    }

    /// The next frame. The error kind is `UnexpectedEof` if the peer has closed the connection.
    pub(super) async fn next(&mut self) -> io::Result<Frame> {
        loop {
            if let Some(frame) = self.step().await? {
                return Ok(frame);
            }
        }
    }

    /// Like [`Reader::next`], but returns `None` as soon as a part of a frame has arrived.
    pub(super) async fn step(&mut self) -> io::Result<Option<Frame>> {
        if let Some(frame) = self.take()? {
            return Ok(Some(frame));
        }
        // The log's cache keeps frames, and each keeps its whole buffer. So a buffer is filled before the next one begins.
        if !self.buffer.try_reclaim(self.room) && !self.buffer.try_reclaim(self.room / 8) {
            self.buffer.reserve(self.room);
        }
        match self.io.read_buf(&mut self.buffer).await? {
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof)),
            read if read >= self.room => self.room = READ_BYTES_MAX,
            _ => {}
        }
        self.take()
    }

    /// The next frame, if all its bytes are in the buffer.
    fn take(&mut self) -> io::Result<Option<Frame>> {
        let Some(length) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let length = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        let most = self.body_bytes_max;
        if length > most {
            return Err(malformed(format!("frame of {length} bytes, more than {most}")));
        }
        let covered = length.saturating_add(HEAD_BYTES);
        let whole = covered.saturating_add(TAIL_BYTES);
        if self.buffer.len() < whole {
            // The announced length may be wrong, so the buffer grows only with the bytes that
            // arrive.
            let missing = whole.saturating_sub(self.buffer.len());
            self.buffer.reserve(missing.min(self.buffer.len().max(READ_BYTES_MAX)));
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(whole).freeze();
        if length > SHORT_FRAME_BYTES_MAX {
            // The buffer would keep the memory of this frame as long as the connection lasts.
            self.buffer = BytesMut::from(&*self.buffer);
        }
        let crc = crc32c::crc32c(frame.get(4..covered).unwrap_or_default());
        frame.advance(4);
        let (code, seq) = (frame.get_u8(), frame.get_u64_le());
        let body = frame.split_to(length);
        if frame.get_u32_le() != crc {
            return Err(malformed("frame with a bad checksum".to_owned()));
        }
        let kind = Kind::from_code(code);
        let kind = kind.ok_or_else(|| malformed(format!("frame of unknown kind {code}")))?;
        Ok(Some(Frame { kind, seq, body }))
    }
}

/// An error for invalid data, which closes the connection.
pub(super) fn malformed(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test may panic")]
mod tests {
    use super::*;

    async fn read(bytes: &[u8]) -> io::Result<Frame> {
        Reader::new(bytes).next().await
    }

    #[tokio::test]
    async fn only_a_connection_for_entries_accepts_a_long_frame() {
        let mut out = BytesMut::new();
        put(&mut out, Kind::Call, 1, &vec![0; SHORT_FRAME_BYTES_MAX + 1]);
        put(&mut out, Kind::Ping, 2, b"");
        assert_eq!(read(&out).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        let mut reader = Reader::new(&out[..]);
        reader.accept_entries();
        assert_eq!(reader.next().await.unwrap().seq, 1);
        assert_eq!(reader.next().await.unwrap().seq, 2);
    }

    #[tokio::test]
    async fn frames_that_arrive_one_by_one_and_are_kept_share_a_buffer() {
        let mut out = BytesMut::new();
        put(&mut out, Kind::Append, 1, b"entry");
        let mut reader = Reader::new(AsyncReadExt::chain(&out[..], &out[..]));
        let first = reader.next().await.unwrap().body;
        let second = reader.next().await.unwrap().body;
        assert_eq!(second.as_ptr(), first.as_ptr().wrapping_add(out.len()));
    }

    #[tokio::test]
    async fn frames_survive_a_round_trip_and_damage_is_detected() {
        let mut out = BytesMut::new();
        put(&mut out, Kind::Call, 7, b"hello");
        put(&mut out, Kind::Answer, 8, b"");
        let mut reader = Reader::new(&out[..]);
        let first = reader.next().await.unwrap();
        assert_eq!((first.kind, first.seq, &first.body[..]), (Kind::Call, 7, &b"hello"[..]));
        assert_eq!(reader.next().await.unwrap().seq, 8);
        assert_eq!(reader.next().await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        for at in 0..22 {
            let mut damaged = out.clone();
            damaged[at] ^= 0x40;
            let result = read(&damaged[..22]).await;
            assert!(result.is_err(), "a changed bit in byte {at} is detected");
        }
    }
}
