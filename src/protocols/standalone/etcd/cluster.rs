//! Reads and changes the roster in the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use base::model::{Consistency, KvEntry, Query, Unavailable};
use client::Record as _;
use etcd_api::{
    Changed, Cluster, ClusterError, Conditions, Member, MemberChange, RaftState, Roster,
};
use etcd_proto::Error;
use node::etcd_cluster::ServerCluster;
use server::replica::{ExplicitReplica, Reachability};

use super::local::LocalMember;
use super::options::Options;
use crate::member::replace_roster;

/// The reserved key of the roster.
pub(super) const ROSTER_KEY: &str = "\0etcd/members";

/// The cluster of a member.
pub(super) struct RosterCluster {
    pub(super) local: Arc<LocalMember>,
    pub(super) server: ExplicitReplica,
    /// Answers what is the same as for ordinary servers.
    pub(super) servers: ServerCluster,
    pub(super) options: Arc<Options>,
    pub(super) has_joined: AtomicBool,
}

/// The roster in the store. Its serial number is 0 if there is none.
pub(super) struct Stored {
    pub(super) roster: Roster,
    entry: Option<Arc<KvEntry>>,
}

impl RosterCluster {
    /// The roster of the local replica, which this member adopts.
    pub(super) fn read_local(&self) -> Result<Stored, Error> {
        let entry = self.server.local_entry(ROSTER_KEY);
        let roster = entry
            .as_ref()
            .map_or_else(|| Ok(Roster::default()), |entry| Roster::decode(&entry.value));
        let roster = roster.map_err(|_unknown| Error::NotCapable)?;
        self.local.adopt(roster.clone());
        Ok(Stored { roster, entry })
    }

    /// The same after a read barrier.
    pub(super) async fn read(&self) -> Result<Stored, Error> {
        let query = Query::Kv(ROSTER_KEY.to_owned());
        self.server
            .replica
            .changed(&query, Consistency::Linearizable)
            .await
            .map_err(|error| failure(&error))?;
        self.read_local()
    }

    /// Stores a roster with the next serial number. Returns `false` if another has replaced `read` already.
    pub(super) async fn replace(&self, read: &Stored, mut roster: Roster) -> Result<bool, Error> {
        roster.serial += 1;
        let stored =
            replace_roster(&self.server.replica, ROSTER_KEY, read.entry.as_deref(), &roster);
        let is_stored = stored.await.map_err(|error| failure(&error))?;
        if is_stored {
            self.local.adopt(roster);
        }
        Ok(is_stored)
    }

    /// Waits until a member has its vote.
    pub(super) async fn wait_for_vote(&self, id: u64) {
        while !self.server.replica.is_voter(id) {
            tokio::time::sleep(self.options.raft.heartbeat / 10).await;
        }
    }

    /// Stores a change. One that needs more answers of members than the leader has waits for these.
    async fn store(&self, change: &MemberChange) -> Result<Member, ClusterError> {
        loop {
            let read = self.read().await?;
            let decide = |found: &Reachability| {
                let Reachability { voters, answering, caught_up } = found.clone();
                let Options { is_strict, learners_max, .. } = *self.options;
                let conditions =
                    Conditions { voters, answering, caught_up, is_strict, learners_max };
                let mut roster = read.roster.clone();
                roster.change(change, &conditions).map(|member| (member, roster))
            };
            let is_enough = |found: &Reachability| {
                !matches!(
                    decide(found),
                    Err(ClusterError::Etcd(Error::Unhealthy | Error::LearnerNotReady))
                )
            };
            let found =
                self.server.reachability(is_enough).await.map_err(|error| failure(&error))?;
            let (member, roster) = decide(&found)?;
            if self.replace(&read, roster).await? {
                return Ok(member);
            }
        }
    }

    /// Stores a change, and waits until the quorum is what the caller then expects.
    async fn carry_out(&self, change: MemberChange) -> Result<Changed, ClusterError> {
        let member = self.store(&change).await?;
        tracing::info!(
            member = format!("{:x}", member.id),
            ?change,
            "a client has changed the members"
        );
        match change {
            MemberChange::Promote(id) => self.wait_for_vote(id).await,
            MemberChange::Remove(id) => {
                let mut rosters = self.local.roster.subscribe();
                rosters
                    .wait_for(|roster| !roster.members.contains_key(&id))
                    .await
                    .map_err(|_closed| Error::Stopped)?;
            }
            MemberChange::Add { .. } | MemberChange::Update { .. } => {}
        }
        Ok(Changed { member, members: self.local.roster().list() })
    }
}

pub(super) fn failure(error: &Unavailable) -> Error {
    tracing::debug!(%error, "a request about the members has failed");
    if matches!(error, Unavailable::NoLeader) { Error::NoLeader } else { Error::Timeout }
}

#[async_trait]
impl Cluster for RosterCluster {
    fn cluster_id(&self) -> u64 {
        self.servers.cluster_id()
    }

    fn member_id(&self) -> u64 {
        self.local.id
    }

    fn term(&self) -> u64 {
        self.servers.term()
    }

    fn is_learner(&self) -> bool {
        self.local
            .roster
            .borrow()
            .members
            .get(&self.local.id)
            .is_some_and(|own| own.member.is_learner)
    }

    fn has_joined(&self) -> bool {
        self.has_joined.load(Ordering::Relaxed)
    }

    fn raft(&self) -> RaftState {
        self.servers.raft()
    }

    async fn members(&self) -> Vec<Member> {
        drop(self.read_local()); // the last readable roster is the best answer
        self.local.roster().list()
    }

    async fn change(&self, change: MemberChange) -> Result<Changed, ClusterError> {
        let done = tokio::time::timeout(self.options.api.request_timeout(), self.carry_out(change));
        done.await.map_err(|_elapsed| Error::Timeout)?
    }

    async fn move_leader(&self, target: u64) -> Result<(), ClusterError> {
        self.servers.move_leader(target).await
    }
}
