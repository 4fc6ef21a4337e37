//! The commands that manage the fleet: its hosts, networks, volumes, backups, alerts and links.
//!
//! Consul lacks them, but they follow its style. They are clients of the HTTP API. Start reading in `table.rs`.
#![expect(clippy::missing_errors_doc, reason = "every error ends the command, which prints it")]

mod alert;
pub mod backup;
pub mod cni;
mod datacenter;
mod dns_advice;
pub mod hosts;
mod ingress;
mod ingress_dns;
mod ingress_logs;
mod ingress_records;
mod network;
pub mod setup;
mod status;
mod table;
pub mod volume;
mod web;
mod what_if;
mod zone_key;

pub use dns_advice::print_dns_records;
pub use table::GROUP;
