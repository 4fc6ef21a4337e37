//! The servers of a cluster as the members that etcd's clients see.
//!
//! The id of a member is the server's number in Raft. Servers announce their client URLs in gossip, so that
//! an open port alone writes nothing to the store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use base::lifecycle::Tasks;
use etcd_api::{Changed, Cluster, ClusterError, Member, MemberChange, RaftState};
use etcd_proto::Error;
use server::replica::{Consensus, Replica};

/// The tag with a server's URLs for etcd's clients. Commas separate them.
pub(super) const CLIENT_URLS_TAG: &str = "etcd";
/// The pause between two looks for the id of a new cluster.
const ID_PAUSE: Duration = Duration::from_millis(20);

/// The servers in Raft's membership.
pub struct ServerCluster {
    replica: Replica,
    id: u64,
    leader_changes: Arc<AtomicU64>,
}

impl ServerCluster {
    /// Waits until the cluster has an id, because clients check that it never changes.
    pub(super) async fn start(replica: Replica, tasks: &Tasks) -> Arc<dyn Cluster> {
        loop {
            if let Some(id) = replica.cluster() {
                return Arc::new(Self::new(replica, id.as_u64_pair().0, tasks));
            }
            tokio::time::sleep(ID_PAUSE).await;
        }
    }

    /// The cluster with this id.
    pub fn new(replica: Replica, id: u64, tasks: &Tasks) -> Self {
        let leader_changes = Arc::default();
        tasks.spawn_until_shutdown(count_leaders(replica.clone(), Arc::clone(&leader_changes)));
        Self { replica, id, leader_changes }
    }
}

async fn count_leaders(replica: Replica, count: Arc<AtomicU64>) {
    loop {
        count.fetch_add(replica.consensus().elected.is_some().into(), Ordering::Relaxed);
        replica.leader_changed().await;
    }
}

#[async_trait]
impl Cluster for ServerCluster {
    fn cluster_id(&self) -> u64 {
        self.id
    }

    fn member_id(&self) -> u64 {
        self.replica.number()
    }

    fn term(&self) -> u64 {
        self.replica.term()
    }

    /// A server without a vote answers every request, so it is no learner for clients.
    fn is_learner(&self) -> bool {
        false
    }

    fn raft(&self) -> RaftState {
        let Consensus { leader, committed, applied, .. } = self.replica.consensus();
        RaftState {
            leader,
            committed,
            applied,
            leader_changes: self.leader_changes.load(Ordering::Relaxed),
        }
    }

    async fn members(&self) -> Vec<Member> {
        let peers = self.replica.peers();
        let members = peers.iter().map(|(id, peer)| {
            let urls = self.replica.tag_of(*id, CLIENT_URLS_TAG).unwrap_or_default();
            Member {
                id: *id,
                name: peer.name.clone(),
                peer_urls: vec![format!("http://{}", peer.address)],
                client_urls: urls.split_terminator(',').map(str::to_owned).collect(),
                is_learner: false,
            }
        });
        members.collect()
    }

    async fn change(&self, _: MemberChange) -> Result<Changed, ClusterError> {
        Err(ClusterError::Managed)
    }

    async fn move_leader(&self, target: u64) -> Result<(), ClusterError> {
        let peers = self.replica.peers();
        let peer = peers.get(&target).filter(|_| self.replica.is_voter(target));
        let moved =
            self.replica.transfer_leader(Some(&peer.ok_or(Error::BadLeaderTransferee)?.id)).await;
        match moved {
            Ok(()) if self.replica.consensus().elected == Some(target) => Ok(()),
            Ok(()) => Err(Error::LeaderChanged.into()),
            Err(_) => Err(Error::Timeout.into()),
        }
    }
}
