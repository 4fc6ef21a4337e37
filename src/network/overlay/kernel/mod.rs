//! The networks in the kernel of this host.
//!
//! Each network has a network namespace of its own, which only routes:
//!
//! ```text
//! container A                 network's namespace                   host
//!   eth0 ──── veth pair ──── pl-…  ┐
//!                                  ├ routes ─ vxlan ── UDP, port 4789 ── other hosts
//!   eth0 ──── veth pair ──── pl-…  ┘
//! container B
//! ```
//!
//! A container believes that all others are on one Ethernet. When it asks for the hardware address
//! of another container, the namespace answers with its own (proxy ARP) if it has a route there. It
//! has one route for each container of this host, and one for each block of addresses of another
//! host. So the number of entries grows with the hosts and not with all their containers, no packet
//! is sent to every host, and none passes the firewall rules that Docker sets for bridges.
//!
//! This has a price: broadcasts and multicasts reach no other container, and neither do packets that
//! may not pass a router (with a TTL of 1).
//!
//! The namespaces and everything in them outlive this program, so a restart interrupts no
//! connection. Nothing else is stored: [`Kernel::reconcile`] compares the kernel with what is wanted
//! and changes the difference. Start reading there. [`Kernel::update`] is its shortcut for changes on
//! other hosts. `filter` keeps the packets of strangers out of the tunnel. `balancer` leads the addresses of
//! services to their copies, and `ports` leads ports of this host to other hosts. `encryption` leads both kinds of
//! traffic through WireGuard. `reset` ends the connections to a former primary. `redirects` leads those to one container
//! to another one.

mod attach;
mod balancer;
#[cfg(test)]
mod balancer_speed;
mod balancer_table;
#[cfg(test)]
mod balancer_tests;
mod container_end;
mod encryption;
mod encryption_chains;
mod entries;
mod filter;
mod links;
mod namespaces;
mod netlink;
mod networks;
mod placeholders;
mod ports;
#[cfg(test)]
mod ports_tests;
mod redirects;
mod remove;
mod repair;
mod reset;
mod resize;
mod settings;
#[cfg(test)]
mod tests;
mod underlay;
mod wanted;
mod wireguard;
mod wireguard_go;
mod wireguard_netlink;

pub use attach::{AttachError, Attachment, Uplink, attach, filters_bridges};
pub(super) use balancer::Balancer;
pub(super) use balancer_table::{Copies, Services};
pub(super) use encryption::Encryption;
pub(super) use filter::{Admitted, CHECK_NUMBER, PROBE_NUMBER};
pub use links::VXLAN_PORT;
pub use networks::{Changes, Kernel, VXLAN_BYTES};
pub(super) use ports::{Forwarder, Forwards, Primaries, PrimaryAt, Sharing};
pub use ports::{HostPort, Transport};
pub(super) use redirects::{Redirect, Redirects};
pub use remove::remove_networks;
pub(super) use resize::ContainerEnd;
pub(super) use wanted::HostChange;
pub use wanted::{Endpoint, Host, Network};
pub(super) use wireguard::{Device, Key, Peers, WantedPeer, public_key};
pub use wireguard::{WIREGUARD_PORT, has_wireguard};
