//! One connection of the peer protocol: the exchange of the first frames, and the buffer for frames
//! that are not sent yet.
//!
//! While requests and answers pass in both directions, each side must continue to read while it
//! writes. Otherwise, two sides with full buffers could wait for each other forever.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use support::transport::{Encryption, Halves, ReadHalf, WriteHalf};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use super::frame::{self, Frame, Kind, Reader, malformed};
use super::listener::{self, Incoming};
use super::messages::{Hello, PROTOCOL};
use crate::codec;
use crate::limits::{CONNECT_WAIT, CONNECT_WAIT_MAX, RECEIPT_INTERVAL, SHORT_FRAME_BYTES_MAX};

/// When this many bytes wait to be sent, no further requests are accepted.
const OUT_BYTES: usize = 4 * 1024 * 1024;

/// A connection on which frames are exchanged.
pub(super) struct Connection {
    pub(super) reader: Reader<ReadHalf>,
    pub(super) writer: WriteHalf,
    /// Frames that are not sent yet. They belong to the connection and not to a session on it: when
    /// a session is dropped in the middle of a frame, the next session sends the rest.
    pub(super) out: BytesMut,
    pub(super) next_seq: u64,
}

/// How long it may take to open a connection to one peer. The limit is short at first, so that a
/// process that hangs costs little time, and grows if the peer needs more. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct ConnectLimit(Arc<Mutex<Duration>>);

impl ConnectLimit {
    /// The limit for a peer that is tried only once.
    pub(super) fn longest() -> ConnectLimit {
        ConnectLimit(Arc::new(Mutex::new(CONNECT_WAIT_MAX)))
    }

    async fn apply<T>(&self, opening: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let limit = (*self.0.lock()).clamp(CONNECT_WAIT, CONNECT_WAIT_MAX);
        let began = Instant::now();
        let opened = timeout(limit, opening).await;
        if !matches!(opened, Ok(Err(_))) {
            *self.0.lock() = began.elapsed() * 2;
        }
        opened.map_err(|_elapsed| timed_out())?
    }
}

/// Shows the peer that its long request is still arriving, or is being stored. Otherwise the peer
/// couldn't tell a thin link or a slow disk from a broken connection.
pub(super) struct Receipts {
    last: Instant,
}

impl Receipts {
    pub(super) fn new() -> Receipts {
        Receipts { last: Instant::now() }
    }

    /// The earliest time for the next receipt.
    pub(super) fn due(&self) -> Instant {
        self.last + RECEIPT_INTERVAL
    }

    /// Starts the interval anew, because the peer's wait has only just begun.
    pub(super) fn postpone(&mut self) {
        self.last = Instant::now();
    }

    /// Queues a receipt if one is due.
    pub(super) fn put(&mut self, out: &mut BytesMut) {
        if Instant::now() >= self.due() {
            self.postpone();
            frame::put(out, Kind::Answer, 0, &[]);
        }
    }
}

impl Connection {
    /// Connects and sends the first frame. If the peer refuses, the error contains its reason.
    pub(super) async fn connect(
        wire: Option<&dyn Encryption>,
        address: &str,
        hello: &Hello,
        limit: &ConnectLimit,
    ) -> io::Result<Connection> {
        let work = async {
            let mut connection = Connection::new(listener::dial(wire, address, hello).await?);
            frame::put(&mut connection.out, Kind::Hello, 0, &codec::encode(hello));
            connection.flush().await?;
            let answer = connection.reader.next().await?;
            match answer.kind {
                Kind::Answer => Ok(connection),
                _ => Err(io::Error::other(text(&answer))),
            }
        };
        limit.apply(work).await
    }

