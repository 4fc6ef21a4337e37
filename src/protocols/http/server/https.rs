//! A port with TLS. The handshake runs in the task of its connection, which counts for the limits from
//! its first byte on.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use base::lifecycle::Tasks;
use base::telemetry::Metrics;
use rustls::HandshakeKind;
use tls::Credentials;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::accept::{Connection, Peer};
use super::listener::{Limits, accept, refuse};
use super::{connection, http2};
use crate::quota::Quota;

/// The answer to plain HTTP. Source: Go's server.
const NOT_TLS: &[u8] = b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\
    Content-Length: 48\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
/// The fatal alert `internal_error`. Source: RFC 8446, section 6.
const UNABLE: &[u8] = &[21, 3, 3, 0, 2, 2, 80];
/// The fatal alert `protocol_version`.
const TOO_OLD: &[u8] = &[21, 3, 1, 0, 2, 2, 70];

/// The start of a connection, up to the version in a hello of TLS.
pub(super) type FirstBytes = [u8; 11];

/// A TCP port at which clients speak HTTPS.
pub struct TlsListener {
    /// The socket.
    pub socket: TcpListener,
    /// The certificates, which may change at any time.
    pub credentials: Credentials,
    /// How long a handshake may take.
    pub handshake_timeout: Duration,
}

/// Like [`super::run`], with TLS.
pub async fn run_tls<A, F>(
    listener: TlsListener,
    limits: Limits,
    metrics: Metrics,
    answer: A,
    tasks: &Tasks,
) where
    A: Fn(Request<Body>, Arc<Quota>, Arc<Connection>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let TlsListener { socket, credentials, handshake_timeout } = listener;
    let serve = |stream: TcpStream, activity, quota: Arc<Quota>, peer| {
        let (answer, credentials, tasks) = (answer.clone(), credentials.clone(), tasks.clone());
        let shared = Connection::new(peer);
        let answer = move |request| answer(request, Arc::clone(&quota), Arc::clone(&shared));
        move || async move {
            let Peer::Tcp { client, .. } = peer else { return };
            let mut shutdown = tasks.shutdown();
            // Boxed, so that an open connection uses no memory for its handshake.
            let handshake = Box::pin(handshake(stream, client, &credentials));
            let stream = tokio::select! {
                stream = timeout(handshake_timeout, handshake) => stream,
                () = shutdown.wait() => return,
            };
            match stream {
                Ok(Some(stream)) if stream.get_ref().1.alpn_protocol() == Some(b"h2") => {
                    Box::pin(http2::serve(stream, activity, answer, tasks)).await;
                }
                Ok(Some(stream)) => connection::serve(stream, activity, answer, shutdown).await,
                Ok(None) => {}
                Err(_) => {
                    credentials.log_failure(client, "it exceeds limits.https_handshake_timeout");
                }
            }
        }
    };
    accept(socket, (limits, metrics), UNABLE, serve, tasks).await;
}

async fn handshake(
    stream: TcpStream,
    client: SocketAddr,
    credentials: &Credentials,
) -> Option<Box<TlsStream<TcpStream>>> {
    let mut first = FirstBytes::default();
    // A load balancer's check only opens the connection.
    stream.peek(&mut first).await.ok().filter(|count| *count > 0)?;
    handshake_after(first, stream, client, credentials).await
}

/// Makes the handshake, or logs why it has failed. `first` must still be readable from `stream`.
pub(super) async fn handshake_after<S: AsyncRead + AsyncWrite + Unpin>(
    first: FirstBytes,
    stream: S,
    client: impl Display,
    credentials: &Credentials,
) -> Option<Box<TlsStream<S>>> {
    let (stream, cause, refusal) = match credentials.server() {
        _ if first[0].is_ascii_uppercase() => {
            (stream, Some("the client has sent plain HTTP".to_owned()), NOT_TLS)
        }
        // A hello of TLS 1.1 or 1.0. rustls would send `handshake_failure`, which names no cause.
        _ if matches!(first, [22, 3, _, _, _, 1, _, _, _, 3, 1 | 2]) => {
            let cause = "the client's protocol version is too old: TLS 1.2 or tls_min_version is the minimum";
            (stream, Some(cause.to_owned()), TOO_OLD)
        }
        None => {
            let cause = "this agent has no certificate: set cert_file and key_file";
            (stream, Some(cause.to_owned()), UNABLE)
        }
        Some(config) => match TlsAcceptor::from(config).accept(stream).into_fallible().await {
            Ok(stream) if is_outdated(&stream) => {
                credentials.log_failure(client, "the client's certificate has expired");
                return None;
            }
            Ok(stream) => return Some(Box::new(stream)),
            // rustls has sent its alert, which the client must still be able to read.
            Err((error, stream)) => (stream, tls::explain(&error, tls::Peer::Client), &[][..]),
        },
    };
    if let Some(cause) = cause {
        credentials.log_failure(client, &cause);
    }
    refuse(stream, refusal).await;
    None
}

/// Whether a session was resumed with a certificate that has expired meanwhile.
fn is_outdated<S>(stream: &TlsStream<S>) -> bool {
    let session = stream.get_ref().1;
    let certificate = session.peer_certificates().and_then(<[_]>::first);
    session.handshake_kind() == Some(HandshakeKind::Resumed)
        && certificate.is_some_and(|it| tls::has_expired(it))
}
