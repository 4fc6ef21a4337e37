//! Encrypts the traffic between hosts with the kernel's WireGuard.
//!
//! One record has the [`Stage`] of the whole cluster, and only servers write it. Each host follows it (`keep`),
//! and publishes its public key and a report under its lease (`records`). The private key follows from the
//! host's identity. So a host that is removed loses its lease, and with it its place among the peers.
//!
//! Hosts at neighbouring stages understand each other. `switch` goes one stage further only when all have
//! reached the present one, so no packet is lost on the way up or down. It keeps no state of its own, and an
//! interrupted switch can go on in either direction.
//!
//! `ways` decides which hosts have a link, and which need a server between them. `renewal` repairs silent links.
//!
//! Neither WireGuard nor VXLAN reports packets that don't arrive. So all hosts send each other probes (`probe`), also
//! without encryption. `schedule` limits their number, and `problems` explains the lost ones.

mod followed;
mod keep;
mod probe;
mod problems;
mod records;
mod renewal;
mod schedule;
mod stage;
mod switch;
mod ways;

pub(crate) use records::{IPV6_MTU_MIN, Stage, WIREGUARD_BYTES};
pub use switch::TrafficSwitch;
