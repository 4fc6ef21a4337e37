//! The file formats of snapshots, which the HTTP API and the command line share.
//!
//! A snapshot is a compressed tar file of `meta.json`, `state.bin` and `SHA256SUMS`, as Consul's tools
//! expect it. `archive` reads such a file and checks its sums, and `write` makes one. `state.bin` has
//! Portolan's format (`state`) or, if Consul has saved it, Consul's (`consul`). A full backup has one
//! more file for each keyspace of etcd or ZooKeeper that is in use (`spaces`).
//!
//! The functions for whole states take `pause`, and call it between two pieces of their work.
#![expect(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    reason = "this is no part of the library"
)]

mod archive;
pub mod consul;
mod spaces;
mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod tree_import;
mod write;

pub use archive::{ArchiveError, Meta, inspect};
pub use spaces::{SPACE_BYTES_MAX, SavedSpace, SpaceFile, ZOOKEEPER_FILE, files_in_use};
#[cfg(feature = "fuzz")]
pub use state::state_bytes;
pub use state::{Unpacked, unpack};
pub use tree_import::{ImportError, encode_rows, import_tree, is_packed_tree, pack_tree};
#[cfg(feature = "fuzz")]
pub use write::packed;
pub use write::{Peers, pack};
