//! Sends the files of a project to a host, or from one host to another.
//!
//! A [`Tree`] describes a file or a folder by the hashes of its content, and a [`Scanner`] makes one from a path. The
//! sender offers a tree, and the receiver asks only for what it lacks. A host has no open port, so a server or the
//! command line opens a stream to both ends and connects them ([`Remote`]). `host_data::files` is the receiver.
//!
//! Start reading at `wire`, which has the protocol.

mod offer;
mod remote;
mod scan;
mod tree;
mod wire;

pub use offer::Offer;
pub use remote::Remote;
pub use scan::{ScanError, Scanner};
pub use tree::{Hasher, Kind, Node, Page, Tree, delivery_key, folder_name, hash, is_hash};
pub use wire::{
    Arrival, ChangedFile, Channel, CopyName, Destination, Difference, Place, Reply, Request,
    Search, Source,
};
