//! The file formats of snapshots, which the HTTP API and the command line share.
//!
//! A snapshot is a compressed tar file of `meta.json`, `state.bin` and `SHA256SUMS`, as Consul's tools
//! expect it. `archive` reads such a file and checks its sums, and `write` makes one. `state.bin` has
//! Portolan's format (`state`) or, if Consul has saved it, Consul's (`consul`).
//!
//! The functions for whole states take `pause`, and call it between two pieces of their work.

mod archive;
pub(crate) mod consul;
mod state;
#[cfg(test)]
pub(crate) mod tests;
mod write;

pub(crate) use archive::{ArchiveError, Meta, inspect};
#[cfg(feature = "fuzz")]
pub(crate) use state::state_bytes;
pub(crate) use state::unpack;
#[cfg(feature = "fuzz")]
pub(crate) use write::packed;
pub(crate) use write::{Peers, pack};
