//! Serves ZooKeeper's clients on a server.
//!
//! [`port`] opens `ports.zookeeper`, and [`ensemble`] describes the servers to its clients. [`report`] measures
//! the tree for `status`, metrics and alerts. A server with neither the port nor a tree does none of this.

mod ensemble;
mod port;
mod report;

pub use ensemble::count_followers;
pub(super) use port::{check, start};
