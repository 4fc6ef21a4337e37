//! The part of Consul's API that a container with `x-store` gets: the keys and sessions of its project.
//!
//! Each such container has a listener of its own. `port` checks the token and the route, and the usual handlers do the
//! rest. Their client is a `scope`, which stands before the agent's client and knows only the project: `names` moves keys
//! below the project's prefix and back, `sessions` keeps the project's sessions, and `usage` limits what it stores.
//! Start reading at `scope`.
//!
//! The agent acts with the identity of its host, and not with an ACL token. So it works the same with ACLs and without,
//! and no other port accepts the container's token.
//!
//! The listener is at 127.0.0.1:8500 inside the container, also in one of `compose run`. With Docker Engine 28 or later, it is open
//! before the container's program starts, if the container is in a network of the cluster. The token works only in that container.
//! `PATRONI_CONSUL_TOKEN` repeats it, because Patroni forgets `CONSUL_HTTP_TOKEN` when it reloads its configuration.
//!
//! A write beyond the project's limits gets status 403, and a session or connection beyond them gets 429. A session that names a
//! check other than `serfHealth`, or another node, is refused.

mod names;
mod port;
mod scope;
mod sessions;
#[cfg(test)]
mod tests;
mod usage;

pub(crate) use port::Gate;
pub use port::ProjectPort;
