//! Replaces an ensemble that has lost its majority, and deals with folders that can't take part as they are.
//!
//! One server makes itself the only voter of a new ensemble. The others join that without data, as after the
//! loss of a disk. Both changes need a stopped replica, so `run` starts the server again within its process.
//!
//! An old server that returns asks the others before it serves. If its file and the survivor's list each other, it moves its
//! data to `portolan/replaced-…` and joins. Otherwise it exits. `portolan zookeeper snapshot` reads the data in both cases. So
//! that old servers can ask, the survivor keeps its port for servers open even without `server.N` lines, but gives no access to
//! the tree there.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::model::SERVER_VERSION;
use base::time;
use server::replica::DataFolder;
use tokio::time::sleep;

use super::duties::PAUSE;
use super::ensemble::RosterEnsemble;
use super::error::MemberError;
use super::folder::{Folder, PendingChange, ServerFile, has_force_file, remove_force_file};
use super::local::LocalServer;
use super::lost_majority::{Decision, Reason, SETTLE_TIME, Situation};
use super::messages::{Report, Request, Standing, participants};
use super::options::Options;
use super::peer_client::Answers;
use super::roster::{Entry, Roster};
use crate::member::{begin_incarnation, is_free_here, is_majority, keep_only};

/// How long a server with the folder of another one waits for that one.
const OWNER_WAIT: Duration = Duration::from_mins(1);
/// After a longer pause of this process, a majority may have run without it.
const ROUND_TIME_MAX: Duration = Duration::from_secs(10);

const ADVICE: &str = "no majority of the participants has answered with its data. If they are lost for good, create the file \
    `force-new-ensemble` in the dataDir of the one server with the newest log. Writes that it lacks are lost";

/// Carries out the change of the folder that was decided while the replica ran.
pub(super) async fn complete_change(
    options: &Options,
    folder: &Folder,
    file: &mut ServerFile,
) -> Result<(), MemberError> {
    if file.history.pending.is_some() {
        remove_force_file(options)?;
    }
    if file.history.pending == Some(PendingChange::KeepOnlySelf) {
        keep_only(&folder.path, file.disk).await?;
        file.history.pending = None;
        folder.save(file)?;
    }
    folder.set_aside_if_pending(options, file)
}

impl LocalServer {
    /// Decides before the start of the replica whether the folder must change.
    pub(super) async fn check_folder(&self) -> Result<(), MemberError> {
        let has_others =
            |roster: &Roster| roster.servers.values().any(|entry| entry.disk != self.disk);
        let Some(roster) = self.roster().filter(has_others) else {
            return self.check_successor().await;
        };
        if self.is_elsewhere(&roster).await {
            let unlisted = roster.servers.keys().filter(|id| !self.options.lines.contains_key(id));
            self.update(|file| file.history.muted.extend(unlisted))?;
        }
        match roster.id_of(self.disk).filter(|id| *id != self.options.id) {
            _ if self.file().history.is_replaced => self.check_successor().await,
            Some(_) if self.options.lines.len() == 1 => self.go_on_alone(&roster).await,
            Some(owner) => self.check_copy(owner).await,
            None if self.options.peer_ports.is_empty() => self.go_on_alone(&roster).await,
            None => Ok(()),
        }
    }

    /// Whether the file has no address of the roster, and this is not the place where the folder has run.
    async fn is_elsewhere(&self, roster: &Roster) -> bool {
        let addressed = roster.servers.values().filter(|entry| !entry.line.has_wildcard());
        let entries: Vec<&Entry> = addressed.collect();
        let is_listed = |entry: &&Entry| {
            self.options.lines.values().any(|line| line.shares_endpoint(&entry.line))
        };
        if entries.iter().any(is_listed) {
            return false;
        }
        for endpoint in roster.own_endpoints(self.disk) {
            if !endpoint.is_wildcard() && is_free_here(&endpoint.host, endpoint.port).await {
                return false;
            }
        }
        true
    }

