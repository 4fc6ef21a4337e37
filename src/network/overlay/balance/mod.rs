//! Gives each service one address, and leads it to the copies that are ready.
//!
//! The scheduler's leader stores the services of each network with their addresses (`allocate`). Each
//! host stores the state of its own copies under its lease (`copies`, `records`). A host follows both for
//! the networks in which it has containers (`follow`), chooses the copies that get new connections
//! (`choose`), and writes them into its kernel. `names` answers with a service's address only when the
//! kernel has it. `forward` does the same for published ports, whose targets are hosts. If copies have
//! `roles`, only the primary gets connections. `proxied` covers the proxies that connect to the copies' own addresses.
//!
//! The client's host balances, so no host depends on a third one, and the copy sees the client's address.
//! Without the store or the agent, the kernel goes on with what it has. Start reading at `follow`.

mod allocate;
mod choose;
mod copies;
mod follow;
mod forward;
mod ipv6_entrance;
mod proxied;
mod records;
mod roles;

pub use allocate::{WantedService, WantedServices};
pub(crate) use choose::{ServiceView, View};
pub(crate) use copies::Balancing;
pub use copies::LocalCopy;
pub use forward::{PortProblems, PortReport};
pub use proxied::ProxiedReplica;
pub use records::Bindings;
pub(crate) use records::service_of_owner;
pub use records::{CopyRole, replicas_id};
pub use records::{CopyState, PortRecord, service_id, split_service_id};
pub use roles::{LocalRole, NextTerm};
