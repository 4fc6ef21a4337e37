//! Encrypted TCP connections: a handshake with a key of the keyring, then encrypted records.
//!
//! The peer that opens a connection sends magic bytes, a version, the id of a key, and the first
//! message of the handshake. The other peer answers with magic bytes, a version, and the second
//! message.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use snow::{Builder, HandshakeState};
use support::transport::{Halves, ReadHalf, WriteHalf};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::UnsealError;
use super::key::{KEY_ID_BYTES, Key};
use super::keyring::Keyring;
use super::primitives::Primitives;
use super::records::{DecryptingReader, EncryptingWriter};
use crate::limits::SEAL_HANDSHAKE_MAX;
use crate::reach::Detours;

/// The first bytes that each peer sends. An unencrypted connection begins with the length of a
/// frame, and these bytes would be a length above the limit. So encrypted and plain connections can
/// be distinguished.
const MAGIC: [u8; 4] = [0xd5, 0x9e, 0x53, 0xf5];
/// Version of the handshake and the records, after the magic bytes.
const VERSION: u8 = 1;
/// Length of each message of the handshake: a public key and a tag.
pub(super) const MESSAGE_BYTES: usize = 48;
/// The handshake pattern in the notation of Noise.
const PATTERN: &str = "Noise_NNpsk0_25519_AESGCM_SHA256";

/// Encrypts connections with the keys of a keyring. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Streams {
    keyring: Keyring,
    label: &'static str,
    detours: Detours,
}

impl Streams {
    /// `label` names the purpose of the connections. Both peers need the same label.
    pub fn new(keyring: Keyring, label: &'static str) -> Streams {
        Streams { keyring, label, detours: Detours::default() }
    }

    /// Sets where the connections to members go.
    #[must_use]
    pub fn with_detours(self, detours: Detours) -> Streams {
        Streams { detours, ..self }
    }

    /// Where the connections to members go.
    pub fn detours(&self) -> &Detours {
        &self.detours
    }

    /// Performs the handshake on a connection that this agent opened. If encryption is off, the
    /// connection is returned unchanged.
    ///
    /// The handshake must complete within two seconds. A refusal is logged, at most once an hour
    /// for each address and cause. Dropping the future closes the connection.
    ///
    /// # Errors
    ///
    /// If the connection fails or is refused. If it is refused, the error contains an
    /// [`UnsealError`].
    pub async fn connect(&self, stream: TcpStream) -> io::Result<Halves> {
        let keys = self.keyring.outgoing();
        let Some(key) = keys.first() else { return Ok(Halves::plain(stream)) };
        let to = stream.peer_addr()?;
        let called = within(self.initiate(stream, key)).await;
        called.inspect_err(|error| self.note(&to.to_string(), error))
    }

    /// Performs the handshake on a connection that this agent accepted, like [`Streams::connect`].
    /// The peer must send first, even if encryption is off, because its first bytes show whether it
    /// encrypts.
    ///
    /// # Errors
    ///
    /// The same as those of [`Streams::connect`].
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Halves> {
        let from = stream.peer_addr()?.ip();
        let answered = within(self.respond(stream)).await;
        answered.inspect_err(|error| self.note(&from.to_string(), error))
    }

    /// Performs the handshake as the peer that opened the connection.
    async fn initiate(&self, mut stream: TcpStream, key: &Key) -> io::Result<Halves> {
        let mut state = self.handshake(key)?.build_initiator().map_err(io::Error::other)?;
        let mut hello = [&MAGIC[..], &[VERSION], &key.id].concat();
        hello.extend_from_slice(&next_message(&mut state)?);
        stream.write_all(&hello).await.map_err(closed_by_peer)?;
        let mut answer = [0; MAGIC.len() + 1];
        stream.read_exact(&mut answer).await.map_err(closed_by_peer)?;
        check_version(answer)?;
        let mut message = [0; MESSAGE_BYTES];
        stream.read_exact(&mut message).await.map_err(closed_by_peer)?;
        read_message(&mut state, &message)?;
        halves(stream, state)
    }

