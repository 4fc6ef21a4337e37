//! The server's part in a secure cluster. The crate `access` decides, and this module carries it out.
//!
//! - `records` keeps the decoded identities equal to the store, and changes them.
//! - `callers` admits connections, closes those that have lost their rights, and checks each request.
//! - `callbacks` accepts the connections that this server has asked hosts to open.
//! - `enrol` answers a host that asks for its standing.
//! - `manage` is what an administrator does. No request from the network leads there.
//! - `duties` is what the leader does by itself.

mod callbacks;
mod callers;
mod duties;
mod enrol;
mod manage;
mod records;

pub(super) use callbacks::admit_callback;
pub(super) use callers::admit;
pub(super) use duties::{follow_identity, keep_identities};
pub use manage::{Invitation, NodeReport, NodesReport};
pub(super) use records::Access;
