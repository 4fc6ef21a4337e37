//! Members and their leader: the service `Cluster`, and `Status`, `MoveLeader` and `Downgrade`.

mod interface;

pub use interface::{Changed, Cluster, ClusterError, Member, MemberChange, RaftState};
