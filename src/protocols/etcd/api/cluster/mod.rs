//! Members and their leader: the service `Cluster`, and `Status`, `MoveLeader` and `Downgrade`.

mod interface;
mod roster;
mod service;
mod url;

pub use interface::{Changed, Cluster, ClusterError, Member, MemberChange, RaftState};
pub use roster::{ClusterIdentity, Conditions, Roster, RosterEntry};
pub(crate) use service::methods;
pub use url::{Address, Url, UrlError};
