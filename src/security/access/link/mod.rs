//! Decides what another datacenter may ask of this one (pure).
//!
//! A link is no host, so the stage of the cluster gives it nothing. It may ask for what Consul's HTTP API
//! offers (`policy`), within the limits of that API (`input`). The crate `acl` then applies the request's token.
//!
//! Whatever its token, another datacenter can't do any of the following.
//!
//! - Take part in Raft, because its certificates don't count here.
//! - Reach networks, projects, identities, links, etcd's keys or ZooKeeper's tree.
//! - Use the rights of a host or of the token for DNS, or renew or destroy a host's lease.
//! - Deploy, or read or create a token that may deploy.
//! - Exceed `kv_max_value_size`, `session_ttl_min` or the limits on names, except by restoring a snapshot.
//!
//! If the cluster limits its local users, a restore and the changes of Raft and autopilot need a token when they come over a link.
//!
//! In a cluster that is not secure, a host's lease depends on its node in the catalog. So a link that may deregister the node ends the
//! lease, and the host takes a new one.

mod input;
mod policy;

pub use input::InputLimits;
pub use policy::{LinkDenied, LinkPolicy};
