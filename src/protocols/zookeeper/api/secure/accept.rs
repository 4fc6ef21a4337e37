//! The handshake with a client.

use std::net::SocketAddr;
use std::time::Duration;

use support::tasks::blocking;
use tls::{Credentials, Peer, TlsError};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::options::TlsOptions;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a refused client has to read the alert.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between two checks for changed files.
const REFRESH_PAUSE: Duration = Duration::from_secs(2);
/// The first byte of TLS. Neither a valid frame nor a four-letter word begins with it.
const HANDSHAKE_RECORD: u8 = 22;

/// A connection with or without TLS. A writer must flush it.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(crate) struct Accepted {
    pub(crate) stream: Box<dyn Stream>,
    /// `None` if the port has admitted the client without TLS.
    pub(crate) tls: Option<TlsClient>,
}

pub(crate) struct TlsClient {
    /// The client's verified certificate.
    pub(crate) certificate: Option<Vec<u8>>,
}

/// The certificates and the rules of a port with TLS. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tls {
    credentials: Credentials,
    allows_plain: bool,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    ///
    /// If a file can't be used, or there is no certificate.
    pub fn new(options: TlsOptions) -> Result<Self, TlsError> {
        Ok(Self {
            allows_plain: options.allows_plain,
            credentials: options.credentials("zookeeper")?,
        })
    }

    /// The certificates in use.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    pub(crate) async fn follow_files(self) {
        follow_files(self.credentials, "zookeeper").await;
    }

    /// Makes the handshake, or logs why it has failed.
    pub(crate) async fn accept(&self, stream: TcpStream, client: SocketAddr) -> Option<Accepted> {
        // Boxed, so that an open connection uses no memory for its handshake.
        let outcome = timeout(HANDSHAKE_TIMEOUT, Box::pin(self.handshake(stream, client))).await;
        outcome
            .inspect_err(|_| self.credentials.log_failure(client, "it has taken too long"))
            .ok()?
    }

    async fn handshake(&self, stream: TcpStream, client: SocketAddr) -> Option<Accepted> {
        let mut first = [0];
        // A load balancer's check only opens the connection.
        stream.peek(&mut first).await.ok().filter(|count| *count > 0)?;
        if first != [HANDSHAKE_RECORD] {
            if self.allows_plain {
                return Some(Accepted { stream: Box::new(stream), tls: None });
            }
            self.credentials
                .log_failure(client, "the client does not use TLS, which this port requires");
            return None;
        }
        match TlsAcceptor::from(self.credentials.server()?).accept(stream).into_fallible().await {
            Ok(stream) => {
                let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
                let certificate = chain.first().map(|own| own.to_vec());
                Some(Accepted { stream: Box::new(stream), tls: Some(TlsClient { certificate }) })
            }
            Err((error, mut stream)) => {
                let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
                if let Some(tokio_rustls::rustls::Error::NoCertificatesPresented) = inner {
                    self.credentials.log_failure(
                        client,
                        "the client has sent no certificate, and needs one of a trusted authority",
                    );
                } else if let Some(cause) = tls::explain(&error, Peer::Client) {
                    self.credentials.log_failure(client, &cause);
                }
                // Closing with unread bytes would reset the connection, and the client might lose the alert.
                stream.shutdown().await.ok()?;
                drop(
                    timeout(ALERT_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink()))
                        .await,
                );
                None
            }
        }
    }
}

/// Reads the files again whenever they change, and logs each new problem. This never returns.
pub async fn follow_files(credentials: Credentials, port: &'static str) {
    let mut logged = Vec::new();
    loop {
        let credentials = credentials.clone();
        let refresh = move || {
            credentials.refresh();
            credentials.warnings()
        };
        let warnings = blocking(refresh).await.unwrap_or_default();
        for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
            tracing::warn!(port, "{warning}");
        }
        logged = warnings;
        sleep(REFRESH_PAUSE).await;
    }
}
