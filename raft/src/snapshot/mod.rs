//! Snapshots on disk. Each snapshot is a folder with the state machine's checkpoint and the
//! position in the log at which it was taken.
//!
//! A snapshot is either complete or does not exist: its folder is written under another name,
//! synced, and then renamed. So when a node starts, it recognizes incomplete snapshots by their
//! names, and removes them.
//!
//! A snapshot lists its files with their checksums. The sender and the receiver both compare them. A file may
//! have been damaged before it was listed, so the receiver also has the state machine read the checkpoint.
//!
//! A snapshot is never in memory as a whole, and this module does not interpret the checkpoint's
//! files.

mod folder;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod listing;
mod receive;
mod store;

pub(crate) use folder::SnapshotFolder;
pub(crate) use listing::ListedFile;
pub use store::CheckpointCheck;
pub(crate) use store::{SnapshotStore, Snapshots, position_of};
