//! Opens connections to other servers.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, select_ok};
use support::transport::Halves;
use tokio::time::timeout;

use super::error::MemberError;
use super::line::{Endpoint, Line, Lines};
use super::local::LocalServer;
use super::messages::{Report, Reports, Request, receive, send};
use crate::member::{Dialler, Stream, replaces};

/// How long a server waits for the report of another.
const REPORT_WAIT: Duration = Duration::from_secs(3);

/// Why another server can't take part.
#[derive(Debug, thiserror::Error)]
enum PeerError {
    #[error("{}", tls::explain(.0, tls::Peer::Server).unwrap_or_else(|| .0.to_string()))]
    Connection(#[from] io::Error),
    #[error(
        "{0}. Unless it has just stopped: all servers must run `portolan zookeeper`, agree about sslQuorum, and trust each other"
    )]
    NoReport(io::Error),
    #[error("the server at its address has the myid {0}")]
    OtherId(u64),
    #[error(
        "it belongs to another ensemble, with another tree. Stop the servers whose tree you don't want, and \
        move their data away"
    )]
    OtherEnsemble,
    #[error("it has lost its data, and has begun an empty tree, which it now sets aside")]
    Emptied,
    #[error("it has gone on without the majority, and has replaced this server's ensemble")]
    Successor,
    #[error(
        "it still belongs to the ensemble that was replaced. It leaves that when it reaches this server"
    )]
    Predecessor,
}

/// The result of a request to several servers.
pub(super) struct Answers {
    pub(super) reports: Reports,
    /// The servers whose hosts have refused the connection, so that their processes have ended.
    pub(super) ended: BTreeSet<u64>,
    /// The number of servers that run, but can't take part.
    pub(super) unusable: usize,
}

struct Answer {
    report: Report,
    stream: Box<dyn Stream>,
}

impl LocalServer {
    /// Sends a request to all servers including this one, and adopts their rosters.
    pub(super) async fn ask_all(&self, request: &Request) -> Result<Reports, MemberError> {
        Ok(self.ask_these(self.known_lines(), request).await?.reports)
    }

    pub(super) async fn ask_these(
        &self,
        mut others: Lines,
        request: &Request,
    ) -> Result<Answers, MemberError> {
        let mut reports = Reports::from([(self.options.id, self.answer(request)?)]);
        let mut unusable = 0;
        let mut ended = BTreeSet::new();
        others.remove(&self.options.id);
        let answers = join_all(others.iter().map(|(id, line)| self.ask(*id, line, request))).await;
        for (id, answer) in others.into_keys().zip(answers) {
            match answer {
                Ok(Answer { report, .. }) => {
                    report.file.roster.iter().try_for_each(|roster| self.adopt(roster))?;
                    reports.insert(id, report);
                }
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => ended.extend([id]),
                Err(error) => unusable += usize::from(error.kind() == ErrorKind::NotConnected),
            }
        }
        Ok(Answers { reports, ended, unusable })
    }

    /// Names this server to the others, whose files may lack it. A new participant observes until they list it.
    pub(super) async fn ask_to_observe(&self) {
        let id = self.options.id;
        let mut others = self.known_lines();
        let is_new = self.roster().is_none() && !self.may_found();
        let may_observe =
            |own: &Line| own.is_observer || is_new || self.options.reconfiguration.is_some();
        let Some(line) = others.remove(&id).filter(may_observe) else { return };
        let request = Request::Observe { id, line };
        let mut attempts = Vec::new();
        for (other, line) in &others {
            for endpoint in line.endpoints() {
                attempts
                    .push(timeout(REPORT_WAIT, self.ask_at(*other, endpoint, &request).boxed()));
            }
        }
        join_all(attempts).await;
    }

    /// Refuses a server of another ensemble, and stores it if that has replaced this one.
    fn check_ensemble(&self, report: &Report) -> Result<(), PeerError> {
        let Some((own, other)) = self.roster().zip(report.file.roster.as_ref()) else {
            return Ok(());
        };
        if own.ensemble == other.ensemble {
            return Ok(());
        }
        if replaces(&own.replaced, other.ensemble) {
            return Err(PeerError::Predecessor);
        }
        if !replaces(&other.replaced, own.ensemble) {
            let is_emptied = own.finds_emptied(self.disk, other, report.file.disk);
            return Err(if is_emptied { PeerError::Emptied } else { PeerError::OtherEnsemble });
        }
        if report.lines.contains_key(&self.options.id) && self.lines().contains_key(&report.id) {
            self.set_aside(None).map_err(io::Error::other)?;
        } else {
            self.update(|file| file.history.is_replaced = true).map_err(io::Error::other)?;
        }
        Err(PeerError::Successor)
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
        let Answer { report, stream } = self.exchange(endpoint, request).await?;

        // This comes first, because a server without lines has no id.
        let checked = self.check_ensemble(&report);
        if matches!(checked, Err(PeerError::Emptied)) {
            // The next request repeats a notice that fails.
            drop(self.exchange(endpoint, &Request::Emptied { disk: report.file.disk }).await);
        }
        checked?;
        if report.id != id {
            return Err(PeerError::OtherId(report.id));
        }
        Ok(Answer { report, stream })
    }

    async fn exchange(&self, endpoint: &Endpoint, request: &Request) -> Result<Answer, PeerError> {
        let stream = self.addresses.connect(&endpoint.host, endpoint.port).await?;
        let mut stream: Box<dyn Stream> = match &self.options.quorum_tls {
            Some(tls) => tls.connect(stream, &endpoint.host).await?,
            None => Box::new(stream),
        };
        send(&mut stream, request).await?;
        let report = receive(&mut stream).await.map_err(PeerError::NoReport)?;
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
pub(super) fn dialler(local: Arc<LocalServer>) -> Dialler {
    Dialler(Box::new(move |address| Arc::clone(&local).dial(address.parse().ok()).boxed()))
}
