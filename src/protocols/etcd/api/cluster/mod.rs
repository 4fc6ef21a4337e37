//! Members and their leader: the service `Cluster`, and `Status`, `MoveLeader` and `Downgrade`.
//!
//! With `ports.etcd`, the members are the cluster's servers, and a server without that port has no client URL.
//!
//! Differences from etcd:
//!
//! - With `portolan etcd`, `member update` refuses invalid URLs. `member remove` needs a reachable majority of the remaining
//!   voters, even with `--strict-reconfig-check=false`.
//! - With authentication, `MoveLeader` needs the role `root`. etcd 3.5.16 allows it for everybody.
//! - `dbSize` and `dbSizeInUse` are both the bytes that count for the quota.

mod interface;
mod roster;
mod service;
mod url;

pub use interface::{Changed, Cluster, ClusterError, Member, MemberChange, RaftState};
pub use roster::{ClusterIdentity, Conditions, Roster, RosterEntry};
pub(crate) use service::methods;
pub use url::{Address, Url, UrlError};
