//! Opens connections to other servers.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all, ready, select_ok};
use support::transport::{Encryption, Halves};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::MemberError;
use super::line::{Endpoint, Line};
use super::local::LocalServer;
use super::messages::{Report, Reports, Request, receive, send};
use crate::member::Stream;

/// How long a server waits for the report of another.
const REPORT_WAIT: Duration = Duration::from_secs(3);

/// Why another server can't take part.
#[derive(Debug, thiserror::Error)]
enum PeerError {
    #[error("{}", tls::explain(.0, tls::Peer::Server).unwrap_or_else(|| .0.to_string()))]
    Connection(#[from] io::Error),
    #[error(
        "{0}. All servers must run `portolan zookeeper`, agree about sslQuorum, and trust each other"
    )]
    NoReport(io::Error),
    #[error("the server at its address has the myid {0}")]
    OtherId(u64),
    #[error(
        "it belongs to another ensemble, with another tree. Stop the servers whose tree you don't want, and \
        move their data away"
    )]
    OtherEnsemble,
}

struct Answer {
    report: Report,
    stream: Box<dyn Stream>,
}

impl LocalServer {
    /// Sends a request to all servers including this one, and adopts their rosters.
    pub(super) async fn ask_all(&self, request: &Request) -> Result<Reports, MemberError> {
        let mut reports = Reports::from([(self.options.id, self.answer(request)?)]);
        let mut others = self.known_lines();
        others.remove(&self.options.id);
        let answers = join_all(others.iter().map(|(id, line)| self.ask(*id, line, request))).await;
        for Answer { report, .. } in answers.into_iter().flatten() {
            report.file.roster.iter().try_for_each(|roster| self.adopt(roster))?;
            reports.insert(report.id, report);
        }
        Ok(reports)
    }

    /// Tries all addresses of a server at once, and logs a failure.
    async fn ask(&self, id: u64, line: &Line, request: &Request) -> io::Result<Answer> {
        line.endpoints().next().ok_or(ErrorKind::NotFound)?;
        let first =
            select_ok(line.endpoints().map(|endpoint| self.ask_at(id, endpoint, request).boxed()));
        let error = match timeout(REPORT_WAIT, first).await {
            Ok(Ok((answer, _slower))) => return Ok(answer),
            Ok(Err(error)) => error,
            Err(elapsed) => PeerError::Connection(elapsed.into()),
        };
        self.warn(&format!("cannot connect to server.{id}={line}: {error}"));
        // Raft takes a refused connection for the end of that process.
        Err(if let PeerError::Connection(error) = error {
            error
        } else {
            ErrorKind::NotConnected.into()
        })
    }

    async fn ask_at(
        &self,
        id: u64,
        endpoint: &Endpoint,
        request: &Request,
    ) -> Result<Answer, PeerError> {
        let stream = self.addresses.connect(&endpoint.host, endpoint.port).await?;
        let mut stream: Box<dyn Stream> = match &self.options.quorum_tls {
            Some(tls) => tls.connect(stream, &endpoint.host).await?,
            None => Box::new(stream),
        };
        send(&mut stream, request).await?;
        let report: Report = receive(&mut stream).await.map_err(PeerError::NoReport)?;
        if report.id != id {
            return Err(PeerError::OtherId(report.id));
        }
        if self.ensemble().zip(report.file.ensemble()).is_some_and(|(own, other)| own != other) {
            return Err(PeerError::OtherEnsemble);
        }
        Ok(Answer { report, stream })
    }

    /// Raft itself checks that the other server has the expected folder.
    async fn dial(self: Arc<Self>, id: Option<u64>) -> io::Result<Halves> {
        let id = id.filter(|_| *self.is_reachable.borrow()).ok_or(ErrorKind::NotConnected)?;
        let known = self.ensemble().zip(self.known_lines().remove(&id));
        let (ensemble, line) = known.ok_or(ErrorKind::NotConnected)?;
        let Answer { report, stream } = self.ask(id, &line, &Request::Raft { ensemble }).await?;
        let is_member = report.file.ensemble() == Some(ensemble);
        Ok(is_member.then(|| access::halves(stream)).ok_or(ErrorKind::NotConnected)?)
    }
}

/// Raft's way to other servers. The address of a server is its id.
pub(super) struct RaftTransport(pub(super) Arc<LocalServer>);

impl fmt::Debug for RaftTransport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("RaftTransport")
    }
}

impl Encryption for RaftTransport {
    fn dial(&self, address: &str) -> Option<BoxFuture<'static, io::Result<Halves>>> {
        Some(Arc::clone(&self.0).dial(address.parse().ok()).boxed())
    }

    /// Raft has no socket of its own.
    fn connect(&self, _: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        ready(Err(ErrorKind::Unsupported.into())).boxed()
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        self.connect(stream)
    }
}
