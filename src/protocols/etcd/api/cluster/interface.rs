//! What the API needs to know about the servers, however they were started.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use tonic::Status;

/// A server, as etcd's clients see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    /// Never 0.
    pub id: u64,
    /// Empty until the member has started.
    pub name: String,
    /// Where the other members reach it.
    pub peer_urls: Vec<String>,
    /// Where clients reach it. Empty until the member has started.
    pub client_urls: Vec<String>,
    /// Whether it gets no vote until it is promoted.
    pub is_learner: bool,
}

/// The state of Raft on this server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftState {
    /// The id of the member that leads.
    pub leader: Option<u64>,
    /// The index of the last entry that is known to be committed.
    pub committed: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// How many leaders this server has seen since its start.
    pub leader_changes: u64,
}

/// A change of the members that a client asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Admits a member that has not started yet.
    Add {
        /// Its peer URLs, as the client wrote them.
        peer_urls: Vec<String>,
        /// Whether it waits for [`MemberChange::Promote`].
        is_learner: bool,
    },
    /// Removes the member with this id for ever.
    Remove(u64),
    /// Replaces the peer URLs of a member.
    Update {
        /// The member.
        id: u64,
        /// Its peer URLs, as the client wrote them.
        peer_urls: Vec<String>,
    },
    /// Gives the learner with this id a vote.
    Promote(u64),
}

/// The result of a [`MemberChange`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The member that the change was about.
    pub member: Member,
    /// All members after the change, in the order of their ids.
    pub members: Vec<Member>,
}

/// Why a change of the members or of the leader has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum ClusterError {
    /// An error that etcd has too.
    #[error("{0}")]
    Etcd(etcd_proto::Error),
    /// The members are the servers of an ordinary cluster.
    #[error(
        "the members are the servers of this Portolan cluster: start a server to add one, and remove one with `portolan leave`"
    )]
    Managed,
    /// The cluster has as many members as it can have.
    #[error("a cluster can't have more than {0} members")]
    TooManyMembers(usize),
}

impl From<etcd_proto::Error> for ClusterError {
    fn from(error: etcd_proto::Error) -> Self {
        Self::Etcd(error)
    }
}

impl From<ClusterError> for Status {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Etcd(error) => error.into(),
            other => Status::failed_precondition(other.to_string()),
        }
    }
}

/// The servers behind the API. The methods that don't wait are cheap and take no lock of the store.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// The id of the cluster.
    fn cluster_id(&self) -> u64;

    /// The id of this member.
    fn member_id(&self) -> u64;

    /// The term of Raft.
    fn term(&self) -> u64;

    /// Whether this member is a learner, which answers only `Status` and serializable ranges.
    fn is_learner(&self) -> bool;

    /// Whether this member has caught up since its start, and has its vote unless it is a learner.
    fn has_joined(&self) -> bool {
        true
    }

    /// The leader and the indexes.
    fn raft(&self) -> RaftState;

    /// The members in the order of their ids, from the local replica. This needs no leader.
    async fn members(&self) -> Vec<Member>;

    /// Checks a change of the members, including its URLs, and makes it.
    async fn change(&self, change: MemberChange) -> Result<Changed, ClusterError>;

    /// Hands leadership from this member to another one.
    async fn move_leader(&self, target: u64) -> Result<(), ClusterError>;
}
