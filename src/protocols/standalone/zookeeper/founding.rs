//! How a server without data finds its ensemble, or forms one.
//!
//! Raft needs all founders to begin with the same voters. These are the numbers of folders, and any majority
//! of the servers may be the first to run. So the founders choose the first roster with one instance of Paxos.
//! A server that has seen an ensemble takes no part in that, and waits until the leader adds its folder.
//! With `db.autocreate=false`, the same holds for a server without the file `initialize`.
//!
//! So a server that has lost its data gets the tree before it votes. ZooKeeper lets it vote at once, which can lose acknowledged writes.
//!
//! A standalone server has no port for other servers. So the founders also ask the absent ones as clients.
//!
//! A majority of founders waits five seconds for the rest. A server removes the file `initialize` when it has joined an
//! ensemble, and one that is added or replaced later needs no such file. Unlike in ZooKeeper, this guard also covers a
//! standalone server.
//!
//! An empty majority founds a new ensemble if no old server answers. As soon as one calls them, they set the new tree aside,
//! and wait until the old ensemble adds them (`recovery`). In ZooKeeper, the old server stays out, or loses its tree.
//!
//! A server that waits for the file `initialize` says so in its log. It needs no restart when the file is created.

use std::io;
use std::time::Duration;

use base::time;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::error::MemberError;
use super::folder::{lacks_marker, remove_marker};
use super::local::LocalServer;
use super::messages::{Reports, Request, participants};
use super::roster::Roster;
use crate::member::is_majority;

/// How long a majority waits for the other servers, which may have data.
const ABSENT_WAIT: Duration = Duration::from_secs(5);
/// How long the answer to `srvr` may take, and how many of its bytes are read.
const PROBE_WAIT: Duration = Duration::from_secs(3);
const PROBE_BYTES_MAX: u64 = 4096;
/// The shortest pause between two attempts. A random part keeps proposers from interrupting each other.
const PAUSE_MILLIS: u64 = 100;

/// The number of an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ballot {
    round: u64,
    disk: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposal {
    ballot: Ballot,
    roster: Roster,
}

/// The state of an acceptor in Paxos.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Acceptor {
    promised: Ballot,
    accepted: Option<Proposal>,
}

impl Acceptor {
    pub(super) fn receive(&mut self, request: &Request) {
        match request {
            Request::Prepare(ballot) => self.promised = self.promised.max(*ballot),
            Request::Accept(proposal) if proposal.ballot >= self.promised => {
                *self = Self { promised: proposal.ballot, accepted: Some(proposal.clone()) };
            }
            _ => {}
        }
    }
}

impl LocalServer {
    /// Waits until this server has a roster.
    pub(super) async fn find_ensemble(&self) -> Result<Roster, MemberError> {
        let voters = participants(&self.options.lines);
        let mut majority_since = None;
        loop {
            if let Some(roster) = self.roster() {
                remove_marker(&self.options)?;
                return Ok(roster);
            }
            self.ask_to_observe().await;
            let mut founders = self.ask_founders(&Request::Report).await?;
            if let Some(found) = &founders
                && self.finds_lone_server(found).await
            {
                founders = None;
            }
            majority_since = founders.as_ref().map(|_| majority_since.unwrap_or_else(time::now));
            let mut spread_millis = PAUSE_MILLIS;
            let has_waited = majority_since.is_some_and(|since| since.elapsed() >= ABSENT_WAIT);
            if let Some(founders) =
                founders.filter(|found| has_waited || found.len() == voters.len())
            {
                let began = time::now();
                self.propose(&founders).await?;
                // On slow machines, the other proposer needs as long for an attempt without interruption.
                spread_millis += 3 * u64::try_from(began.elapsed().as_millis()).unwrap_or(0);
            }
            if self.roster().is_none() {
                self.warn_if_late(self.reason_to_wait());
                tokio::time::sleep(Duration::from_millis(
                    PAUSE_MILLIS + time::random() % spread_millis,
                ))
                .await;
            }
        }
    }

