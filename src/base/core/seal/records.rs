//! The encrypted records of a connection after its handshake. Each record begins with its length in
//! two bytes, big-endian. The encrypted bytes follow.
#![deny(clippy::expect_used)]

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use snow::StatelessTransportState;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::limits::SEAL_RECORD_BYTES_MAX;

/// Size of the length field before a record.
const LENGTH_BYTES: usize = 2;
/// Length of the authentication tag that encryption adds.
const TAG_BYTES: usize = 16;
/// Maximum number of plain bytes in a record.
const PLAIN_BYTES_MAX: usize = SEAL_RECORD_BYTES_MAX - TAG_BYTES;
/// Initial size of the receive buffer. The buffer grows to the maximum size of a record only when a
/// longer record arrives. This saves memory on connections with short records.
const INITIAL_BUFFER_BYTES: usize = 4 * 1024;

/// Decrypts the received records. If the future of a read is dropped, no data are lost.
pub(super) struct DecryptingReader<R> {
    io: R,
    cipher: Arc<StatelessTransportState>,
    /// The number of decrypted records. This number is the nonce of the next record, so an attacker
    /// can't remove, repeat or reorder records.
    number: u64,
    /// The receive buffer. Its first `filled` bytes are received data.
    raw: Vec<u8>,
    filled: usize,
    /// The last decrypted record, which has `length` bytes. The caller has already read the first
    /// `taken` of them.
    plain: Vec<u8>,
    length: usize,
    taken: usize,
}

impl<R> DecryptingReader<R> {
    pub(super) fn new(io: R, cipher: Arc<StatelessTransportState>) -> DecryptingReader<R> {
        let (raw, plain) = (vec![0; INITIAL_BUFFER_BYTES], Vec::new());
        DecryptingReader { io, cipher, number: 0, raw, filled: 0, plain, length: 0, taken: 0 }
    }

    /// Decrypts the first record in the receive buffer. Returns `false` if the record is
    /// incomplete.
    fn decrypt(&mut self) -> io::Result<bool> {
        let read = self.raw.get(..self.filled).unwrap_or_default();
        let Some((head, rest)) = read.split_first_chunk::<LENGTH_BYTES>() else {
            return Ok(false);
        };
        let length = usize::from(u16::from_be_bytes(*head));
        let Some(sealed) = rest.get(..length) else {
            if self.raw.len() < LENGTH_BYTES + length {
                self.raw.resize(LENGTH_BYTES + SEAL_RECORD_BYTES_MAX, 0);
            }
            return Ok(false);
        };
        if self.plain.len() < length {
            self.plain.resize(length, 0);
        }
        let opened = self.cipher.read_message(self.number, sealed, &mut self.plain);
        self.length = opened.map_err(|error| damaged(&error))?;
        self.taken = 0;
        self.number += 1;
        let end = LENGTH_BYTES + length;
        self.raw.copy_within(end..self.filled, 0);
        self.filled -= end;
        Ok(true)
    }
}

fn damaged(error: &snow::Error) -> io::Error {
    let what = format!("an encrypted record was damaged or changed in transit ({error})");
    io::Error::new(io::ErrorKind::InvalidData, what)
}

impl<R: AsyncRead + Unpin> AsyncRead for DecryptingReader<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        loop {
            let ready = this.plain.get(this.taken..this.length).unwrap_or_default();
            if !ready.is_empty() || buffer.remaining() == 0 {
                let count = ready.len().min(buffer.remaining());
                buffer.put_slice(ready.get(..count).unwrap_or_default());
                this.taken += count;
                return Poll::Ready(Ok(()));
            }
            if this.decrypt()? {
                continue;
            }
            let mut room = ReadBuf::new(this.raw.get_mut(this.filled..).unwrap_or_default());
            ready!(Pin::new(&mut this.io).poll_read(cx, &mut room))?;
            match room.filled().len() {
                0 if this.filled == 0 => return Poll::Ready(Ok(())),
                0 => return Poll::Ready(Err(io::Error::from(io::ErrorKind::UnexpectedEof))),
                count => this.filled += count,
            }
        }
    }
}

/// Encrypts the written data and sends them in records.
///
/// A write completes when the operating system has accepted the record. If the future of a write is
/// dropped earlier, a part of the record may have been sent. So the next write must begin with the
/// same bytes. The next write sends the rest of the record, and returns the number of plain bytes
/// in the record.
pub(super) struct EncryptingWriter<W> {
    io: W,
    cipher: Arc<StatelessTransportState>,
    number: u64,
    /// The record that is being sent. Its first `sent` bytes are already sent.
    record: Vec<u8>,
    sent: usize,
    /// The number of plain bytes in the record. 0 if no record is being sent.
    pending: usize,
}

impl<W: AsyncWrite + Unpin> EncryptingWriter<W> {
    pub(super) fn new(io: W, cipher: Arc<StatelessTransportState>) -> EncryptingWriter<W> {
        EncryptingWriter { io, cipher, number: 0, record: Vec::new(), sent: 0, pending: 0 }
    }

    /// Encrypts the next record.
    fn begin(&mut self, bytes: &[u8]) -> io::Result<()> {
        let plain = bytes.get(..PLAIN_BYTES_MAX).unwrap_or(bytes);
        let length = plain.len() + TAG_BYTES;
        self.record.resize(LENGTH_BYTES + length, 0);
        let (head, room) = self.record.split_at_mut(LENGTH_BYTES);
        let length = u16::try_from(length).map_err(io::Error::other)?;
        head.copy_from_slice(&length.to_be_bytes());
        let sealed = self.cipher.write_message(self.number, plain, room);
        sealed.map_err(io::Error::other)?;
        self.number += 1;
        (self.sent, self.pending) = (0, plain.len());
        Ok(())
    }

