//! The process of `portolan etcd`: a server that has only etcd's ports.
//!
//! It runs a replica without gossip, autopilot, an agent or Consul's APIs. The members are in a record of the
//! store, the [`Roster`](etcd_api::Roster). Any member changes it with compare-and-set (`cluster`), and the
//! leader makes Raft's membership follow it (`duties`). The id of a member is its number in Raft.
//!
//! Each member keeps the newest roster that it has seen in a file (`folder`), and asks the others for theirs
//! while it has no leader. So it learns without Raft that another member has moved, that it was removed
//! itself, or that its id belongs to a data folder which it has lost.
//!
//! The peer port speaks HTTP, and a request upgrades a connection to Raft's protocol (`peer_client`,
//! `peer_server`). Before that, both sides check that the other is of the same cluster and has the data
//! folder that the roster names (`local`).
//!
//! Start reading in `run.rs`. `first_start` finds the roster of a new member, and `takeover` reads a data
//! folder of etcd. `recovery` goes on without a majority, and `emptied` finds a member that has founded a second cluster.
//! `corruption` compares the members' `hashes`, and `traffic` measures their connections.

mod certificates;
mod cluster;
mod corruption;
mod duties;
mod emptied;
mod error;
mod first_start;
mod folder;
mod hashes;
mod local;
mod options;
mod peer_client;
mod peer_server;
mod ports;
mod recovery;
mod run;
mod takeover;
mod traffic;

pub use error::MemberError;
pub use options::{HashChecks, Listen, Options, RaftOptions, Security};
pub use run::run;
pub use takeover::Obstacle;
