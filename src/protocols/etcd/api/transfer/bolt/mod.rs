//! The file format of bbolt, in which etcd keeps its data.
//!
//! A file is a row of pages. The first two point to a B+ tree of buckets, and each bucket is a B+ tree of
//! keys and values. `layout` has the details.
//!
//! No crate does what is needed here. `bbolt-rs` is a whole database with two dozen dependencies, and reads
//! mapped files through unsafe code. `jammdb` has a format of its own. `bolt-lite` and `ancla` are first releases
//! of readers. None of them writes a file as a stream, which a snapshot with bounded memory needs.

mod layout;
mod read;
mod write;

pub use read::BoltError;
pub(super) use read::Reader;
pub(super) use write::{Entries, Writer};
