//! Several datacenters of real processes. `sites` is their harness, and `differential::datacenters`
//! compares them with Consul's.

mod api;
mod commands;
mod cut;
mod distance;
mod dns;
mod gossip;
mod internet;
mod joining;
mod links;
mod queries;
pub(crate) mod sites;
mod thin_line;
mod tokens;
mod upkeep;
