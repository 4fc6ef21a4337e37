//! What a server does in the background, so that the files, the store and Raft agree about the servers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::model::{Command, Consistency, Index, KvEntry, KvOp, KvVerb, Query, Reply};
use client::Record as _;
use node::systemd;
use server::replica::Peer;
use tokio::time::sleep;

use super::ensemble::RosterEnsemble;
use super::error::MemberError;
use super::messages::{Request, participants};
use super::roster::Roster;

/// The reserved key of the roster.
const ROSTER_KEY: &str = "\0zookeeper/servers";
/// The pause of a duty that waits for a change, and that of one with nothing to do.
const SHORT_PAUSE: Duration = Duration::from_millis(25);
const PAUSE: Duration = Duration::from_millis(500);
/// How often the leader asks the servers for their reports if none of them calls it.
const REPORT_PAUSE: Duration = Duration::from_secs(30);
/// The steps in Raft that replace a folder: add, promote and remove.
const STEPS: usize = 3;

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
            failed = self.follow_peers() => failed,
            failed = self.lead() => failed,
        }
    }

    /// Adopts the roster of the local store, and returns its record.
    fn read_local(&self) -> Result<Option<Arc<KvEntry>>, MemberError> {
        let entry = self.server.local_entry(ROSTER_KEY);
        if let Some(entry) = &entry {
            self.local.adopt(
                &Roster::decode(&entry.value).map_err(|_unknown| MemberError::NewerRoster)?,
            )?;
        }
        Ok(entry)
    }

    /// Decides from each roster whether this server may serve clients.
    async fn follow_store(&self) -> Result<Infallible, MemberError> {
        let mut was_serving = false;
        loop {
            self.read_local()?;
            let is_member = self.local.roster().is_some_and(|roster| self.is_full_member(&roster));
            self.is_member.store(is_member, Ordering::Relaxed);
            let is_serving = self.leader().is_some();
            if is_serving && !was_serving {
                tracing::info!("ready to serve clients");
                systemd::report_ready();
            }
            was_serving = is_serving;
            sleep(if is_serving { PAUSE } else { SHORT_PAUSE }).await;
        }
    }

    fn is_full_member(&self, roster: &Roster) -> bool {
        let (local, replica) = (&self.local, &self.server.replica);
        let own = roster.servers.get(&local.options.id);
        let Some(own) = own.filter(|own| own.disk == local.disk && !own.is_leaving) else {
            local.warn_if_late("this server was removed from the ensemble, and serves no clients until the files of the others list it");
            return false;
        };
        // Otherwise the new servers of this file could form a second ensemble while this one serves.
        let listed = participants(&local.options.lines);
        if listed.iter().filter(|id| roster.servers.contains_key(id)).count() * 2 <= listed.len() {
            local.warn_if_late("this server serves no clients until most participants in its file have joined its ensemble");
            return false;
        }
        // An operator who sees this server ready may stop the next, so its lost folder must no longer count.
        let (peers, address) = (replica.peers(), local.options.id.to_string());
        let folders =
            peers.iter().filter(|(_, peer)| peer.address == address).map(|(disk, _)| *disk);
        folders.eq([local.disk]) && replica.is_voter(local.disk) == own.votes()
    }

    /// Calls the others at the start and while this server can't serve. So the leader reads its report, and it
    /// gets the rosters that no leader sends it.
    async fn follow_peers(&self) -> Result<Infallible, MemberError> {
        loop {
            self.local.ask_all(&Request::Report).await?;
            sleep(PAUSE).await;
            while self.leader().is_some() {
                sleep(PAUSE).await;
            }
        }
    }

    /// Does the leader's work whenever this server leads.
    async fn lead(&self) -> Result<Infallible, MemberError> {
        let replica = &self.server.replica;
        loop {
            let leads = replica.consensus().elected == Some(self.local.disk);
            if !leads || Box::pin(self.reconcile()).await? {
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
    async fn reconcile(&self) -> Result<bool, MemberError> {
        let replica = &self.server.replica;
        let reports = self.local.ask_all(&Request::Report).await?;
        let term = replica.term();
        if replica
            .changed(&Query::Kv(ROSTER_KEY.to_owned()), Consistency::Linearizable)
            .await
            .is_err()
        {
            return Ok(false);
        }
        let stored = self.read_local()?;
        let Some((roster, own)) = self.local.roster().zip(reports.get(&self.local.options.id))
        else {
            return Ok(false);
        };
        let (mut next, peers) = (roster.next(own, &reports), replica.peers());
        next.servers.retain(|_, entry| !entry.is_leaving || peers.contains_key(&entry.disk));
        let mut is_done = next == roster;
        if !is_done && !self.replace(stored.as_deref(), next.clone()).await? {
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

    fn voters(&self) -> BTreeMap<u64, Peer> {
        let mut peers = Arc::unwrap_or_clone(self.server.replica.peers());
        peers.retain(|disk, _| self.server.replica.is_voter(*disk));
        peers
    }

    /// Stores a roster with the next serial number. Returns whether it has surely replaced `stored`.
    async fn replace(
        &self,
        stored: Option<&KvEntry>,
        mut roster: Roster,
    ) -> Result<bool, MemberError> {
        roster.serial += 1;
        let value = roster.encode(stored.map(|entry| &entry.value));
        let verb =
            KvVerb::Cas { value, flags: 0, index: stored.map_or(Index(0), |entry| entry.modify) };
        let written = self
            .server
            .replica
            .write(&Command::Kv(KvOp { key: ROSTER_KEY.to_owned(), verb }))
            .await;
        let is_stored = written.is_ok_and(|written| written.reply == Reply::Flag(true));
        if is_stored {
            self.local.adopt(&roster)?;
            tracing::info!(servers = ?roster.servers.keys(), "updated the list of servers");
        }
        Ok(is_stored)
    }
}
