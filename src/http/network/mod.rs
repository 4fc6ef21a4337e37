//! The endpoints for the networks of containers, which Consul doesn't have.
//!
//! `networks` creates, shows and removes networks, `check` tests the ways between all hosts, and
//! `attach` connects a running container of this host.

mod attach;
mod check;
mod networks;

pub(super) use attach::attach;
pub(super) use check::{check, problems};
pub(super) use networks::{delete, get, put};
