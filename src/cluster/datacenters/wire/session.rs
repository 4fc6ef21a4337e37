//! A TLS session with a peer that is still unknown, and the JSON messages of the handshake on it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::{InvalidMessage, ServerConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::SockRef;
use tls::{Expect, Settings, Version};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::error::{Refusal, SentRefusal, WireError};
use super::key::Binding;

/// The name of the protocol in ALPN. The versions are in the hello.
const PROTOCOL: &[u8] = b"portolan-link";
/// Names the keying material to which the proofs are bound. Source: RFC 5705.
const EXPORTER: &[u8] = b"EXPERIMENTAL portolan link";
/// Only whole records can be read, so long ones would look like silence on a slow link.
const RECORD_BYTES_MAX: usize = 4096;
/// What the kernel may queue ahead of a ping or a small call, besides the bytes that are on their way.
const UNSENT_BYTES_MAX: u32 = 32 * 1024;
/// How long TCP may take to connect, and how long the handshake of TLS may take.
const STEP_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Session {
    pub(super) stream: Box<TlsStream<TcpStream>>,
    pub(super) address: SocketAddr,
    /// What this side signs.
    pub(super) own: Binding,
    /// What the other side signs.
    pub(super) other: Binding,
    /// The duration of the handshake of TLS, as a first estimate.
    pub(super) round_trip: Duration,
}

/// The settings of a listener, with a new certificate that nobody checks.
pub(super) fn acceptor() -> Option<TlsAcceptor> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).ok()?;
    let certificate = rcgen::CertificateParams::default().self_signed(&key).ok()?;
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let provider = Arc::new(base::crypto::provider());
    let builder = ServerConfig::builder_with_provider(provider);
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13]).ok()?;
    let chain = vec![certificate.der().clone()];
    let mut config = builder.with_no_client_auth().with_single_cert(chain, key).ok()?;
    config.send_tls13_tickets = 0;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    config.max_fragment_size = Some(RECORD_BYTES_MAX);
    Some(Arc::new(config).into())
}

fn connector() -> io::Result<TlsConnector> {
    let settings = Settings { min_version: Version::Tls13, ..Settings::default() };
    let mut config =
        tls::client_config(&settings, &[], Expect::Anything).map_err(io::Error::other)?;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    config.max_fragment_size = Some(RECORD_BYTES_MAX);
    Ok(Arc::new(config).into())
}

impl Session {
    pub(super) async fn connect(address: &str) -> Result<Self, WireError> {
        let socket = timeout(STEP_TIME_MAX, TcpStream::connect(address)).await;
        let socket = socket.unwrap_or_else(|_elapsed| Err(io::ErrorKind::TimedOut.into()));
        let socket = socket.map_err(|error| WireError::Unreachable(error.to_string()))?;
        let (address, began) = (prepare(&socket)?, Instant::now());
        let handshake = Box::pin(connector()?.connect(ServerName::from(address.ip()), socket));
        match timeout(STEP_TIME_MAX, handshake).await {
            Ok(Ok(stream)) => Self::new(stream.into(), address, began),
            Ok(Err(error)) => Err(WireError::NoLinkPort(symptom(&error))),
            Err(_) => Err(WireError::Timeout),
        }
    }

    pub(super) async fn accept(socket: TcpStream, tls: &TlsAcceptor) -> Result<Self, WireError> {
        let (address, began) = (prepare(&socket)?, Instant::now());
        let stream = timeout(STEP_TIME_MAX, Box::pin(tls.accept(socket))).await;
        Self::new(stream.map_err(|_elapsed| WireError::Timeout)??.into(), address, began)
    }

    fn new(
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
        began: Instant,
    ) -> Result<Self, WireError> {
        if stream.get_ref().1.alpn_protocol() != Some(PROTOCOL) {
            return Err(WireError::NoLinkPort(OTHER_PROTOCOL));
        }
        let exported = match &stream {
            TlsStream::Client(tls) => {
                tls.get_ref().1.export_keying_material([0; 32], EXPORTER, None)
            }
            TlsStream::Server(tls) => {
                tls.get_ref().1.export_keying_material([0; 32], EXPORTER, None)
            }
        };
        let exported = exported.map_err(io::Error::other)?;
        let is_dialer = matches!(stream, TlsStream::Client(_));
        let (own, other) =
            (Binding::new(&exported, is_dialer), Binding::new(&exported, !is_dialer));
        Ok(Self { stream: Box::new(stream), address, own, other, round_trip: began.elapsed() })
    }

    pub(super) fn is_dialer(&self) -> bool {
        matches!(*self.stream, TlsStream::Client(_))
    }

    pub(super) async fn send(&mut self, message: impl Serialize) -> io::Result<()> {
        self.write(Ok(message)).await
    }

    /// Reports the cause to the other side, if that is still there. Returns the error for this side.
    pub(super) async fn refuse(mut self, refusal: Refusal) -> WireError {
        drop(timeout(STEP_TIME_MAX, self.write::<()>(Err(refusal.clone().into()))).await);
        WireError::Rejected(refusal)
    }

    async fn write<T: Serialize>(&mut self, message: Result<T, SentRefusal>) -> io::Result<()> {
        let text = serde_json::to_vec(&message)?;
        let length = u16::try_from(text.len()).map_err(io::Error::other)?;
        self.stream.write_all(&[&length.to_be_bytes()[..], &text].concat()).await?;
        self.stream.flush().await
    }

    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, WireError> {
        let mut text = vec![0; self.stream.read_u16().await?.into()];
        self.stream.read_exact(&mut text).await?;
        let message = serde_json::from_slice::<Result<T, SentRefusal>>(&text);
        Ok(message.map_err(|_invalid| WireError::Protocol("an invalid handshake"))??)
    }
}

/// Sets the options of a socket, and returns the address of its other end.
fn prepare(socket: &TcpStream) -> io::Result<SocketAddr> {
    socket.set_nodelay(true)?;
    // Some sandboxes lack this option, and a link works without it.
    drop(SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX));
    let address = socket.peer_addr()?;
    Ok(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

const OTHER_PROTOCOL: &str = "the port has TLS for another protocol";

fn symptom(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the port does not speak TLS"
        }
        Some(_) => OTHER_PROTOCOL,
        None => "the connection was closed without an answer",
    }
}
