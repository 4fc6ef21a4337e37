//! Recovers from a lost quorum with Consul's file `raft/peers.json`, which lists the servers that remain.
//!
//! Consul's runbook puts the same file on each survivor, and starts them in any order. But only one of them may rewrite its
//! log: two recoveries jump to different positions, and either could replace what the other has acknowledged since. So:
//!
//! 1. A server that is the only entry recovers during its start, as `operator recover` does (`start`).
//! 2. Otherwise it starts, but is no candidate, and votes only for a recovered log. It asks the other entries for their logs.
//! 3. When all have answered with the same file, the one with the newest log leaves a mark and restarts (`choice`). At that
//!    start it recovers, and deletes the file.
//! 4. The others get its state as a snapshot, and delete their files once they have a leader.
//!
//! A crash repeats a step: the file goes only after the rewrite, and the server talks to nobody before it has gone.
//!
//! # Decisions
//!
//! - **Each entry must answer**, also if a majority does. Any of them may have the only copy of a write.
//! - **The file has no effect if there is a leader** that a quorum confirms, or if it lists the present voters. A
//!   running server that has a quorum renames a file that was meant for its next start (`leftover`).
//! - **Non-voters join like new servers.** So do entries that have no log, or that the newest log has removed. A non-voter
//!   with the newest log gets a vote, because only a leader can send its log.
//! - **There is no `peers.info`.** Without that file, Consul deletes `peers.json` unread, because its early releases
//!   wrote one themselves. Portolan never did.

mod choice;
mod entries;
mod leftover;
mod pending;
mod start;

pub(super) use choice::Standing;
pub use entries::PeersFileError;
pub(super) use leftover::rename_leftovers;
pub(super) use pending::{PeersFile, follow_peers_file};
#[cfg(test)]
pub(super) use start::Mark;
pub(super) use start::read_at_start;
