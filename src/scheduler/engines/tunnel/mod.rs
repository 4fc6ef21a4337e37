//! Byte streams to the Docker Engines of other hosts, many of them on one connection.
//!
//! One end of a connection is a [`Link`], which opens streams, and the other end is a [`Relay`], which
//! connects each stream to an Engine. The command line has a link to a server, and a server has one to
//! each host that it has called. It doesn't matter which end has opened the connection. A stream may also
//! lead to the agent's own part for volumes, or to a port of a container ([`Purpose`]).
//!
//! The protocol is HTTP/2, with one request for each stream. It gives each stream half-close and flow
//! control of its own, so a reader that stalls delays no other, and its pings find a host without power.
//! One connection for each stream would cost a login over ssh, and a write to the store, for each request.

mod engine_client;
mod link;
mod reset;
mod stream;
#[cfg(test)]
mod tests;

pub use engine_client::engine_client;
pub use link::{ContainerPort, Link, PROTOCOL, Pings, Purpose, Relay};
pub use reset::ResetOnDrop;
pub use stream::{Socket, Stream};
