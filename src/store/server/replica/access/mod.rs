//! The server's part in access control. The crates `access` and `acl` decide, and this module carries it out.
//!
//! - `records` keeps the decoded identities equal to the store, and changes them.
//! - `callers` admits connections, closes those that have lost their rights, and checks each request.
//! - `callbacks` accepts the connections that this server has asked hosts to open.
//! - `enrol` answers a host that asks for its standing.
//! - `manage` is what an administrator does. No request from the network leads there.
//! - `duties` is what the leader does by itself.
//! - `tokens` keeps the decoded tokens equal to the store, and changes them.
//! - `token_requests` carries out the requests about tokens, and `logins` those about auth methods.
//! - `primary` asks the primary datacenter for them, and `copying` keeps their copies current.
//! - `ownership` turns copies into own tokens at a new primary, and own tokens into copies at a secondary.
//! - `acting` runs a request with the rights of a token.
//! - `link_calls` carries out the requests of other datacenters.
//! - `failover` tries other datacenters for a prepared query, with the right token.

mod acting;
mod callbacks;
mod callers;
mod copying;
mod duties;
mod enrol;
mod failover;
mod link_calls;
mod logins;
mod manage;
mod ownership;
mod primary;
mod records;
mod token_requests;
mod tokens;

pub(super) use acting::{Origin, Sender, without_tokens};
pub(super) use callbacks::admit_callback;
pub(super) use callers::admit;
pub(super) use duties::{follow_identity, keep_identities};
pub use manage::{Invitation, NodeReport, NodesReport};
pub(super) use records::Access;
pub use tokens::Survey;