    /// Whether a participant that is no founder may serve a tree.
    async fn finds_lone_server(&self, founders: &Reports) -> bool {
        let ports = &self.options.client_ports;
        let plain = ports.iter().find(|port| port.key == "clientPort");
        let mut probes = Vec::new();
        for (id, line) in self
            .options
            .lines
            .iter()
            .filter(|(id, line)| !line.is_observer && !founders.contains_key(id))
        {
            let client = line.client.as_ref().or(ports.first().map(|port| &port.endpoint));
            let Some((quorum, client)) = line.endpoints().next().zip(client) else { continue };
            let is_plain = plain.is_some() || line.client.is_some();
            // With TLS only the open port shows the server, and on a shared host that may be a founder's.
            let has_host =
                |id| self.options.lines[id].endpoints().any(|own| own.host == quorum.host);
            if is_plain || !founders.keys().any(has_host) {
                probes.push(timeout(
                    PROBE_WAIT,
                    self.probe(*id, &quorum.host, client.port, is_plain),
                ));
            }
        }
        join_all(probes).await.iter().any(|found| matches!(found, Ok(Ok(true))))
    }

    async fn probe(&self, id: u64, host: &str, port: u16, is_plain: bool) -> io::Result<bool> {
        let mut stream = self.addresses.connect(host, port).await?;
        if is_plain {
            let mut answer = String::new();
            stream.write_all(b"srvr").await?;
            stream.take(PROBE_BYTES_MAX).read_to_string(&mut answer).await?;
            if !answer.lines().any(|line| line.starts_with("Mode: ")) {
                return Ok(false);
            }
            self.forbid_founding();
        }
        self.warn(&format!(
            "server.{id} serves clients at {host}:{port}, so this server starts no empty tree. Restart that one with these lines"
        ));
        Ok(true)
    }

    fn reason_to_wait(&self) -> &'static str {
        if !self.may_found() {
            "this server has no data, and waits until the ensemble adds it. That needs a majority of servers \
             that have their data, and a myid that no other server has"
        } else if lacks_marker(&self.options) {
            "this server has no data, and db.autocreate is false, so it waits for servers that have the tree. \
             To start with an empty tree, create the file `initialize` in the dataDir of each server"
        } else if self.options.needs_marker {
            "this server has no data, and waits for a majority of servers that list the same participants, \
             and have the file `initialize`"
        } else {
            "this server has no data, and waits for a majority of servers that list the same participants"
        }
    }

    async fn propose(&self, founders: &Reports) -> Result<(), MemberError> {
        let round = founders.values().map(|report| report.file.acceptor.promised.round).max();
        let ballot = Ballot { round: round.unwrap_or(0).saturating_add(1), disk: self.disk };
        let Some(promises) = self.ask_founders(&Request::Prepare(ballot)).await? else {
            return Ok(());
        };
        let accepted =
            promises.values().filter_map(|report| report.file.acceptor.accepted.as_ref());
        let roster = match accepted.max_by_key(|proposal| proposal.ballot) {
            Some(proposal) => proposal.roster.clone(),
            None => Roster::first(&self.options.lines, &promises),
        };
        let request = Request::Accept(Proposal { ballot, roster: roster.clone() });
        if self.ask_founders(&request).await?.is_some() {
            self.adopt(&roster)?;
        }
        Ok(())
    }

    /// The participants that have granted a request, if they are a majority and no ensemble exists.
    async fn ask_founders(&self, request: &Request) -> Result<Option<Reports>, MemberError> {
        let voters = participants(&self.options.lines);
        let mut reports = self.ask_all(request).await?;
        reports.retain(|id, report| {
            let acceptor = &report.file.acceptor;
            let has_granted = match request {
                Request::Prepare(ballot) => acceptor.promised == *ballot,
                Request::Accept(proposal) => acceptor.accepted.as_ref() == Some(proposal),
                Request::Report
                | Request::Raft { .. }
                | Request::Observe { .. }
                | Request::Emptied { .. } => true,
            };
            has_granted
                && !report.lacks_marker
                && voters.contains(id)
                && participants(&report.lines) == voters
        });
        let has_majority =
            is_majority(reports.len(), voters.len()) && reports.contains_key(&self.options.id);
        Ok((has_majority && self.may_found()).then_some(reports))
    }
}