    /// A server of a replaced ensemble ends, unless the new one lists it.
    async fn check_successor(&self) -> Result<(), MemberError> {
        let began = time::now();
        while self.file().history.is_replaced {
            let answers = self.ask_these(self.known_lines(), &Request::Report).await?;
            if self.file().history.pending.is_some() {
                break;
            }
            if answers.unusable == 0 && has_force_file(&self.options) {
                return self.replace_ensemble(Reason::Forced);
            }
            if answers.unusable > 0 || began.elapsed() > SETTLE_TIME {
                return Err(MemberError::Replaced);
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Without its line, a server can't take part in an orderly removal of the others.
    async fn go_on_alone(&self, roster: &Roster) -> Result<(), MemberError> {
        let voters = participants(&roster.staying());
        let mut others = self.known_lines();
        others.retain(|id, _| voters.contains(id) && *id != self.options.id);
        let began = time::now();
        while !others.is_empty() && began.elapsed() < SETTLE_TIME {
            let answers = self.ask_these(others.clone(), &Request::Report).await?;
            if self.file().history.is_replaced {
                return Err(MemberError::Replaced);
            }
            let votes = |report: &&Report| {
                roster.id_of(report.file.disk).is_some_and(|id| voters.contains(&id))
            };
            if is_majority(
                answers.reports.values().filter(votes).count() + answers.unusable,
                voters.len(),
            ) {
                return Err(MemberError::NotAlone);
            }
            sleep(PAUSE).await;
        }
        node::healing::refuse_lost_writes(&self.folder.path).await?;
        self.replace_ensemble(Reason::Unlisted)
    }

    /// Stores what the file says, so that a later start can tell that the operator has changed it.
    pub(super) fn remember_lines(&self) -> Result<(), MemberError> {
        self.update(|file| {
            file.history.served_with.clone_from(&self.options.lines);
            file.history.served_at.clone_from(&self.options.peer_ports);
        })
    }

    /// The folder of another server is given up if that server has the same. Otherwise `myid` may be wrong.
    async fn check_copy(&self, owner: u64) -> Result<(), MemberError> {
        let error = MemberError::OtherId(self.folder.path.clone(), owner);
        let began = time::now();
        while !has_force_file(&self.options) {
            let reports = self.ask_all(&Request::Report).await?;
            match reports.get(&owner) {
                _ if self.file().history.is_replaced => return self.check_successor().await,
                Some(report) if report.file.disk == self.disk => {
                    return self.set_aside(Some(self.disk));
                }
                None if began.elapsed() < OWNER_WAIT && self.lines().contains_key(&owner) => {
                    self.warn(&format!(
                        "{error}. If all servers have this copy, start server.{owner} too"
                    ));
                }
                _ => return Err(error),
            }
            sleep(PAUSE).await;
        }
        self.replace_ensemble(Reason::Forced)
    }

    /// Gives up the ensemble that this server has founded without its data, if the notice is about this folder.
    pub(super) fn note_emptied(&self, disk: u64) -> Result<(), MemberError> {
        if disk != self.disk || self.file().history.pending.is_some() {
            return Ok(());
        }
        tracing::warn!(
            "this server has lost its data, and has begun an empty tree, but its earlier ensemble still runs. It sets the \
             writes since the loss aside, and `portolan zookeeper snapshot` saves them"
        );
        self.set_aside(None)
    }

    pub(super) fn set_aside(&self, copy_of: Option<u64>) -> Result<(), MemberError> {
        self.update(|file| {
            file.history.is_replaced = true;
            file.history.copy_of = copy_of;
            file.history.pending = Some(PendingChange::SetAside { disk: time::random().max(1) });
        })
    }

    fn replace_ensemble(&self, reason: Reason) -> Result<(), MemberError> {
        let Some(mut roster) = self.roster() else { return Ok(()) };
        tracing::warn!(
            "this server replaces its ensemble, because {reason}. All sessions end, and writes that it lacks are lost"
        );
        let mut former_ports = self.file().history.served_at;
        if former_ports.is_empty() {
            former_ports = roster.own_endpoints(self.disk);
        }
        let reconfigured = self.reconfigured_lines();
        let mut line = self.lines().remove(&self.options.id).unwrap_or_default();
        line.is_observer = false;
        // After a `reconfig`, no file may list the others.
        roster.is_dynamic = reconfigured.is_some();
        let others = reconfigured.into_iter().flatten();
        roster.servers = others.map(|(id, line)| (id, Entry::new(line, None))).collect();
        let own = Entry { disk: self.disk, version: SERVER_VERSION, line, ..Entry::default() };
        roster.servers.insert(self.options.id, own);
        roster.serial += 1;
        roster.listed_since = None;
        begin_incarnation(&mut roster.ensemble, &mut roster.replaced);
        self.update(|file| {
            file.history.muted.clear();
            file.history.former_ports = former_ports;
            file.history.is_replaced = false;
            file.history.pending = Some(PendingChange::KeepOnlySelf);
            file.roster = Some(roster);
        })
    }
}

impl RosterEnsemble {
    pub(super) fn publish_standing(&self) {
        let has_leader = self.server.replica.consensus().leader.is_some();
        *self.local.standing.lock() = Standing {
            has_leader,
            has_force_file: has_force_file(&self.local.options),
            last_entry: self.server.last_entry(),
        };
    }

    /// Calls the others while this server can't serve. So the leader reads its report, it gets the rosters
    /// that no leader sends it, and it notices that no leader will come.
    pub(super) async fn follow_peers(&self) -> Result<Infallible, MemberError> {
        let local = &self.local;
        let mut answering = Vec::new();
        let mut unchanged_since = time::now();
        let mut last_round = time::now();
        loop {
            sleep(PAUSE).await;
            self.publish_standing();
            let has_paused =
                std::mem::replace(&mut last_round, time::now()).elapsed() > ROUND_TIME_MAX;
            self.is_up_to_date.fetch_and(!has_paused, Ordering::Relaxed);
            if self.leader().is_some() {
                answering.clear();
                if has_force_file(&local.options) {
                    self.refuse_force_file().await?;
                }
                continue;
            }
            let asked = local.ask_these(local.known_lines(), &Request::Report);
            let answers = tokio::join!(asked, local.ask_to_observe()).0?;
            let folders: Vec<u64> =
                answers.reports.values().map(|report| report.file.disk).collect();
            if answering != folders {
                answering = folders;
                unchanged_since = time::now();
            }

            self.consider_recovery(&answers, unchanged_since.elapsed())?;
        }
    }

    /// A forgotten file must not take effect at the next failure. But the leader may just have been lost.
    async fn refuse_force_file(&self) -> Result<(), MemberError> {
        if self.catch_up().await {
            tracing::warn!(
                "the ensemble has a majority, so the file force-new-ensemble is removed without effect"
            );
            remove_force_file(&self.local.options)?;
        }
        Ok(())
    }

    fn consider_recovery(
        &self,
        answers: &Answers,
        unchanged_for: Duration,
    ) -> Result<(), MemberError> {
        let Answers { reports, ended, .. } = answers;
        let options = &self.local.options;
        let history = self.local.file().history;
        let is_member = self.server.replica.peers().contains_key(&self.local.disk);
        if !is_member || history.is_replaced || history.pending.is_some() {
            return Ok(());
        }
        let voters = self.server.electorate().into_iter();
        let voters: BTreeMap<u64, u64> =
            voters.filter_map(|(disk, peer)| Some((disk, peer.address.parse().ok()?))).collect();
        let may_run = |(disk, id): &(&u64, &u64)| {
            **id != options.id
                && !ended.contains(id)
                && reports.get(id).is_none_or(|report| report.file.disk == **disk)
        };
        // A silent server may have taken writes, together with one that has ended since.
        let is_silent = |id: &u64| !ended.contains(id) && !reports.contains_key(id);
        let is_dispensable = is_majority(
            voters.keys().filter(|disk| **disk != self.local.disk).count(),
            voters.len(),
        );
        if is_majority(voters.iter().filter(may_run).count(), voters.len())
            || is_dispensable && voters.values().any(is_silent)
        {
            self.is_up_to_date.store(false, Ordering::Relaxed);
        }
        let situation = Situation {
            own: &reports[&options.id],
            reports,
            voters: &voters,
            unchanged_for,

            is_edited: history.served_with != options.lines
                && self.local.reconfigured_lines().is_none(),
            has_seen_end: self.is_up_to_date.load(Ordering::Relaxed) && !options.needs_marker,
        };
        let is_damaged = || DataFolder::new(&self.local.folder.path).unhealed_damage().is_some();
        let decision = match situation.decide() {
            Decision::Replace(reason) if reason != Reason::Forced && is_damaged() => {
                Decision::AskOperator
            }
            decision => decision,
        };
        match decision {
            Decision::Wait => {}
            Decision::Yield(id) => self.local.warn(&format!(
                "the file force-new-ensemble has no effect here while server.{id} answers, whose log is newer or which has the file too"
            )),
            Decision::AskOperator => {
                let (term, index) = self.server.last_entry().unwrap_or_default();
                self.local.warn(&format!(
                    "{ADVICE}. This server's log ends in term {term} at entry {index}"
                ));
            }
            Decision::Replace(reason) => self.local.replace_ensemble(reason)?,
        }
        Ok(())
    }
}
