//! Connects a server with other datacenters: opens the port, starts the links, and carries out the options
//! that join.

mod join;
mod port;
mod start;

pub(super) use port::{Port, tags};
pub(super) use start::Wan;