    /// Performs the handshake as the peer that accepted the connection.
    async fn respond(&self, mut stream: TcpStream) -> io::Result<Halves> {
        let keys = self.keyring.snapshot();
        if keys.is_empty() {
            return plain(stream).await;
        }
        let mut first = [0; MAGIC.len()];
        stream.read_exact(&mut first).await?;
        if first != MAGIC {
            return self.accept_plain(stream, first);
        }
        let mut head = [0; 1 + KEY_ID_BYTES];
        stream.read_exact(&mut head).await?;
        let [its_version, id @ ..] = head;
        if its_version != VERSION {
            return Err(refused(UnsealError::Version(its_version)));
        }
        // Read the whole message before refusing it. If this agent closes a connection that still
        // has unread data, the peer gets a TCP reset, and may lose data that this agent has sent.
        let mut message = [0; MESSAGE_BYTES];
        stream.read_exact(&mut message).await?;
        let mut state = self.read_first_message(&keys, id, &message)?;
        let mut answer = [&MAGIC[..], &[VERSION]].concat();
        answer.extend_from_slice(&next_message(&mut state)?);
        stream.write_all(&answer).await?;
        halves(stream, state)
    }

    /// Uses the key with this id to decrypt the first message of a handshake.
    pub(super) fn read_first_message(
        &self,
        keys: &[Key],
        id: [u8; KEY_ID_BYTES],
        message: &[u8; MESSAGE_BYTES],
    ) -> io::Result<HandshakeState> {
        let mut failed = UnsealError::WrongKey;
        for key in keys.iter().filter(|key| key.id == id) {
            let mut state = self.handshake(key)?.build_responder().map_err(io::Error::other)?;
            match read_message(&mut state, message) {
                Ok(()) => return Ok(state),
                Err(_damaged) => failed = UnsealError::Damaged,
            }
        }
        Err(refused(failed))
    }

    /// Accepts a connection without encryption, if that is allowed. `first` are the bytes that were
    /// already read from `stream`.
    fn accept_plain(&self, stream: TcpStream, first: [u8; MAGIC.len()]) -> io::Result<Halves> {
        if self.keyring.verify().incoming {
            return Err(refused(UnsealError::Plain));
        }
        let (reader, writer) = stream.into_split();
        let reader = io::Cursor::new(first).chain(reader);
        let reader = ReadHalf::Wrapped(Box::new(reader));
        Ok(Halves { reader, writer: WriteHalf::Plain(writer) })
    }

    /// Prepares a handshake. The handshake succeeds only if both peers have the same key and label.
    fn handshake<'k>(&'k self, key: &'k Key) -> io::Result<Builder<'k>> {
        let pattern = PATTERN.parse().map_err(io::Error::other)?;
        let builder = Builder::with_resolver(pattern, Box::new(Primitives));
        let builder = builder.prologue(self.label.as_bytes()).map_err(io::Error::other)?;
        builder.psk(0, &key.handshake).map_err(io::Error::other)
    }

    /// Logs `error` if it contains an [`UnsealError`].
    fn note(&self, from: &str, error: &io::Error) {
        let cause = error.get_ref().and_then(|inner| inner.downcast_ref::<UnsealError>());
        if let Some(cause) = cause {
            self.keyring.log_refusal(from, *cause);
        }
    }
}

impl support::transport::Encryption for Streams {
    fn detour(&self, address: &str) -> Option<SocketAddr> {
        address.parse().ok().map(|address| self.detours.apply(address))
    }

    fn connect(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        let streams = self.clone();
        async move { Streams::connect(&streams, stream).await }.boxed()
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        let streams = self.clone();
        async move { Streams::accept(&streams, stream).await }.boxed()
    }
}

