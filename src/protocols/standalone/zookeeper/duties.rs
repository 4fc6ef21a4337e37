//! What a server does in the background, so that the files, the store and Raft agree about the servers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::model::{Consistency, KvEntry, Query};
use base::space::{Machine as _, Replicated as _};
use base::time;
use client::Record as _;
use node::systemd;
use server::replica::Peer;
use tokio::time::{Instant, sleep};
use zookeeper_tree::Tree;

use super::ensemble::RosterEnsemble;
use super::error::MemberError;
use super::messages::{Reports, Request, participants};
use super::roster::Roster;
use crate::member::{is_majority, replace_roster};

/// The reserved key of the roster.
const ROSTER_KEY: &str = "\0zookeeper/servers";
/// The pause of a duty that waits for a change, and that of one with nothing to do.
const SHORT_PAUSE: Duration = Duration::from_millis(25);
pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// How often the leader asks the servers for their reports if none of them calls it.
const REPORT_PAUSE: Duration = Duration::from_secs(30);
/// The steps in Raft that replace a folder: add, promote and remove.
const STEPS: usize = 3;
/// After this silence, an observer that no other file lists is removed. It is added again when it returns.
const GUEST_SILENCE_MAX: Duration = Duration::from_mins(5);

/// Since when each such observer has not answered this leader.
type SilentGuests = BTreeMap<u64, Instant>;

impl RosterEnsemble {
    /// Finds the ensemble, and then does all duties.
    pub(super) async fn take_part(&self) -> Result<Infallible, MemberError> {
        drop(self.local.is_reachable.subscribe().wait_for(|is_reachable| *is_reachable).await);
        let roster = self.local.find_ensemble().await?;
        if roster.serial == 0 {
            self.server.bootstrap(roster.wanted(&BTreeMap::new())).await;
        }
        tokio::select! {
            failed = self.follow_store() => failed,
            failed = Box::pin(self.follow_peers()) => failed,
            failed = self.local.keep_dynamic_file() => failed,
            failed = self.lead() => failed,
        }
    }

    /// Adopts the roster of the local store, and returns its record.
    pub(super) fn read_local(&self) -> Result<Option<Arc<KvEntry>>, MemberError> {
        let entry = self.server.local_entry(ROSTER_KEY);
        if let Some(entry) = &entry {
            self.local.adopt(
                &Roster::decode(&entry.value).map_err(|_unknown| MemberError::NewerRoster)?,
            )?;
        }
        Ok(entry)
    }

    /// Waits until the local store has the newest roster. Returns `false` without a leader.
    pub(super) async fn catch_up(&self) -> bool {
        let query = Query::Kv(ROSTER_KEY.to_owned());
        self.server.replica.changed(&query, Consistency::Linearizable).await.is_ok()
    }

    /// Whether this roster has replaced an ensemble, and the store is still that of the old one.
    fn is_recovering(&self, roster: &Roster) -> bool {
        let stored = || Roster::decode(&self.server.local_entry(ROSTER_KEY)?.value).ok();
        !roster.replaced.is_empty()
            && stored().is_none_or(|stored| stored.ensemble != roster.ensemble)
    }

    /// Decides from each roster whether this server may serve clients.
    async fn follow_store(&self) -> Result<Infallible, MemberError> {
        // Old servers can be a majority, although another one has replaced their ensemble.
        self.local.ask_all(&Request::Report).await?;
        let mut was_serving = false;
        let mut has_caught_up = false;
        loop {
            let has_leader = self.server.replica.consensus().leader.is_some();
            if has_leader && !self.is_up_to_date.load(Ordering::Relaxed) && self.catch_up().await {
                self.is_up_to_date.store(true, Ordering::Relaxed);
                has_caught_up = true;
            }
            self.read_local()?;
            let is_member = self.local.roster().is_some_and(|roster| self.is_full_member(&roster));
            self.is_observer
                .store(!self.server.replica.is_voter(self.local.disk), Ordering::Relaxed);
            self.is_member.store(is_member && has_caught_up, Ordering::Relaxed);
            let is_serving = self.leader().is_some();

            if is_serving && !was_serving {
                self.local.remember_lines()?;
                tracing::info!("ready to serve clients");
                systemd::report_ready();
            }
            was_serving = is_serving;
            sleep(if is_serving { PAUSE } else { SHORT_PAUSE }).await;
        }
    }

    fn is_full_member(&self, roster: &Roster) -> bool {
        let (local, replica) = (&self.local, &self.server.replica);
        if local.file().history.is_replaced || self.is_recovering(roster) {
            return false;
        }
        let own = roster.servers.get(&local.options.id);
        let Some(own) = own.filter(|own| own.disk == local.disk && !own.is_leaving) else {
            local.warn_if_late("this server was removed from the ensemble, and serves no clients until it is added again");
            return false;
        };
        // Otherwise the new servers of this file could form a second ensemble while this one serves.
        let listed = participants(&local.lines());
        let voters = self.server.electorate();
        let has_joined = |id: &&u64| {
            // After two recoveries, both rosters can name a server. But it votes in only one ensemble.
            let needs_vote = !roster.replaced.is_empty();
            let has_vote = voters.values().any(|voter| voter.address == id.to_string());
            roster.servers.get(id).is_some_and(|entry| has_vote || !needs_vote || !entry.votes())
        };
        if !is_majority(listed.iter().filter(has_joined).count(), listed.len()) {
            local.warn_if_late("this server serves no clients until most participants in its file have joined its ensemble");
            return false;
        }
        // An operator who sees this server ready may stop the next, so its lost folder must no longer count.
        let (peers, address) = (replica.peers(), local.options.id.to_string());
        let folders =
            peers.iter().filter(|(_, peer)| peer.address == address).map(|(disk, _)| *disk);
        folders.eq([local.disk]) && replica.is_voter(local.disk) == own.votes()
    }

