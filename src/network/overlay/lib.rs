//! Networks that containers on all hosts share.
//!
//! A network is a subnet of the cluster with `options`. Each host owns blocks of it, from which it gives
//! addresses to its containers (`layout`, `blocks`, `singles`). The store has the networks, the owners of
//! the blocks, and, under a lease of each host, its address and the names of its containers (`records`,
//! `directory`). So all hosts agree, and what a dead host had disappears with its lease.
//!
//! The Docker Engine asks for networks, addresses and connections through its protocol for drivers
//! (`plugin`, corrected by `engine`). `host` remembers them in a file (`journal`), so the Engine gets its
//! answers also without the store. `kernel` moves the packets. `cni` serves other runtimes.
//!
//! `defaults` and `firewall` fit containers and their ports to the host's own settings.
//!
//! `lease` publishes what this host has, and `follow` changes the kernel when other hosts have changed;
//! `plan` decides for both. `away` keeps a lease while only the agent is gone. `leftovers` forgets what no container uses. `surroundings` finds clashes with what hosts have, and
//! `check` tests whether all hosts reach each other. `balance` gives services their addresses, and `traffic` encrypts between hosts.
//! Start reading at `host`.

mod addresses;
mod admission;
mod away;
mod balance;
mod blocks;
mod check;
mod cni;
mod defaults;
mod directory;
mod engine;
mod filter;
mod firewall;
mod follow;
mod host;
mod ipv6;
mod journal;
pub mod kernel;
mod layout;
mod lease;
mod leftovers;
mod mac;
mod names;
mod options;
mod plan;
mod plugin;
mod records;
mod singles;
mod subnets;
mod surroundings;
mod traffic;

pub use admission::{Standing, is_refusal};
pub use balance::{Bindings, CopyState, LocalCopy, PortProblems, PortRecord, PortReport};
pub use balance::{CopyRole, LocalRole, NextTerm, ProxiedReplica, replicas_id};
pub use balance::{WantedService, WantedServices, service_id, split_service_id};
pub use check::{CheckReport, CheckedHost, HostReport, Problem, answer_checks};
pub use defaults::HOST_BINDING;
pub use directory::{Directory, DirectoryError, Members, NewNetwork};
pub use host::{Options, Overlay, Position};
pub use ipv6::free_prefix as free_ipv6_prefix;
#[expect(deprecated, reason = "it is a part of a release")]
pub use mac::parse_mac;
pub use mac::{InvalidMac, read_mac};
pub use names::Connection;
pub use netspec::RefusedOption;
pub use options::NetworkOptions;
pub use plugin::{AGENT_SOCKET, ENGINE_SOCKET, handshake, open_socket};
pub use plugin::{DRIVER, NETWORK_OPTION, refuse_plugin, serve_plugin};
pub use records::{BlockRecord, ENCRYPTING_FORMAT, HostRecord, NETWORKS_TAG, NetworkRecord};
pub use records::{PROBING_FORMAT, networks_format};
pub use subnets::overlap;
pub use surroundings::{DOCKERS_GATEWAY, routes};
pub use traffic::TrafficSwitch;
