//! The quorum port: answers one request on each connection, and passes those for Raft on.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use support::transport::Halves;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};

use super::line::Line;
use super::local::LocalServer;
use super::messages::{Request, receive, send};
use crate::member::{Stream, set_tcp_options};

/// Maximum number of connections that Raft doesn't have, and for how long each may live.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// The pause after a failed `accept`, for example because the process has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct PeerServer {
    pub(super) local: Arc<LocalServer>,
    pub(super) raft: mpsc::Sender<(Halves, String)>,
    /// The tasks on Raft's runtime, so that clients can't delay heartbeats.
    pub(super) tasks: Tasks,
}

impl PeerServer {
    /// Accepts connections until the future is dropped.
    pub(super) async fn run(self, listener: TcpListener) {
        let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
        while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
            let accepted = listener.accept().await;
            let Ok((stream, from)) = accepted
                .inspect_err(|error| self.local.warn(&format!("cannot accept a server: {error}")))
            else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let served = timeout(HANDSHAKE_TIME, self.clone().serve(stream, from));
            self.tasks.spawn_until_shutdown(async move {
                if let Ok(Err(error)) = served.await {
                    tracing::debug!(%from, %error, "a connection to the quorum port has failed");
                }
                drop(permit);
            });
        }
    }

    async fn serve(self, stream: TcpStream, from: SocketAddr) -> io::Result<()> {
        set_tcp_options(&stream)?;
        let mut stream = self.secure(stream, from).await?;
        let request: Request = receive(&mut stream).await?;
        let report = self.local.answer(&request).map_err(io::Error::other)?;
        send(&mut stream, &report).await?;
        if matches!(request, Request::Raft { ensemble } if report.file.ensemble() == Some(ensemble))
        {
            let sent = self.raft.send((access::halves(stream), from.to_string())).await;
            return sent.map_err(|_stopped| ErrorKind::BrokenPipe.into());
        }
        self.local.asked.notify_one();
        Ok(())
    }

    async fn secure(&self, stream: TcpStream, from: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let Some(quorum) = &self.local.options.quorum_tls else { return Ok(Box::new(stream)) };
        let lines = self.local.known_lines();
        let hosts = lines
            .values()
            .flat_map(Line::endpoints)
            .map(|endpoint| endpoint.host.clone())
            .collect();
        quorum.accept(stream, hosts).await.inspect_err(|error| {
            let cause = tls::explain(error, tls::Peer::Client).unwrap_or_else(|| error.to_string());
            quorum.credentials.log_failure(from, &cause);
        })
    }
}
