//! The file formats of snapshots, which the HTTP API and the command line share.
//!
//! A snapshot is a compressed tar file of `meta.json`, `state.bin` and `SHA256SUMS`, as Consul's tools
//! expect it. `archive` reads such a file and checks its sums, and `write` makes one. `state.bin` has
//! Portolan's format (`state`) or, if Consul has saved it, Consul's (`consul`). A full backup has one
//! more file for each keyspace of etcd or ZooKeeper that is in use (`spaces`).
//!
//! No archive is held in memory. A restore reads it twice (`source`): `unpack` checks all of it, so that a damaged
//! one changes nothing, and then the keys and rows are read again while they are written to the log.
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
mod frames;
mod progress;
mod source;
mod spaces;
mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod tree_import;
mod unpack;
mod write;

pub use archive::{ArchiveError, Meta, inspect};
pub use progress::{IsCancelled, Meter, Progress, Step, unless_cancelled};
pub use source::Source;
pub use spaces::{SPACE_BYTES_MAX, SavedSpace, SpaceFile, ZOOKEEPER_FILE, files_in_use};
pub use tree_import::{ImportError, encode_rows, import_tree, is_packed_tree, pack_tree};
pub use unpack::{ClientKeys, Unpacked, unpack};
pub use write::{Packer, Peers, pack};
