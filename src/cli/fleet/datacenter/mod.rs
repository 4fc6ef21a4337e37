//! `datacenter`: makes, lists and removes the links to other datacenters.

mod commands;
mod pasted;

pub(super) use commands::{Datacenter, with_tokens};
