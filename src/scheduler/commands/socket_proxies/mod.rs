//! The warnings of `up` about a proxy that reads Docker's socket, such as Traefik (pure).
//!
//! Such a proxy follows the containers of its own host, and late. A host hides the delay: it redirects the new connections
//! for a replica that can't answer to a ready one. This module finds the setups in which that is not enough. The proxy may
//! belong to another project or to none, so only a service's labels show that it is behind one.
//!
//! Start reading at `review`. Each of `updates`, `keep_alive` and `host_network` has one kind of warning.

mod host_network;
mod keep_alive;
mod marks;
mod review;
#[cfg(test)]
mod tests;
mod updates;
mod view;

pub use review::proxy_warnings;
