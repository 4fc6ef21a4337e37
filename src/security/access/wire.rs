//! The encryption on the servers' port: mutual TLS 1.3 between hosts with certificates, and the gossip key
//! for all others. The first byte of a connection tells the two apart. Hosts without an identity may also use
//! TLS with configured certificates (`configured`), and then ask for another name in their handshake.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base::codec;
use base::seal::{Halves, ReadHalf, Streams, WriteHalf};
use bytes::Bytes;
use client::Role;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use rustls::client::Resumption;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{Acceptor, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use support::transport::Encryption;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use super::certificate::{Authority, Claim, SERVER_NAME};
use super::configured::Configured;
use super::identity::Identity;
use super::keys::PrivateKey;
use super::registry::Presented;

/// The first two bytes of a handshake of TLS. As the length of a plain frame, they would be 790 bytes,
/// and the first frame is far shorter.
const TLS_HEAD: [u8; 2] = [22, 3];

/// The connections of one host. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Wire {
    identity: Identity,
    streams: Streams,
}

/// The settings of TLS for one certificate.
#[derive(Debug)]
pub(super) struct Tls {
    pub(super) claim: Claim,
    /// The fingerprint of the authority.
    pub(super) authority: String,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
}

/// A moment at which all certificates are valid, in the place of this host's clock.
#[derive(Debug)]
struct FixedTime;

impl FixedTime {
    const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_hours(500_000));
}

impl TimeProvider for FixedTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(Self::NOW)
    }
}

impl Tls {
    /// Fails unless the authority has issued the certificate for this key.
    pub(super) fn new(authority: Vec<u8>, own: Vec<u8>, key: &PrivateKey) -> io::Result<Self> {
        let invalid = || io::Error::other("its certificate is damaged, or not that of its key");
        let claim = Claim::read(&own).filter(|it| it.key == key.public()).ok_or_else(invalid)?;
        let fingerprint = Authority::fingerprint_in(&authority).ok_or_else(invalid)?;
        let (client, server) = configure(authority.into(), own.into(), key).ok_or_else(invalid)?;
        Ok(Self { claim, authority: fingerprint, client: client.into(), server: server.into() })
    }
}

fn configure(
    authority: CertificateDer<'static>,
    own: CertificateDer<'static>,
    key: &PrivateKey,
) -> Option<(ClientConfig, ServerConfig)> {
    let provider = Arc::new(base::crypto::provider());
    let (versions, mut roots) = ([&rustls::version::TLS13], RootCertStore::empty());
    roots.add(authority).ok()?;
    let roots = Arc::new(roots);
    let callers =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
    let callers = callers.build().ok()?;
    callers.verify_client_cert(&own, &[], FixedTime::NOW).ok()?;

    let client = ClientConfig::builder_with_details(Arc::clone(&provider), Arc::new(FixedTime));
    let client = client.with_protocol_versions(&versions).ok()?.with_root_certificates(roots);
    let mut client = client.with_client_auth_cert(vec![own.clone()], key.for_tls()).ok()?;
    client.resumption = Resumption::disabled();

    let server = ServerConfig::builder_with_details(provider, Arc::new(FixedTime));
    let server = server.with_protocol_versions(&versions).ok()?.with_client_cert_verifier(callers);
    let mut server = server.with_single_cert(vec![own], key.for_tls()).ok()?;
    server.send_tls13_tickets = 0;
    Some((client, server))
}

impl Wire {
    /// `streams` encrypts with the gossip key.
    pub fn new(identity: Identity, streams: Streams) -> Self {
        Self { identity, streams }
    }

    async fn call(self, stream: TcpStream) -> io::Result<Halves> {
        let current = self.identity.current();
        let Some(tls) = current.tls else { return self.call_without_identity(stream).await };
        let address = stream.peer_addr()?;
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let error = match TlsConnector::from(Arc::clone(&tls.client)).connect(name, stream).await {
            Ok(stream) => return Ok(halves(stream)),
            Err(error) => error,
        };
        // That server may have no certificate yet, and may need this one's vote or log to get it.
        let configured = self.identity.inner.tls.configured.as_ref();
        let is_vouched =
            tls.claim.role == Role::Server && configured.is_some_and(Configured::vouches);
        let has_closed = tls::explain(&error, tls::Peer::Server).is_none();
        if current.is_converting || (is_vouched && has_closed) {
            return self.call_without_identity(connect_again(address).await?).await;
        }
        Err(explain(&error))
    }

