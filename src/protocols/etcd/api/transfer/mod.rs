//! Moves the v3 keyspace from and to etcd, through the file that `etcdctl snapshot save` writes.
//!
//! That file is etcd's database (`bolt`, `schema`), followed by its SHA-256. `export` writes one for
//! `Maintenance.Snapshot`. For an import, the command line reads it (`file`) and sends its records (`upload`).
//! The server turns them into rows (`convert`), and replaces the keyspace in one step (`import`).
//!
//! The records travel, because the file may consist mostly of free pages, and because a server must not trust
//! rows that a client has made. They use the port for etcd's clients, which is the only one of `portolan etcd`.

mod bolt;
mod convert;
mod error;
mod export;
mod file;
#[cfg(any(test, feature = "fuzz"))]
mod fuzz;
mod import;
mod schema;
#[cfg(test)]
mod tests;
mod upload;
mod wire;

pub use bolt::BoltError;
pub use convert::Database;
pub use error::ImportError;
pub(crate) use export::snapshot;
pub use export::write_snapshot;
pub use file::{SnapshotFile, is_blank_database, read_database};
#[cfg(feature = "fuzz")]
pub use fuzz::TARGETS as FUZZ_TARGETS;
pub use import::Restore;
pub(crate) use import::{Transfers, import};
pub use upload::{Channel, Upload};
pub(crate) use wire::IMPORT_PATH;
pub use wire::Summary;
