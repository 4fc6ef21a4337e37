//! What a member does in the background, so that the store, Raft and its file agree about the members.

use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Consistency, Index, MemberList, Query, ReadOptions, SERVER_VERSION, SpaceRefusal, SpaceRow,
};
use base::time;
use etcd_api::{Cluster as _, Member, Roster, Url};
use etcd_proto::Error;
use etcd_v3::Keyspace;
use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::cluster::{ROSTER_KEY, RosterCluster, failure};
use super::emptied::emptied_folder;
use super::error::MemberError;
use super::folder::{Folder, MemberFile};
use super::local::{versions, wanted_servers};
use super::peer_client::PeerClient;
use super::takeover::retire_database;

/// The longest pause of a duty.
const ROUND: Duration = Duration::from_millis(500);

/// The data with which the cluster begins, until the store has it.
type InitialRows = Mutex<Option<Arc<[SpaceRow]>>>;

impl RosterCluster {
    /// Adopts each roster that the store gets.
    pub(super) async fn follow_store(self: Arc<Self>) {
        let mut after = None;
        loop {
            let options = ReadOptions { consistency: Consistency::Stale, after, wait: None };
            match self.server.replica.read(Query::Kv(ROSTER_KEY.to_owned()), options).await {
                Ok(read) => after = Some(read.index.max(Index(1))),
                Err(_no_leader) => sleep(self.options.raft.heartbeat / 4).await,
            }
            if self.read_local().is_err() {
                tracing::error!(
                    "a newer version has written the list of members; upgrade this member"
                );
            }
        }
    }

    /// Adopts the rosters of all members that answer, and notifies those that are emptied.
    pub(super) async fn ask_peers(&self, client: &PeerClient) {
        let others = self.local.roster().list().into_iter();
        let others = others.filter(|member| member.id != self.local.id);
        join_all(others.map(|member| self.ask_peer(member, client))).await;
    }

    async fn ask_peer(&self, member: Member, client: &PeerClient) {
        let Some(seen) = client.roster_of(member.clone()).await else { return };
        match emptied_folder(member.id, self.local.id, &self.local.roster(), &seen) {
            Some(disk) => client.notify_emptied(&member, disk).await,
            None => self.local.adopt(seen),
        }
    }

    /// Asks the other members while no leader may send this member the log, or one is in another cluster.
    pub(super) async fn follow_peers(self: Arc<Self>, client: PeerClient) {
        let mut rosters = self.local.roster.subscribe();
        loop {
            let roster = self.local.roster();
            let is_leaving = self.local.entry(&roster).is_ok_and(|own| own.is_leaving);
            if is_leaving
                || self.local.refused.notified().now_or_never().is_some()
                || self.server.replica.status().last_contact > self.options.raft.election.0
            {
                self.ask_peers(&client).await;
            }
            drop(timeout(if is_leaving { ROUND / 10 } else { ROUND }, rosters.changed()).await);
        }
    }

    /// Passes each roster on to Raft, the gate and the file. Returns when this member must stop.
    pub(super) async fn apply_rosters(
        &self,
        folder: &Folder,
        mut file: MemberFile,
        gate: watch::Sender<MemberList>,
        client: &PeerClient,
    ) -> Result<(), MemberError> {
        let mut rosters = self.local.roster.subscribe();
        rosters.mark_changed();
        while rosters.changed().await.is_ok() {
            let roster = self.local.roster();
            for (id, entry) in &roster.members {
                self.server.redirect(*id, entry.member.peer_urls.join(","));
            }
            gate.send_replace(versions(&roster));
            let before = file.clone();
            file.roster = Roster::clone(&roster);
            file.is_replaced = self.local.is_replaced();
            file.is_emptied = self.local.is_emptied();
            if !client.is_muted() && roster.members.len() > 1 {
                file.advertised = Url::texts(&self.options.peer_urls);
            }
            if file != before {
                folder.save(&file)?;
            }
            // From the first roster on, the store has the data of etcd.
            if roster.serial > 0 && file.etcd_index.is_some() && !file.has_retired_database {
                retire_database(&self.options)?;
                file.has_retired_database = true;
                folder.save(&file)?;
            }
            self.local.entry(&roster)?;
        }
        Ok(())
    }

