//! Reads and changes the records of DNS zones.
//!
//! A provider has three calls: list the records of a name, add one, and remove one (`editor`). On top of these,
//! `addresses` makes a name lead to the entry hosts, and `proof` answers the challenge DNS-01. `lookup` asks DNS
//! as a visitor or an authority would.
//!
//! **Each address that the leader adds has a mark**: a TXT record of the same name, with the cluster's id and that
//! address. The mark is added first and removed last. So after a crash at any step, the zone itself says what belongs
//! to this cluster, and all other records are left alone.
//!
//! Libraries with many providers were weighed. They bring a second TLS library or a second ACME client, and the
//! provider `exec` reaches the same services.

mod addresses;
mod cloudflare;
mod commands;
mod editor;
mod lookup;
mod program;
mod proof;
mod rfc2136;
#[cfg(test)]
mod tests;
mod wire;

pub(crate) use addresses::{Mark, Written, remove_addresses, renew_ttl, write_addresses};
pub(crate) use editor::ZoneError;
pub(crate) use lookup::{Resolved, resolve};
pub(crate) use proof::{can_prove, locate_proof, publish_proof, remove_proof};
