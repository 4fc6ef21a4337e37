//! The request `reconfig`. Any server stores the new roster, and the leader makes Raft follow it.
//!
//! A new server observes until it is added, and a removed one observes until it is stopped. Each server keeps the roster in its
//! data folder and writes it to `dynamicConfigFile`, but never changes `zoo.cfg`.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use base::atomic_file::AtomicFile;
use tokio::time::{sleep, timeout};
use zookeeper_api::{ErrorCode, Reconfig};

use super::duties::PAUSE;
use super::ensemble::RosterEnsemble;
use super::error::MemberError;
use super::line::{Line, Lines, SERVERS_MAX, text_of};
use super::local::LocalServer;
use super::messages::{Reports, Request, participants};
use super::roster::{Entry, Roster};
use crate::member::is_majority;

/// How long a client waits for a change, which includes that a new participant catches up.
const CHANGE_TIME: Duration = Duration::from_mins(1);
/// Maximum length of the lists of a request in bytes, so that the roster fits into a report.
const REQUEST_BYTES_MAX: usize = 32 * 1024;

/// Why a `reconfig` has failed.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(
        "expected ids, and lines such as server.4=HOST:2888:3888;2181 with different addresses"
    )]
    Malformed,
    #[error(
        "there must be at least {0} participants, and at most {SERVERS_MAX} servers; see standaloneEnabled"
    )]
    Count(usize),
    #[error("server.{0} runs with other ports. Change its own file and restart it first")]
    OtherPorts(u64),
    #[error("the configuration has another version")]
    OtherVersion,
    #[error("a server is still being removed")]
    InProgress,
    #[error("most of the new participants don't answer")]
    NoQuorum,
    #[error("not all servers have this release and reconfigEnabled=true")]
    Disabled,
    #[error("the ensemble has not completed the change, and may still do so")]
    Unknown,
    #[error(transparent)]
    Fault(#[from] MemberError),
}

impl Refusal {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Malformed | Self::Count(_) | Self::OtherPorts(_) => ErrorCode::BadArguments,
            Self::OtherVersion => ErrorCode::BadVersion,
            Self::InProgress => ErrorCode::ReconfigInProgress,
            Self::NoQuorum => ErrorCode::NewConfigNoQuorum,
            Self::Disabled => ErrorCode::ReconfigDisabled,
            Self::Unknown => ErrorCode::OperationTimeout,
            Self::Fault(_) => ErrorCode::SystemError,
        }
    }
}

/// The lines that a request asks for.
fn wanted_lines(
    roster: &Roster,
    request: &Reconfig,
    participants_min: usize,
) -> Result<Lines, Refusal> {
    if roster.listed() != roster.staying() {
        return Err(Refusal::InProgress);
    }
    if request.version.is_some_and(|version| version != roster.version()) {
        return Err(Refusal::OtherVersion);
    }
    let lines = changed(roster.listed(), request).ok_or(Refusal::Malformed)?;
    if participants(&lines).len() < participants_min || lines.len() > SERVERS_MAX {
        return Err(Refusal::Count(participants_min));
    }
    Ok(lines)
}

fn changed(mut lines: Lines, request: &Reconfig) -> Option<Lines> {
    let Reconfig { joining, leaving, members, .. } = request;
    let is_whole = !members.is_empty();
    if is_whole {
        lines.clear();
    }
    if joining.len() + leaving.len() + members.len() > REQUEST_BYTES_MAX {
        return None;
    }
    for id in items(leaving) {
        lines.remove(&id.parse().ok()?);
    }
    for item in
        items(if is_whole { members } else { joining }).filter(|item| !item.starts_with("version="))
    {
        let (key, text) = item.split_once('=')?;
        let id = key.trim().trim_start_matches("server.").parse().ok()?;
        let line: Line = text.parse().ok()?;
        lines.remove(&id);
        let is_taken = lines.values().any(|other| other.shares_endpoint(&line));
        if is_taken || line.has_wildcard() || (line.client.is_none() && !is_whole) {
            return None;
        }
        lines.insert(id, line);
    }
    (text_of(&lines).len() <= REQUEST_BYTES_MAX).then_some(lines)
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty())
}

/// The roster with these lines, at which the reports were asked for.
fn with_lines(roster: &Roster, lines: Lines, reports: &Reports) -> Result<Roster, Refusal> {
    let voters = participants(&lines);
    if !is_majority(voters.iter().filter(|id| reports.contains_key(id)).count(), voters.len()) {
        return Err(Refusal::NoQuorum);
    }
    let mut next = Roster { is_dynamic: true, ..roster.clone() };
    for (id, entry) in &mut next.servers {
        entry.is_leaving |= !entry.is_guest && !lines.contains_key(id);
    }
    for (id, line) in lines {
        let report = reports.get(&id);
        let known = next.servers.remove(&id);
        let is_changed = known.as_ref().is_none_or(|known| known.line != line);
        // A server opens its ports only at its start.
        let clients = line.client.iter().map(|client| client.port);
        let mut ports = line.endpoints().map(|endpoint| endpoint.port).chain(clients);
        if is_changed
            && report.is_some_and(|report| ports.any(|port| !report.ports.contains(&port)))
        {
            return Err(Refusal::OtherPorts(id));
        }
        drop(ports);
        let entry = match known {
            Some(known) => Entry { line, is_guest: false, is_leaving: false, ..known },
            None => Entry::new(line, report),
        };
        next.servers.insert(id, entry);
    }
    let is_enabled = next.is_upgraded() && reports.values().all(|report| report.reconfigures);
    if is_enabled { Ok(next) } else { Err(Refusal::Disabled) }
}

