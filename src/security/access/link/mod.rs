//! Decides what another datacenter may ask of this one (pure).
//!
//! A link is no host, so the stage of the cluster gives it nothing. It may ask for what Consul's HTTP API
//! offers (`policy`), within the limits of that API (`input`). The crate `acl` then applies the request's token.

mod input;
mod policy;

pub use input::InputLimits;
pub use policy::{LinkDenied, LinkPolicy};
