//! Users, roles, their permissions on ranges of keys, and the tokens of users who have logged in.
//!
//! The server that receives a request checks its password, token or certificate, and makes an
//! [`Identity`]. The operation carries that through the log, and [`Auth`] decides when it is applied. So a
//! revoked permission has no effect on any later write. Start reading in `state.rs`.
//!
//! Tokens are replicated, so they work on every server and after a restart. Only their SHA-256 is stored.

mod changes;
mod operation;
mod role;
mod rows;
mod state;
#[cfg(test)]
mod tests;
mod tokens;
mod transfer;

pub use operation::{AuthOperation, Change, Identity};
pub use role::{Permission, Role};
pub use rows::ROW_PREFIX;
#[cfg(test)]
pub(crate) use state::Header;
pub use state::{Auth, User};
pub use tokens::{Token, TokenDigest};
pub use transfer::AuthData;