    async fn call_without_identity(&self, stream: TcpStream) -> io::Result<Halves> {
        let Some(configured) = &self.identity.inner.tls.configured else {
            return self.streams.connect(stream).await;
        };
        let address = stream.peer_addr()?;
        match configured.call(stream, self.identity.keyring()).await {
            Err(_) if !configured.verify_outgoing => {
                self.streams.connect(connect_again(address).await?).await
            }
            called => called.map(halves),
        }
    }

    async fn answer(self, stream: TcpStream) -> io::Result<(Halves, Presented)> {
        let from = stream.peer_addr()?.ip();
        let answered = self.accept_any(stream).await;
        if let (Err(error), Some(configured)) = (&answered, &self.identity.inner.tls.configured)
            && let Some(cause) = tls::explain(error, tls::Peer::Client)
        {
            configured.credentials.log_failure(from, &cause);
        }
        answered
    }

    async fn accept_any(&self, stream: TcpStream) -> io::Result<(Halves, Presented)> {
        // The number is read first: the handshake may use a key that is dropped meanwhile.
        let number = self.identity.current().gossip_number;
        let configured = self.identity.inner.tls.configured.as_ref();
        let mut head = [0; TLS_HEAD.len()];
        let count = stream.peek(&mut head).await?;
        if head != TLS_HEAD {
            if let Some(configured) = configured.filter(|it| it.verify_incoming) {
                if count > 0 {
                    let cause = "the caller does not use TLS, and verify_incoming requires it";
                    configured.credentials.log_failure(stream.peer_addr()?.ip(), cause);
                }
                return Err(ErrorKind::PermissionDenied.into());
            }
            return Ok((self.streams.accept(stream).await?, Presented::GossipKey { number }));
        }
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        if start.client_hello().server_name() != Some(SERVER_NAME) {
            let configured = configured.ok_or(ErrorKind::Unsupported)?;
            let (stream, presented) =
                configured.answer(start, self.identity.keyring(), number).await?;
            return Ok((halves(stream), presented));
        }
        let tls = self.identity.current().tls.ok_or(ErrorKind::Unsupported)?;
        let stream = start.into_stream(Arc::clone(&tls.server)).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let claim = certificate.and_then(|it| Claim::read(it)).ok_or(ErrorKind::InvalidData)?;
        Ok((halves(stream), Presented::Certificate(claim)))
    }
}

impl Encryption for Wire {
    fn detour(&self, address: &str) -> Option<SocketAddr> {
        self.streams.detour(address)
    }

    fn connect(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        self.clone().call(stream).boxed()
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        self.clone().answer(stream).map_ok(|(halves, _)| halves).boxed()
    }

    fn identify(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<(Halves, Bytes)>> {
        let encode = |(halves, presented)| (halves, codec::to_bytes(&presented));
        self.clone().answer(stream).map_ok(encode).boxed()
    }
}

async fn connect_again(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    stream.set_zero_linger()?;
    Ok(stream)
}

fn explain(error: &io::Error) -> io::Error {
    io::Error::other(match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            "it is no server of the cluster that has issued this host's certificate. If that cluster \
             was set up anew, run the line here that \"portolan cluster token\" prints there"
                .to_owned()
        }
        _ => format!("it has ended the handshake of TLS, and may have no certificate ({error})"),
    })
}

/// The halves of a stream that buffers its writes, as TLS does.
pub fn halves(stream: impl AsyncRead + AsyncWrite + Send + Sync + 'static) -> Halves {
    let (reader, writer) = tokio::io::split(stream);
    let writer = Flushing { writer, accepted: None };
    Halves {
        reader: ReadHalf::Wrapped(Box::new(reader)),
        writer: WriteHalf::Wrapped(Box::new(writer)),
    }
}

/// Reports bytes as written only when they have left rustls, because the peer protocol never flushes. After
/// `Pending`, its next write begins with the same bytes.
struct Flushing<W> {
    writer: W,
    accepted: Option<usize>,
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Flushing<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.accepted.is_none() {
            self.accepted = Some(ready!(Pin::new(&mut self.writer).poll_write(cx, bytes))?);
        }
        ready!(Pin::new(&mut self.writer).poll_flush(cx))?;
        Poll::Ready(Ok(self.accepted.take().unwrap_or_default()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}
