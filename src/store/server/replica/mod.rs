//! The replica of a server: the store, replicated by Raft.
//!
//! Every server has all of the cluster's data and answers every request. Reads are answered from
//! the server's own store (`read`); a linearizable read first waits for a read barrier. Writes are
//! forwarded to the leader (`write`), so that no client is ever redirected. The leader also has
//! other duties: it advances the cluster time, expires sessions and lock delays (`leader`), and
//! keeps Raft's membership and the catalog in line with the cluster members (`autopilot`). It alone has
//! what hosts post without the log (`board`). It also compares the replicas (`comparison`).
//!
//! Start reading at [`Replica`], then `requests`, `write` and `read`.
//!
//! Invariants:
//!
//! - A write is acknowledged after a majority has synced it to disk. Before the reply is sent, the
//!   new state is visible and the blocking reads are notified.
//! - Only the leader adds the cluster time to commands. The store itself reads no clock.
//! - A command gets into the log only if every server can read it (`gate`).
//! - This module does not depend on any client protocol or on the configuration.

mod access;
mod age;
mod autopilot;
mod board;
mod clock;
mod comparison;
mod congestion;
mod consensus;
mod examine;
mod explicit;
mod files;
mod findings;
mod foreign_answers;
mod gate;
mod handle;
mod inbound;
mod inspection;
mod leader;
mod leader_requests;
mod links;
mod machine;
mod outages;
mod peers_file;
#[cfg(test)]
mod pins;
mod promises;
mod quorum;
mod read;
mod recover;
mod renewals;
mod requests;
mod server_client;
mod shared;
mod space;
mod start;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod toolkit_tests;
mod verdict;
mod voting;
mod waits;
mod write;

pub use self::access::{Invitation, NodeReport, NodesReport, Survey};
pub use client::{ClusterStatus, Digest, Request, Response, SendError, ServerClientOptions};
pub use consensus::Consensus;
pub use examine::{Contents, ExamineError, LostWrites, NoScratch, examine};
pub use explicit::{ExplicitReplica, Reachability, WantedServer};
pub use files::find_lost_writes;
pub use handle::Replica;
pub use peers_file::PeersFileError;
pub use raft::{Damage, DataFolder, Peer, Sync, Timeouts};
pub use recover::{
    RaftServer, RecoverError, RecoverMode, RecoverOptions, RecoveryReport, plan_recovery,
    read_copy, recover,
};
pub use server_client::ServerClient;
pub use space::SpaceHandle;
pub use start::{Options, StartError, open_state_machine, start, start_as};
pub use waits::Program;
