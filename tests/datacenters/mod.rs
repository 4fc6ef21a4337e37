//! Several datacenters of real processes. `sites` is their harness, and `differential::datacenters`
//! compares them with Consul's.

mod api;
mod dns;
mod queries;
pub(crate) mod sites;