/// Runs the handshake `work`, and fails if the handshake takes too long.
async fn within<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_elapsed| {
        io::Error::new(io::ErrorKind::TimedOut, "the peer did not complete the handshake in time")
    };
    timeout(SEAL_HANDSHAKE_MAX, work).await.map_err(late)?
}

/// Accepts a connection while encryption is off. Refuses the connection if the peer encrypts.
async fn plain(stream: TcpStream) -> io::Result<Halves> {
    let mut first = [0; MAGIC.len()];
    // If only a part of the magic bytes has arrived, the connection is accepted here. The reader
    // then refuses it, because the magic bytes are no valid frame length.
    stream.peek(&mut first).await?;
    match first {
        MAGIC => Err(refused(UnsealError::NoKey)),
        _ => Ok(Halves::plain(stream)),
    }
}

fn check_version(head: [u8; MAGIC.len() + 1]) -> io::Result<()> {
    match head.split_last() {
        Some((&VERSION, magic)) if magic == MAGIC => Ok(()),
        Some((other, magic)) if magic == MAGIC => Err(refused(UnsealError::Version(*other))),
        _ => Err(refused(UnsealError::Plain)),
    }
}

/// The next message of the handshake.
fn next_message(state: &mut HandshakeState) -> io::Result<[u8; MESSAGE_BYTES]> {
    let mut message = [0; MESSAGE_BYTES];
    let length = state.write_message(&[], &mut message).map_err(io::Error::other)?;
    assert_eq!(length, MESSAGE_BYTES, "a public key and a tag");
    Ok(message)
}

fn read_message(state: &mut HandshakeState, message: &[u8; MESSAGE_BYTES]) -> io::Result<()> {
    let mut nothing = [0; MESSAGE_BYTES];
    let read = state.read_message(message, &mut nothing);
    read.map(drop).map_err(|_error| refused(UnsealError::Damaged))
}

/// Returns the two halves of a connection whose handshake is complete. They encrypt and decrypt.
fn halves(stream: TcpStream, state: HandshakeState) -> io::Result<Halves> {
    let cipher = state.into_stateless_transport_mode().map_err(io::Error::other)?;
    let cipher = Arc::new(cipher);
    let (reader, writer) = stream.into_split();
    let reader = DecryptingReader::new(reader, Arc::clone(&cipher));
    let writer = EncryptingWriter::new(writer, cipher);
    let reader = ReadHalf::Wrapped(Box::new(reader));
    Ok(Halves { reader, writer: WriteHalf::Wrapped(Box::new(writer)) })
}

