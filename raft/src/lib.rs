//! Replication for Portolan: a Raft node whose log entries are opaque bytes.
//!
//! An application starts a node with [`Raft::start`] and gives it two things: a [`StateMachine`],
//! to which every node of the cluster applies the same entries in the same order, and an
//! [`Inbound`], which answers the requests that other nodes send. Then the application uses the
//! [`Raft`] handle: [`Raft::propose`] appends an entry to the replicated log and returns the state
//! machine's reply; [`Raft::read_barrier`] makes reads of the state machine on this node
//! linearizable.
//!
//! A process that is not a node uses a [`Caller`] to send requests to nodes. [`Recovery`] rewrites
//! the folder of a stopped node whose cluster has lost its quorum.
//!
//! # Where to start reading
//!
//! | module | what it does |
//! |---|---|
//! | `handle`, `start` | the API of a running node, and how its parts are put together |
//! | `propose`, `barrier`, `read_index` | how writes and linearizable reads are handled |
//! | `liveness` | heartbeats, elections, and timeouts that follow the network and the disk |
//! | `machine`, `log`, `types` | what openraft sees: the state machine, the log storage, our types |
//! | `wal` | the log on disk |
//! | `snapshot`, `schedule` | snapshots on disk, and when they are taken |
//! | `healing` | how damaged files are noticed and replaced |
//! | `peer` | the protocol between nodes |
//! | `sim` | simulated disks and a simulated network for tests |
//!
//! # Guarantees
//!
//! - **An acknowledged proposal is never lost.** Before the reply, a majority has synced the
//!   proposal to disk (`fdatasync`), and this node has applied it. The state machine may write its
//!   own state later: after a crash the log is replayed from the position that the state machine
//!   reports.
//! - **Every replica applies the same entries in the same order**, and never applies an entry to a
//!   state that already includes it.
//! - **An error says whether the proposal may have been applied**: see [`ProposeError`]. For a
//!   request to a peer, the error says whether the peer may have received it: see [`CallError`].
//! - **Reads that wait at the same time share one read barrier**, on followers too. A barrier never
//!   relies on a leader's lease, because a follower that restarts during the lease has forgotten
//!   that it granted the lease.
//! - **Slow is not dead.** Heartbeats and read barriers need no disk, a late answer still counts,
//!   and a transfer fails only if no bytes move.
//! - **One damaged disk loses nothing.** Its node keeps what is whole, gets the rest from the others, and until then
//!   votes for no candidate that may lack it. After a failed write or sync no further write succeeds, and
//!   [`Raft::fault`] reports the error.
//! - **Snapshots do not stop writes.** The state machine's checkpoint is written in the background.
//!   A node that lags receives the snapshot in chunks with checksums, and installs it only when it
//!   is complete.
//! - **Nothing is unbounded.** The limits of queues, frames, batches and pending requests are in
//!   `limits.rs`.
//!
//! # What the application has to do
//!
//! - Encrypt the peer protocol, with [`Options::wire`]. Otherwise the network between the nodes has
//!   to be trusted.
//! - Forward proposals. If [`Raft::propose`] returns [`ProposeError::NotLeader`], the application
//!   sends the proposal to the leader with [`Raft::call`]. This crate can't do that, because only
//!   the application knows which proposals are safe to apply twice.
//! - After a restart, wait for a read barrier before answering any read, even a stale one. The
//!   commit index on disk may be outdated after a kill, so the node may at first have an older
//!   state than clients have already seen.
//!
//! # Decisions
//!
//! - **openraft 0.10, pinned to one exact version.** Version 0.9 syncs the log once for each proposal.
//!   `liveness` depends on details of its timers, so each new version needs a run of the simulation. Only
//!   this crate imports it, and none of its types appears in the public API, on disk or on the network.
//! - **The log is our own.** One writer with preallocated segments and one sync for each group of
//!   writes had 1.6 to 3.6 times the throughput of an embedded database. Votes and entries go
//!   through the same writer, so that they reach the disk in the order in which they were
//!   requested.

#[macro_use(failpoint)]
extern crate support;

pub mod failpoint;

mod barrier;
mod damage;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod handle;
mod healing;
mod health;
mod limits;
mod liveness;
mod log;
mod machine;
mod options;
mod peer;
#[cfg(test)]
mod pins;
mod propose;
mod read_index;
mod recover;
mod samples;
mod schedule;
#[cfg(feature = "sim")]
pub mod sim;
mod small_file;
mod snapshot;
mod start;
mod status;
mod stopwatch;
#[cfg(test)]
mod storage_suite;
mod survey;
mod throttle;
mod types;
mod wal;

pub use damage::{Damage, ReadError};
pub use error::{BarrierError, CallError, ConnectionRefusal, Fault, MembershipError, ProposeError};
pub use handle::{Admitted, Inbound, Raft, TakeStream};
pub use healing::{DataFolder, Holder, Incident, OnlyCopy, OpenError, Shortage, Storage, Waiting};
pub use liveness::{Follower, Timeouts};
pub use machine::{CheckpointJob, Entry, ReadBackJob, StateMachine, position_index};
pub use options::{NodeId, Options, Peer, Sync};
pub use peer::{Caller, CallerOptions, Encryption, Halves, Listener, ReadHalf, WriteHalf};
pub use recover::{FolderSummary, Recovery};
pub use snapshot::CheckpointCheck;
pub use status::{Leadership, Status};
pub use stopwatch::{LOG_SYNCS, Stopwatch};
pub use support::codec;
pub use support::tasks::{Shutdown, Tasks};
pub use survey::{Survey, SurveyedLog};
pub use throttle::Throttle;
