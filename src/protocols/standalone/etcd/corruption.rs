//! Compares this member's data with that of the others: at its start, and regularly while it leads.
//!
//! These comparisons are etcd's, and come on top of the checks that every server runs. With `--initial-corrupt-check`, a member
//! that has caught up exits if more of the others contradict it than confirm it. It goes on as soon as a majority agrees. With
//! `--corrupt-check-time` or `--compact-hash-check-enabled`, a difference raises the alarm `CORRUPT`, which refuses writes, and
//! the leader logs which member differs from it.
//!
//! Only hashes of the same revision and the same compaction are compared. A member that doesn't answer within five seconds is
//! skipped.

use std::sync::Arc;
use std::time::Duration;

use base::space::Replicated as _;
use etcd_api::{Member, RosterEntry};
use etcd_proto::etcdserverpb::AlarmType;
use etcd_v3::{Keyspace, Operation};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use super::cluster::RosterCluster;
use super::error::MemberError;
use super::hashes::{Hasher, MemberHash};
use super::peer_client::PeerClient;

/// Runs the checks that the flags ask for.
#[derive(Clone)]
pub(super) struct CorruptionChecker {
    pub(super) cluster: Arc<RosterCluster>,
    pub(super) client: PeerClient,
    pub(super) hasher: Arc<Hasher>,
}

/// The numbers of other members by the result of the comparison.
#[derive(Default)]
struct Tally {
    same: usize,
    different: usize,
    unknown: usize,
}

impl CorruptionChecker {
    /// Fails if more of the others contradict this member than confirm it. The member has just reached a
    /// majority, and waits for no more confirmations than that gives.
    pub(super) async fn check_at_start(&self) -> Result<(), MemberError> {
        if !self.cluster.options.hash_checks.at_start {
            return Ok(());
        }
        let voters = self.others().iter().filter(|member| !member.is_learner).count();
        let Tally { same, different, .. } = self.compare(voters.div_ceil(2)).await;
        if different > same {
            return Err(MemberError::Inconsistent(self.cluster.local.id));
        }
        if same == 0 && voters > 0 {
            tracing::warn!(
                "initial corruption checking has no result: no other member had a hash to compare"
            );
        } else {
            tracing::info!(confirmations = same, "initial corruption checking passed");
        }
        Ok(())
    }

    pub(super) async fn check_periodically(self, interval: Duration) {
        loop {
            sleep(interval).await;
            self.check_as_leader().await;
        }
    }

    pub(super) async fn check_after_compactions(self, interval: Duration) {
        let (keyspace, mut checked) = (self.cluster.server.replica.space::<Keyspace>(), 0);
        loop {
            sleep(interval).await;
            let compacted = keyspace.read().compacted();
            if compacted > checked && self.check_as_leader().await {
                checked = compacted;
            }
        }
    }

    /// Raises the alarm for any difference. Returns whether this member leads and all others agree with it.
    async fn check_as_leader(&self) -> bool {
        let replica = &self.cluster.server.replica;
        if replica.consensus().elected != Some(self.cluster.local.id) {
            return false;
        }
        let Tally { same, different, unknown } = self.compare(usize::MAX).await;
        tracing::info!(same, different, unknown, "finished peer corruption check");
        if different > 0 {
            // As in etcd 3.5, the alarm names no member, because either side may be the damaged one.
            let alarm =
                Operation::Alarm { member: 0, kind: AlarmType::Corrupt.into(), is_active: true };
            let keyspace = replica.space::<Keyspace>();
            if let Err(error) = keyspace.write(alarm.encode()).await {
                tracing::warn!(%error, "cannot raise the alarm CORRUPT; the next check tries again");
            }
        }
        different + unknown == 0
    }

    /// The other members that have ever started.
    fn others(&self) -> Vec<Member> {
        let (roster, own) = (self.cluster.local.roster(), self.cluster.local.id);
        let is_other = |entry: &&RosterEntry| entry.disk.is_some() && entry.member.id != own;
        roster.members.values().filter(is_other).map(|entry| entry.member.clone()).collect()
    }

    /// Asks all others at once. Ends early if `enough` have the same data before any has different data.
    async fn compare(&self, enough: usize) -> Tally {
        let others = self.others();
        let mut tally = Tally { unknown: others.len(), ..Tally::default() };
        if others.is_empty() {
            return tally;
        }
        let Some(own) = self.hasher.up_to(i64::MAX).await else { return tally };
        let mut results: FuturesUnordered<_> =
            others.into_iter().map(|member| self.compare_with(member, own)).collect();
        while tally.same < enough || tally.different > 0 {
            match results.next().await {
                Some(Some(true)) => tally.same += 1,
                Some(Some(false)) => tally.different += 1,
                Some(None) => continue,
                None => break,
            }
            tally.unknown -= 1;
        }
        tally
    }

    async fn compare_with(&self, member: Member, mut own: MemberHash) -> Option<bool> {
        let remote = self.client.hash_of(&member, own.revision).await?;
        if remote.revision < own.revision {
            own = self.hasher.up_to(remote.revision).await?;
        }
        let agrees = own.agrees_with(&remote)?;
        if !agrees {
            tracing::error!(
                member = format!("{:x}", member.id),
                revision = own.revision,
                "found different hash values from remote peer"
            );
        }
        Some(agrees)
    }
}
