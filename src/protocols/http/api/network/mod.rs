//! The endpoints for the networks of containers, which Consul doesn't have.
//!
//! `networks` creates, shows and removes networks, `check` tests the ways between all hosts, and
//! `attach` connects a running container of this host. `traffic` switches the encryption.

mod attach;
mod check;
mod networks;
mod traffic;

pub(super) use attach::attach;
pub(super) use check::{check, problems};
pub(super) use networks::{delete, get, put};
pub(super) use traffic::{is_encrypted, switch_traffic};
