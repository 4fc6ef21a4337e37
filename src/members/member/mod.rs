//! What `portolan etcd` and `portolan zookeeper` share. Both run a replica without gossip or an agent.

mod addresses;
mod process;
mod sockets;

pub(super) use addresses::AddressBook;
pub(super) use process::{block_on, create_private, gate_entry, wait_for_end};
pub(super) use sockets::{Stream, open_port, resolve, set_tcp_options};