    /// Accepts a connection: reads the first frame and lets `check` decide whether to refuse it.
    /// `check` also gets the peer's credentials.
    pub(super) async fn accept(
        wire: Option<&dyn Encryption>,
        incoming: Incoming,
        check: impl FnOnce(&Hello, &[u8]) -> Result<(), String>,
    ) -> io::Result<(Connection, Hello)> {
        let work = async {
            let (halves, credentials) = incoming.ready(wire).await?;
            let mut connection = Connection::new(halves);
            let first = connection.reader.next().await?;
            if first.kind != Kind::Hello {
                return Err(malformed("the first frame is not a hello".to_owned()));
            }
            // If the hello of another protocol version can't be decoded, the connection ends
            // without an answer. If it can, the peer receives the reason for the refusal below.
            let hello: Hello = super::messages::decode(&first.body)?;
            let accepted = match hello.protocol {
                PROTOCOL => check(&hello, &credentials),
                other => Err(format!("this node uses protocol version {PROTOCOL}, not {other}")),
            };
            match &accepted {
                Ok(()) => frame::put(&mut connection.out, Kind::Answer, 0, &[]),
                Err(reason) => frame::put(&mut connection.out, Kind::Failed, 0, reason.as_bytes()),
            }
            connection.flush().await?;
            accepted.map_err(io::Error::other)?;
            Ok((connection, hello))
        };
        timeout(CONNECT_WAIT_MAX, work).await.map_err(|_elapsed| timed_out())?
    }

    pub(super) fn new(Halves { reader, writer }: Halves) -> Connection {
        Connection { reader: Reader::new(reader), writer, out: BytesMut::new(), next_seq: 1 }
    }

    /// Gives up the frames. The reader begins with the bytes that follow the last frame.
    pub(super) fn into_halves(self) -> Halves {
        let (read, rest) = self.reader.into_parts();
        let reader = ReadHalf::Wrapped(Box::new(io::Cursor::new(read).chain(rest)));
        Halves { reader, writer: self.writer }
    }

    /// Sends everything in `out`.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        while !self.out.is_empty() {
            send(&mut self.writer, &mut self.out).await?;
        }
        Ok(())
    }

    /// The sequence number for the next request.
    pub(super) fn take_seq(&mut self) -> u64 {
        let seq = self.next_seq;
        self.next_seq += 1;
        seq
    }

    /// Whether there is room for more frames in `out`.
    pub(super) fn has_room(&self) -> bool {
        self.out.len() < OUT_BYTES
    }
}

/// Sends some bytes of `out`. Cancel safe: bytes stay in `out` until the writer has reported them
/// as written.
pub(super) async fn send(writer: &mut WriteHalf, out: &mut BytesMut) -> io::Result<()> {
    if writer.write_buf(out).await? == 0 {
        return Err(io::Error::from(io::ErrorKind::WriteZero));
    }
    if out.is_empty() && out.try_reclaim(SHORT_FRAME_BYTES_MAX) {
        *out = BytesMut::new(); // frees the memory of a large entry
    }
    Ok(())
}

/// The reason in a frame that refuses a request.
pub(super) fn text(frame: &Frame) -> String {
    String::from_utf8_lossy(&frame.body).into_owned()
}

pub(super) fn timed_out() -> io::Error {
    io::Error::from(io::ErrorKind::TimedOut)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The two ends of a connection in memory.
    pub(in crate::peer) fn pair() -> (Connection, Connection) {
        let wrapped = |stream| {
            let (reader, writer) = tokio::io::split(stream);
            Connection::new(Halves {
                reader: ReadHalf::Wrapped(Box::new(reader)),
                writer: WriteHalf::Wrapped(Box::new(writer)),
            })
        };
        let (here, there) = tokio::io::duplex(4096);
        (wrapped(here), wrapped(there))
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_for_connecting_grows_until_a_distant_peer_is_reached() {
        let limit = ConnectLimit::default();
        let open = |seconds| {
            limit.apply(async move {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok(())
            })
        };
        assert!(open(2).await.is_err());
        assert!(open(2).await.is_ok() && open(2).await.is_ok());
        assert!(open(0).await.is_ok());
        assert!(open(2).await.is_err(), "the limit is short again");
    }
}
