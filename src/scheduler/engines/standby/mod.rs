//! What a host's part of `x-standby` needs of its machine. [`fleet_types::standby`] explains the terms.
//!
//! `host::standby` has the protocol, and uses only these two traits. So it is independent of Btrfs and of the network,
//! and the simulation runs it unchanged.

mod peers;
mod storage;

pub use peers::{Caller, Peers, Probe};
pub use storage::{Contents, Dataset, Storage, StorageError};
