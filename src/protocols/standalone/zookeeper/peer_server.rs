//! The quorum port: answers one request on each connection, and passes those for Raft on.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use base::lifecycle::Tasks;
use futures::FutureExt as _;
use http_server::Listener;
use support::transport::Halves;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::line::Line;
use super::local::LocalServer;
use super::messages::{Request, receive, send};
use crate::member::{Stream, accept_all};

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
        accept_all(Listener::Tcp(listener), self.tasks.clone(), move |stream, from| {
            self.clone().serve(stream, from.unwrap_or(Ipv4Addr::LOCALHOST.into())).boxed()
        })
        .await;
    }

    async fn serve(self, stream: Box<dyn Stream>, from: IpAddr) -> io::Result<()> {
        let mut stream = self.secure(stream, from).await?;
        let request: Request = receive(&mut stream).await?;
        let report = self.local.answer(&request).map_err(io::Error::other)?;
        send(&mut stream, &report).await?;
        match request {
            // The port of a standalone server gives no access to its tree.
            _ if self.local.is_standalone() => {}
            Request::Raft { ensemble } if report.file.ensemble() == Some(ensemble) => {
                let sent = self.raft.send((access::halves(stream), from.to_string())).await;
                return sent.map_err(|_stopped| ErrorKind::BrokenPipe.into());
            }
            Request::Emptied { disk } => self.local.note_emptied(disk).map_err(io::Error::other)?,
            Request::Observe { id, mut line } => {
                line.replace_wildcards(from);
                self.local.add_guest(id, line).map_err(io::Error::other)?;
            }
            _ => {}
        }
        self.local.asked.notify_one();
        Ok(())
    }

    async fn secure(&self, stream: Box<dyn Stream>, from: IpAddr) -> io::Result<Box<dyn Stream>> {
        let Some(quorum) = &self.local.options.quorum_tls else { return Ok(stream) };
        let lines = self.local.known_lines();
        let hosts: Vec<String> = lines
            .values()
            .flat_map(Line::endpoints)
            .map(|endpoint| endpoint.host.clone())
            .collect();
        quorum.accept(stream, &hosts, from.to_canonical()).await.inspect_err(|error| {
            let cause = tls::explain(error, tls::Peer::Client).unwrap_or_else(|| error.to_string());
            quorum.credentials.log_failure(from, &cause);
        })
    }
}