impl RosterEnsemble {
    /// Returns when the quorum is what the client then expects.
    pub(super) async fn change_servers(
        &self,
        request: &Reconfig,
        participants_min: usize,
    ) -> Result<(), ErrorCode> {
        let change = async {
            while !self.store_change(request, participants_min).await? {}
            while !self.is_settled().await? {
                sleep(PAUSE / 10).await;
            }
            Ok(())
        };
        timeout(CHANGE_TIME, Box::pin(change)).await.unwrap_or(Err(Refusal::Unknown)).map_err(
            |refusal| {
                self.local.warn(&format!("a reconfig has failed: {refusal}"));
                refusal.code()
            },
        )
    }

    /// Returns `false` if the roster has changed meanwhile.
    async fn store_change(
        &self,
        request: &Reconfig,
        participants_min: usize,
    ) -> Result<bool, Refusal> {
        if !self.catch_up().await {
            return Err(Refusal::Unknown);
        }
        let stored = self.read_local()?;
        let roster = self.local.roster().ok_or(Refusal::Unknown)?;
        let lines = wanted_lines(&roster, request, participants_min)?;
        let reports = self.local.ask_these(lines.clone(), &Request::Report).await?.reports;
        let next = with_lines(&roster, lines, &reports)?;
        self.replace(stored.as_deref(), &roster, next).await?.ok_or(Refusal::Unknown)
    }

    /// Whether each server that answers has its new role. The requests also wake the leader's loop.
    async fn is_settled(&self) -> Result<bool, MemberError> {
        self.local.asked.notify_one();
        let reports = self.local.ask_all(&Request::Report).await?;
        let roster = self.local.roster().unwrap_or_default();
        // A removed server no longer learns who votes.
        let is_removed = roster.id_of(self.local.disk).is_none();
        Ok(roster.servers.iter().all(|(id, entry)| {
            let has_role = self.server.replica.is_voter(entry.disk) == entry.votes();
            !entry.is_leaving && (has_role || is_removed || !reports.contains_key(id))
        }))
    }
}

impl LocalServer {
    /// Writes the lines of each `reconfig` to `dynamicConfigFile`, where scripts look for a server's role.
    pub(super) async fn keep_dynamic_file(&self) -> Result<Infallible, MemberError> {
        let Some(path) =
            self.options.reconfiguration.as_ref().and_then(|options| options.file.as_ref())
        else {
            return pending().await;
        };
        let mut written = self.options.lines.clone();
        loop {
            if let Some(lines) = self.reconfigured_lines().filter(|lines| *lines != written) {
                if let Err(error) = AtomicFile::new(path).write(text_of(&lines)) {
                    tracing::warn!(%error, "cannot write {}, so only dataDir has the new servers", path.display());
                }
                written = lines;
            }
            sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::roster::tests::reports;
    use super::*;

    #[test]
    fn a_change_gets_the_error_of_zookeeper() {
        let mut reports = reports("ppp ppp -");
        for report in reports.values_mut() {
            report.reconfigures = true;
            report.ports = vec![1, 3];
        }
        let roster = Roster::first(&reports[&1].lines, &reports);
        for (lists, version, expected) in [
            (["server.4=s4:1:2;3", "3", ""], Some(0), Ok(vec![1, 2, 4])),
            (["4=s4:1:2:observer;3", "9", ""], None, Ok(vec![1, 2, 3])),
            (["", "", "server.1=s1:1:2, server.2=s2:1:2;3,version=7"], None, Ok(vec![1, 2])),
            (["", "3", ""], Some(7), Err(ErrorCode::BadVersion)),
            (["", "2", ""], None, Err(ErrorCode::NewConfigNoQuorum)),
            (["", "2,3", ""], None, Err(ErrorCode::BadArguments)),
            (["", "two", ""], None, Err(ErrorCode::BadArguments)),
            (["server.4=s4:1:2", "", ""], None, Err(ErrorCode::BadArguments)),
            (["server.4=s1:1:2;3", "", ""], None, Err(ErrorCode::BadArguments)),
            (["server.2=s2:1:2;4", "", ""], None, Err(ErrorCode::BadArguments)),
        ] {
            let [joining, leaving, members] = lists.map(str::to_owned);
            let lines = wanted_lines(&roster, &Reconfig { joining, leaving, members, version }, 2);
            let next = lines.and_then(|lines| with_lines(&roster, lines, &reports));
            let voters = next.map(|next| Vec::from_iter(participants(&next.staying())));
            assert_eq!(voters.map_err(|refusal| refusal.code()), expected, "{lists:?}");
        }
    }
}
