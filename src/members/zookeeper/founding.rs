//! How a server without data finds its ensemble, or forms one.
//!
//! Raft needs all founders to begin with the same voters. These are the numbers of folders, and any majority
//! of the servers may be the first to run. So the founders choose the first roster with one instance of Paxos.
//! A server that has seen an ensemble takes no part in that, and waits until the leader adds its folder.
//! With `db.autocreate=false`, the same holds for a server without the file `initialize`.

use std::time::Duration;

use base::time;
use serde::{Deserialize, Serialize};

use super::error::MemberError;
use super::folder::{lacks_marker, remove_marker};
use super::local::LocalServer;
use super::messages::{Reports, Request, participants};
use super::roster::Roster;

/// How long a majority waits for the other servers, which may have data.
const ABSENT_WAIT: Duration = Duration::from_secs(2);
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
            let founders = self.ask_founders(&Request::Report).await?;
            majority_since = founders.as_ref().map(|_| majority_since.unwrap_or_else(time::now));
            let has_waited = majority_since.is_some_and(|since| since.elapsed() >= ABSENT_WAIT);
            if let Some(founders) =
                founders.filter(|found| has_waited || found.len() == voters.len())
            {
                self.propose(&founders).await?;
            }
            if self.roster().is_none() {
                self.warn_if_late(self.reason_to_wait());
                tokio::time::sleep(Duration::from_millis(
                    PAUSE_MILLIS + time::random() % PAUSE_MILLIS,
                ))
                .await;
            }
        }
    }

    fn reason_to_wait(&self) -> &'static str {
        if !self.may_found() {
            "this server has no data, and waits until the ensemble adds it. That needs a majority of servers \
             that have their data, and have its line in their files"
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
                Request::Report | Request::Raft { .. } => true,
            };
            has_granted
                && !report.lacks_marker
                && voters.contains(id)
                && participants(&report.lines) == voters
        });
        let has_majority =
            reports.len() * 2 > voters.len() && reports.contains_key(&self.options.id);
        Ok((has_majority && self.may_found()).then_some(reports))
    }
}
