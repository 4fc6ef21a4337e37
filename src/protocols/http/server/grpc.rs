//! A port for gRPC and HTTP together, as etcd has it. The first bytes of a connection show whether it has
//! TLS, and those inside whether it is HTTP/2.
//!
//! One address may have any number of connections, because an API server of Kubernetes opens hundreds.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use base::lifecycle::Tasks;
use base::limits::HTTP_HEAD_TIME_MAX;
use base::telemetry::Metrics;
use futures::future::BoxFuture;
use tls::Credentials;
use tokio::time::timeout;

use super::accept::{Accept, Peer};
use super::activity::Activity;
use super::listener::{Limits, accept};
use super::peeked::Peeked;
use super::{duplex, https};
use crate::Listener;

/// The first byte of TLS.
const HANDSHAKE: u8 = 22;
/// The first bytes of HTTP/2. Source: RFC 9113, section 3.4.
const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A socket at which clients speak gRPC or HTTP.
pub struct GrpcListener {
    pub socket: Listener,
    /// With these, clients use TLS. Each handshake looks whether their files have changed.
    pub credentials: Option<Credentials>,
    /// Whether clients may do without TLS although there are credentials.
    pub accepts_plain: bool,
    pub options: GrpcOptions,
    pub metrics: Metrics,
}

/// The settings of HTTP/2. The defaults are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrpcOptions {
    /// Maximum number of requests of one connection at the same time.
    pub streams_max: u32,
    /// After so long a silence, the client gets a ping. Zero switches pings off.
    pub ping_interval: Duration,
    /// How long the answer to a ping may take. Zero switches pings off.
    pub ping_timeout: Duration,
}

impl Default for GrpcOptions {
    fn default() -> Self {
        Self {
            streams_max: u32::MAX,
            ping_interval: Duration::from_hours(2),
            ping_timeout: Duration::from_secs(20),
        }
    }
}

/// What the handshake of a connection has shown.
#[derive(Default)]
pub struct Security {
    pub has_tls: bool,
    /// The common name in the client's verified certificate. It is empty if the certificate has none.
    pub common_name: Option<Arc<str>>,
}

type Answer = dyn Fn(&Security, Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync;

struct Port {
    credentials: Option<Credentials>,
    accepts_plain: bool,
    options: GrpcOptions,
    answer: Box<Answer>,
    tasks: Tasks,
}

impl GrpcListener {
    /// Answers requests until the shutdown of `tasks`.
    pub async fn serve(self, answer: Box<Answer>, tasks: Tasks) {
        let Self { socket, credentials, accepts_plain, options, metrics } = self;
        let port = Arc::new(Port { credentials, accepts_plain, options, answer, tasks });
        match socket {
            Listener::Tcp(socket) => {
                // Connections inherit this. HTTP/1 has no pings, so only this ends the watch of a dead host.
                let probes = socket2::TcpKeepalive::new().with_time(Duration::from_secs(30));
                if let Err(error) = socket2::SockRef::from(&socket).set_tcp_keepalive(&probes) {
                    tracing::debug!(%error, "cannot set SO_KEEPALIVE");
                }
                port.listen(socket, metrics).await;
            }
            Listener::Unix(socket) => port.listen(socket, metrics).await,
        }
    }
}

impl Port {
    async fn listen<L: Accept>(self: Arc<Self>, socket: L, metrics: Metrics) {
        let limits = Limits { connections_a_client: Arc::default(), ..Limits::default() };
        let serve = |stream: L::Stream, activity, _quota, peer| {
            let port = Arc::clone(&self);
            move || port.serve(Peeked::new(Box::new(stream)), activity, peer)
        };
        accept(socket, (limits, metrics), &[], serve, &self.tasks).await;
    }

    async fn serve(self: Arc<Self>, stream: Peeked, activity: Activity, peer: Peer) {
        let mut shutdown = self.tasks.shutdown();
        let opening = Box::pin(async {
            let (mut stream, security) = self.secure(stream, peer).await?;
            let is_http2 = stream.peek().await? == *b"PRI " && stream.peek().await? == PREFACE;
            Some((stream, security, is_http2))
        });
        let opened = tokio::select! {
            opened = timeout(HTTP_HEAD_TIME_MAX, opening) => opened,
            () = shutdown.wait() => return,
        };
        let Ok(Some((stream, security, is_http2))) = opened else { return };
        let answer = |request| (self.answer)(&security, request);
        if is_http2 {
            duplex::serve_http2(
                stream.with_valid_authority(),
                activity,
                answer,
                self.options,
                &self.tasks,
            )
            .await;
        } else {
            duplex::serve_http1(stream, activity, answer, shutdown).await;
        }
    }

    async fn secure(&self, mut stream: Peeked, peer: Peer) -> Option<(Peeked, Security)> {
        let first: https::FirstBytes = stream.peek().await?;
        let is_plain = self.accepts_plain && first[0] != HANDSHAKE;
        let Some(credentials) = self.credentials.as_ref().filter(|_| !is_plain) else {
            return Some((stream, Security::default()));
        };
        let followed = credentials.clone();
        tokio::task::spawn_blocking(move || followed.refresh()).await.ok()?;
        let client = match peer {
            Peer::Tcp { client, .. } => client.to_string(),
            Peer::Unix(_) | Peer::Unknown => "a local process".to_owned(),
        };
        let stream = https::handshake_after(first, stream, client, credentials).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let common_name = certificate.map(|own| tls::common_name(own).unwrap_or_default().into());
        Some((Peeked::new(stream), Security { has_tls: true, common_name }))
    }
}