    /// Does the leader's work whenever this server leads.
    async fn lead(&self) -> Result<Infallible, MemberError> {
        let replica = &self.server.replica;
        let mut silent = SilentGuests::new();
        loop {
            let leads = replica.consensus().elected == Some(self.local.disk);
            if !leads || Box::pin(self.reconcile(&mut silent)).await? {
                tokio::select! {
                    () = sleep(if leads { REPORT_PAUSE } else { PAUSE }) => {}
                    () = replica.leader_changed() => {}
                    () = self.local.asked.notified() => {}
                }
            }
            sleep(SHORT_PAUSE).await;
        }
    }

    /// Changes the roster and Raft's membership, or returns `true` if there is nothing to do.
    async fn reconcile(&self, silent: &mut SilentGuests) -> Result<bool, MemberError> {
        let replica = &self.server.replica;
        let reports = self.local.ask_all(&Request::Report).await?;
        let term = replica.term();
        if !self.catch_up().await {
            return Ok(false);
        }
        let stored = self.read_local()?;
        let Some(roster) = self.local.roster() else { return Ok(false) };
        let is_recovering = self.is_recovering(&roster);
        if is_recovering && !self.end_sessions().await {
            return Ok(false);
        }
        let next = self.next_roster(&roster, &reports, silent)?;
        let mut is_done = next == roster && !is_recovering;
        if !is_done && self.replace(stored.as_deref(), &roster, next.clone()).await? != Some(true) {
            return Ok(false);
        }
        for _ in 0..STEPS {
            let wanted = next.wanted(&self.voters());
            if self.server.has_servers(&wanted) {
                break;
            }
            is_done = false;
            if replica.term() != term || self.server.step_towards(&wanted).await.is_err() {
                break;
            }
        }
        Ok(is_done)
    }

    fn next_roster(
        &self,
        roster: &Roster,
        reports: &Reports,
        silent: &mut SilentGuests,
    ) -> Result<Roster, MemberError> {
        let mut next = roster.next(&self.local.answer(&Request::Report)?, reports);
        // The files decide again when the operator has turned `reconfig` off on all servers.
        next.is_dynamic &= reports.values().any(|report| report.reconfigures);
        if next == *roster && roster.is_upgraded() {
            next.admit(self.local.guests(), reports);
        }
        silent.retain(|id, _| roster.servers.contains_key(id) && !reports.contains_key(id));
        for (id, entry) in &mut next.servers {
            if entry.is_guest && !reports.contains_key(id) {
                entry.is_leaving |=
                    silent.entry(*id).or_insert_with(time::now).elapsed() > GUEST_SILENCE_MAX;
            }
        }
        let peers = self.server.replica.peers();
        next.servers.retain(|_, entry| !entry.is_leaving || peers.contains_key(&entry.disk));
        Ok(next)
    }

    /// Restores the tree from itself, which ends all sessions and raises the zxid. Clients may have seen
    /// writes that this tree lacks, and would refuse a server that is behind them.
    async fn end_sessions(&self) -> bool {
        let tree = self.server.replica.space::<Tree>();
        let rows = tree.read().rows();
        let cause = match tree.restore(rows, true).await {
            Ok(Ok(())) => return true,
            Ok(Err(refusal)) => refusal.to_string(),
            Err(error) => error.to_string(),
        };
        self.local.warn(&format!("cannot complete the recovery: {cause}"));
        false
    }

    fn voters(&self) -> BTreeMap<u64, Peer> {
        let mut peers = Arc::unwrap_or_clone(self.server.replica.peers());
        peers.retain(|disk, _| self.server.replica.is_voter(*disk));
        peers
    }

    /// Stores the roster that follows `before`. Returns whether it has replaced `stored`, if that is known.
    pub(super) async fn replace(
        &self,
        stored: Option<&KvEntry>,
        before: &Roster,
        mut roster: Roster,
    ) -> Result<Option<bool>, MemberError> {
        roster.serial += 1;
        // A leader of an earlier release would leave the version as it is.
        let is_same = roster.listed() == before.listed() && roster.is_upgraded();
        roster.listed_since = is_same.then(|| before.version());
        let is_stored =
            replace_roster(&self.server.replica, ROSTER_KEY, stored, &roster).await.ok();
        if is_stored == Some(true) {
            self.local.adopt(&roster)?;
            tracing::info!(servers = ?roster.servers.keys(), "updated the list of servers");
        }
        Ok(is_stored)
    }
}
