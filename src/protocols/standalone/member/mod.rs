//! What `portolan etcd` and `portolan zookeeper` share. Both run a replica without gossip or an agent.
//!
//! Each has a roster of its own, because their operators name servers in different ways. These rules hold for both:
//!
//! - **A cluster that was replaced stops.** A member that goes on without its majority begins a new incarnation,
//!   which names the earlier ones (`lineage`). Every member asks the others about that before it serves clients,
//!   and whenever one of them refuses it.
//!   That answer comes from an address that the member has dialled, so a copy that is recovered elsewhere can't stop
//!   the original.
//! - **An emptied member stops serving when its cluster calls it.** Without its data, a member may found a new cluster from
//!   its options, and may not even know the others. So the caller compares both rosters (`lineage`), and notifies it.
//! - **A recovery deletes nothing.** A folder that is given up stays readable (`stopped`).

mod addresses;
mod files;
mod lineage;
mod process;
mod replica;
mod sockets;
mod stopped;

pub(super) use addresses::AddressBook;
pub(super) use files::{load_own_file, move_if_present, save_json};
pub(super) use lineage::{
    Membership, begin_incarnation, is_emptied, is_majority, keep_only, replaces,
};
pub(super) use process::{
    block_on, create_private, gate_entry, restart_if_healing, stop_signal, wait_for_end,
};
pub(super) use replica::{Dialler, default_options, replace_roster};
pub(super) use sockets::{Stream, accept_all, is_free_here, open_port, resolve};
pub use stopped::{SnapshotError, save_etcd_snapshot, save_zookeeper_snapshot};
