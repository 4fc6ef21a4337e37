//! The file formats of snapshots, which the HTTP API and the command line share.
//!
//! A snapshot is a compressed tar file of `meta.json`, `state.bin` and `SHA256SUMS`, as Consul's tools
//! expect it. `archive` reads such a file and checks its sums, and `write` makes one. `state.bin` has
//! Portolan's format (`state`) or, if Consul has saved it, Consul's (`consul`). A full backup has one
//! more file for each keyspace of etcd or ZooKeeper that is in use (`spaces`).
//!
//! The functions for whole states take `pause`, and call it between two pieces of their work.

mod archive;
pub(crate) mod consul;
mod spaces;
mod state;
#[cfg(test)]
pub(crate) mod tests;
mod tree_import;
mod write;

pub(crate) use archive::{ArchiveError, Meta, inspect};
pub(crate) use spaces::{SPACE_BYTES_MAX, SavedSpace, SpaceFile, ZOOKEEPER_FILE, files_in_use};
#[cfg(feature = "fuzz")]
pub(crate) use state::state_bytes;
pub(crate) use state::{Unpacked, unpack};
pub(crate) use tree_import::{ImportError, encode_rows, import_tree, is_packed_tree, pack_tree};
#[cfg(feature = "fuzz")]
pub(crate) use write::packed;
pub(crate) use write::{Peers, pack};
