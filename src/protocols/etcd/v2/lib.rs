//! The state machine behind etcd's v2 API: a tree of folders and files, its recent events, and its users.
//!
//! The tree is stored flat, as one sorted list in which each folder precedes its content. So nothing
//! recurses, and a folder is a range. A reader takes a copy of [`Nodes`], which costs nothing, and walks it
//! without a lock. Every change raises the index by one and makes one [`Event`].
//!
//! Start reading in `tree.rs`. Operations, replies and rows are stored or sent between servers, so their
//! fields never change, and new variants go to the end.

mod accounts;
mod failure;
mod history;
pub mod limits;
mod nodes;
mod operation;
mod path;
#[cfg(test)]
mod pins;
mod roles;
mod rows;
#[cfg(test)]
mod tests;
mod tree;
mod writes;

pub use accounts::{AccountChange, AccountRefusal, AccountReply, Accounts, GUEST, ROOT, User};
pub use failure::{Code, Failure};
pub use history::{Action, Event};
pub use nodes::{Expiry, Listing, Node, Nodes};
pub use operation::{Method, Operation, Reply, Ttl, Write};
pub use path::Path;
pub use roles::{Access, Role};
pub use tree::Tree;