/// Creates the error for a refused connection.
fn refused(cause: UnsealError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

/// Converts the error of a closed connection to [`UnsealError::Ended`]. A peer that closes the
/// connection during the handshake has most likely refused it.
fn closed_by_peer(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::BrokenPipe => refused(UnsealError::Ended),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use tokio::net::TcpListener;

    use super::super::keyring::Verify;
    use super::*;

    fn ring(size: usize, of: u8) -> Keyring {
        Keyring::load(Some(&STANDARD.encode(vec![of; size])), None).unwrap()
    }

    fn streams(keyring: Keyring) -> Streams {
        Streams::new(keyring, "test")
    }

    /// The results of both peers of a real connection.
    async fn connect(caller: &Streams, listener: &Streams) -> [io::Result<Halves>; 2] {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let called = async {
            let stream = TcpStream::connect(socket.local_addr().unwrap()).await?;
            Streams::connect(caller, stream).await
        };
        let answered = async { Streams::accept(listener, socket.accept().await?.0).await };
        let (called, answered) = tokio::join!(called, answered);
        [called, answered]
    }

    async fn transfer([called, answered]: [io::Result<Halves>; 2]) {
        let (mut one, mut two) = (called.unwrap(), answered.unwrap());
        for length in [5, 200_000, 5, 200_000] {
            let (sent, mut received) = (vec![7; length], vec![0; length]);
            let write = one.writer.write_all(&sent);
            let (done, read) = tokio::join!(write, two.reader.read_exact(&mut received));
            assert_eq!((done.unwrap(), read.unwrap()), ((), length));
            assert_eq!(received, sent);
            std::mem::swap(&mut one, &mut two);
        }
    }

    fn cause(result: &io::Result<Halves>) -> Option<UnsealError> {
        let inner = result.as_ref().err()?.get_ref()?;
        inner.downcast_ref::<UnsealError>().copied()
    }

    #[tokio::test]
    async fn peers_with_a_common_key_can_connect() {
        for size in [16, 24, 32] {
            transfer(connect(&streams(ring(size, 1)), &streams(ring(size, 1))).await).await;
        }
        let both = ring(16, 1);
        both.install(&ring(32, 2).keys()[0]).unwrap();
        transfer(connect(&streams(ring(32, 2)), &streams(both)).await).await;
    }

    #[tokio::test]
    async fn peers_without_a_common_key_are_refused() {
        let (one, other) = (streams(ring(16, 1)), streams(ring(16, 2)));
        let off = streams(Keyring::off());
        let results = connect(&one, &other).await;
        assert_eq!(
            results.each_ref().map(cause),
            [Some(UnsealError::Ended), Some(UnsealError::WrongKey)]
        );
        let results = connect(&one, &off).await;
        assert_eq!(
            results.each_ref().map(cause),
            [Some(UnsealError::Ended), Some(UnsealError::NoKey)]
        );
        let elsewhere = Streams::new(ring(16, 1), "another use");
        let results = connect(&one, &elsewhere).await;
        assert_eq!(
            results.each_ref().map(cause),
            [Some(UnsealError::Ended), Some(UnsealError::Damaged)]
        );
    }

    #[tokio::test]
    async fn plain_text_is_refused_unless_it_is_allowed() {
        let strict = streams(ring(16, 1));
        let lenient = ring(16, 1).with_verify(Verify { incoming: false, outgoing: false });
        let lenient = streams(lenient);
        let send_plain = async |listener: &Streams| {
            let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut plain = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
            plain.write_all(b"hello").await.unwrap();
            let mut halves = Streams::accept(listener, socket.accept().await?.0).await?;
            let mut received = [0; 5];
            halves.reader.read_exact(&mut received).await?;
            assert_eq!(&received, b"hello");
            Ok(halves)
        };
        assert_eq!(cause(&send_plain(&strict).await), Some(UnsealError::Plain));
        send_plain(&lenient).await.unwrap();
        send_plain(&streams(Keyring::off())).await.unwrap();
        transfer(connect(&strict, &lenient).await).await;
    }

    #[tokio::test]
    async fn changed_handshake_is_refused() {
        let (one, two) = (streams(ring(16, 1)), streams(ring(16, 1)));
        let keys = one.keyring.snapshot();
        let mut state = one.handshake(&keys[0]).unwrap().build_initiator().unwrap();
        let mut hello = [&MAGIC[..], &[VERSION], &keys[0].id].concat();
        hello.extend_from_slice(&next_message(&mut state).unwrap());
        for at in 0..=hello.len() {
            let mut changed = hello.clone();
            if let Some(byte) = changed.get_mut(at) {
                *byte ^= 4;
            }
            let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut stream = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
            stream.write_all(&changed).await.unwrap();
            let accepted = Streams::accept(&two, socket.accept().await.unwrap().0).await;
            assert_eq!(accepted.is_ok(), at == hello.len(), "byte {at}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_handshake_times_out() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let silent = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        let began = crate::time::now();
        let accepted =
            Streams::accept(&streams(ring(16, 1)), socket.accept().await.unwrap().0).await;
        assert_eq!(accepted.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!(began.elapsed() >= SEAL_HANDSHAKE_MAX);
        drop(silent);
    }
}