    /// Sends the rest of the record.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(left) = self.record.get(self.sent..).filter(|left| !left.is_empty()) {
            match ready!(Pin::new(&mut self.io).poll_write(cx, left))? {
                0 => return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero))),
                count => self.sent += count,
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for EncryptingWriter<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        if self.pending == 0 {
            self.begin(bytes)?;
        } else if bytes.len() < self.pending {
            let what = "bug: the bytes of a dropped write were not written again";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidInput, what)));
        }
        ready!(self.poll_send(cx))?;
        Poll::Ready(Ok(std::mem::take(&mut self.pending)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio::time::{Duration, timeout};

    use super::super::primitives::Primitives;
    use super::*;

    fn ciphers() -> [Arc<StatelessTransportState>; 2] {
        let pattern = || "Noise_NN_25519_AESGCM_SHA256".parse().unwrap();
        let build = || snow::Builder::with_resolver(pattern(), Box::new(Primitives));
        let mut one = build().build_initiator().unwrap();
        let mut two = build().build_responder().unwrap();
        let (mut message, mut none) = ([0; 256], [0; 256]);
        let length = one.write_message(&[], &mut message).unwrap();
        two.read_message(&message[..length], &mut none).unwrap();
        let length = two.write_message(&[], &mut message).unwrap();
        one.read_message(&message[..length], &mut none).unwrap();
        [one, two].map(|side| Arc::new(side.into_stateless_transport_mode().unwrap()))
    }

    fn pipe(room: usize) -> (EncryptingWriter<DuplexStream>, DecryptingReader<DuplexStream>) {
        let [one, two] = ciphers();
        let (near, far) = duplex(room);
        (EncryptingWriter::new(near, one), DecryptingReader::new(far, two))
    }

    fn content(length: usize) -> Vec<u8> {
        (0..length).map(|at| u8::try_from(at % 251).unwrap()).collect()
    }

    #[tokio::test]
    async fn data_of_any_length_are_received_unchanged() {
        for length in [1, 100, PLAIN_BYTES_MAX - 1, PLAIN_BYTES_MAX, PLAIN_BYTES_MAX + 1, 1 << 20] {
            let (mut writer, mut reader) = pipe(10_000);
            let sent = content(length);
            let write = async {
                writer.write_all(&sent).await.unwrap();
                writer.shutdown().await.unwrap();
            };
            let mut received = Vec::new();
            let read = reader.read_to_end(&mut received);
            let ((), count) = tokio::join!(write, read);
            assert_eq!((count.unwrap(), &received), (length, &sent));
        }
    }

    #[tokio::test]
    async fn dropped_write_can_be_repeated() {
        let (mut writer, mut reader) = pipe(1_000);
        let sent = content(50_000);
        let mut received = vec![0; sent.len()];
        let mut at = 0;
        // The pipe is full before the whole record is sent, so each of these writes is dropped.
        for _ in 0..3 {
            let dropped = timeout(Duration::ZERO, writer.write(&sent)).await;
            assert!(dropped.is_err());
            // Each read is dropped too, because the record is incomplete.
            let mut few = [0; 10];
            assert!(timeout(Duration::ZERO, reader.read(&mut few)).await.is_err());
        }
        assert!(
            writer.write(&sent[..9]).await.is_err(),
            "the bytes differ from those of the dropped write"
        );
        let write = async {
            // Meanwhile, the caller has appended more data to the same bytes.
            let mut waiting = sent.clone();
            waiting.extend_from_slice(b"more");
            let taken = writer.write(&waiting).await.unwrap();
            writer.write_all(&waiting[taken..]).await.unwrap();
        };
        let read = async {
            while at < received.len() {
                let end = received.len().min(at + 777);
                at += reader.read(&mut received[at..end]).await.unwrap();
            }
            let mut more = [0; 4];
            reader.read_exact(&mut more).await.unwrap();
            assert_eq!(&more, b"more");
        };
        tokio::join!(write, read);
        assert_eq!(received, sent);
    }

    #[tokio::test]
    async fn changed_records_are_an_error() {
        let mut sealed = Vec::new();
        let [one, two] = ciphers();
        let mut writer = EncryptingWriter::new(&mut sealed, one);
        for word in [&b"one"[..], b"two"] {
            writer.write_all(word).await.unwrap();
        }
        let read = async |bytes: &[u8]| {
            let mut received = Vec::new();
            let done =
                DecryptingReader::new(bytes, Arc::clone(&two)).read_to_end(&mut received).await;
            done.map(|_| received)
        };
        assert_eq!(read(&sealed).await.unwrap(), b"onetwo");
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 0x10;
            assert!(read(&changed).await.is_err(), "byte {at}");
        }
        let half = sealed.len() / 2;
        assert_eq!(read(&sealed[..half]).await.unwrap(), b"one", "an end between two records");
        assert!(read(&sealed[..half + 5]).await.is_err(), "an end within a record");
        assert!(read(&sealed[half..]).await.is_err(), "a removed record");
        let twice = [&sealed[..half], &sealed[..half]].concat();
        assert!(read(&twice).await.is_err(), "a repeated record");
    }
}