    /// Stores this member's name, URLs, folder and version. Returns when it has caught up and, unless it is a
    /// learner, has its vote.
    pub(super) async fn publish(&self) {
        let mut rosters = self.local.roster.subscribe();
        loop {
            match self.try_publish().await {
                Ok(true) => break,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, "this member waits for a majority of the members");
                }
            }
            drop(timeout(self.options.raft.heartbeat, rosters.changed()).await);
        }
        if !self.is_learner() {
            self.wait_for_vote(self.local.id).await;
        }
    }

    async fn try_publish(&self) -> Result<bool, Error> {
        let read = self.read().await?;
        let is_current = read.roster.serial >= self.local.roster().serial;
        let Some(mut own) = self.local.entry(&read.roster).ok().filter(|_| is_current).cloned()
        else {
            return Ok(false);
        };
        own.member.name.clone_from(&self.options.name);
        own.member.client_urls = Url::texts(&self.options.client_urls);
        (own.disk, own.version) = (Some(self.local.disk), Some(SERVER_VERSION));
        let mut roster = read.roster.clone();
        roster.members.insert(self.local.id, own);
        Ok(roster == read.roster || self.replace(&read, roster).await?)
    }

    /// Does the leader's work whenever this member leads.
    pub(super) async fn lead(self: Arc<Self>, rows: Option<Arc<[SpaceRow]>>) {
        let (mut rosters, rows) = (self.local.roster.subscribe(), Mutex::new(rows));
        loop {
            if self.local.roster().serial > 0 {
                rows.lock().take();
            }
            let mut pause = ROUND;
            if self.server.replica.consensus().elected == Some(self.local.id) {
                match Box::pin(self.reconcile(&rows)).await {
                    Ok(true) => {}
                    Ok(false) => pause = ROUND / 100,
                    Err(error) => tracing::debug!(%error, "the leader tries again"),
                }
            }
            tokio::select! {
                () = sleep(pause) => {}
                () = self.server.replica.leader_changed() => {}
                _ = rosters.changed() => {}
            }
        }
    }

    /// Makes one step, or returns `true` if there is nothing to do.
    async fn reconcile(&self, rows: &InitialRows) -> Result<bool, Error> {
        // After the barrier, only a roster that this member has made itself can be ahead of the store.
        let known = self.local.roster();
        let read = self.read().await?;
        let mut roster =
            Roster::clone(if known.serial >= read.roster.serial { &known } else { &read.roster });
        if roster.serial == 0 {
            // No member serves clients before the first roster is stored.
            self.import(rows).await?;
            roster.cluster.incarnation = time::random().max(1);
        }
        let peers = self.server.replica.peers();
        roster.members.retain(|id, entry| !entry.is_leaving || peers.contains_key(id));
        let wanted = wanted_servers(&roster);
        if roster != read.roster {
            self.replace(&read, roster).await?;
        } else if self.server.has_servers(&wanted) {
            return Ok(true);
        } else {
            self.server.step_towards(&wanted).await.map_err(|error| failure(&error))?;
        }
        Ok(false)
    }

    async fn import(&self, rows: &InitialRows) -> Result<(), Error> {
        let Some(rows) = rows.lock().clone() else { return Ok(()) };
        let keyspace = self.server.replica.space::<Keyspace>();
        match keyspace
            .restore(rows.iter().cloned(), false)
            .await
            .map_err(|error| failure(&error))?
        {
            // An earlier leader may have imported the same data.
            Ok(()) | Err(SpaceRefusal::HasData) => Ok(()),
            Err(refusal) => {
                tracing::error!(%refusal, "cannot take over the data of etcd");
                Err(Error::Corrupt)
            }
        }
    }
}
