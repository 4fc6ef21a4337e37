//! Reads and changes the records of DNS zones.
//!
//! A provider has three calls: list the records of a name, add one, and remove one (`editor`). On top of these, `proof`
//! answers the challenge DNS-01, and the module `dns` keeps the address records. `lookup` asks DNS as a visitor or an
//! authority would.
//!
//! Libraries with many providers were weighed. They bring a second TLS library or a second ACME client, and the
//! provider `exec` reaches the same services.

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

pub(crate) use editor::{Data, Editor, Record, ZoneError};
pub(crate) use lookup::{Resolved, Resolver};
pub(crate) use proof::{can_prove, locate_proof, publish_proof, remove_proof};
#[cfg(test)]
pub(crate) use tests::{cloudflare as cloudflare_mock, program as program_mock};
