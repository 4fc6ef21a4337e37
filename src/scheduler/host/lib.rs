//! The scheduler's part on each host: it makes one Docker Engine match the host's assignments.
//!
//! The leader writes what the host shall run. The [`HostAgent`] compares that with the containers that exist, takes
//! the next step for each one, and reports what it sees. It keeps no file: the next step follows from the assignment
//! and from the containers' labels, so an agent that was killed goes on where it was.
//!
//! | module | what it does |
//! |---|---|
//! | `agent` | the loop: assignments in, steps to the Engine, reports and samples out |
//! | `runtime` | the [`Runtime`], which is all that the loop needs of an Engine |
//! | `docker`, `simulated` | its two implementations |
//! | `standby` | keeps a project's data on a second host, and fences the project |
//! | `leases` | for how long the kernel lets the traffic of fenced containers pass |
//! | `candidates` | which containers may be primaries |
//! | [`ingress`] | the proxy of an entry host |
//! | [`volumes`] | packs and unpacks the data of volumes; it is part of [`host_data`], like files and saved logs |
//!
//! Start reading at `agent`.
//!
//! # Invariants
//!
//! - **An assignment that is carried out twice starts nothing twice.**
//! - **Without the store, containers are left alone**, except for singletons and for only replicas without a port.
//! - **No container starts on empty or older data**, or beside a foreign container that writes to its volume.

mod agent;
mod candidates;
mod docker;
pub mod ingress;
mod leases;
mod runtime;
#[cfg(any(test, feature = "sim"))]
pub mod simulated;
mod standby;
mod store;

pub use agent::HostAgent;
pub use candidates::Candidates;
pub use docker::{Boot, Docker, DockerOptions, StorePorts, StoreUser, connect_to_port};
pub use host_data::files::FileKeeper;
pub use host_data::saved_logs::LogKeeper;
pub use host_data::volumes;
pub use leases::{Lease, Leases};
pub use runtime::{
    Container, Containers, Creation, Disk, Disks, FoundDisks, FoundVolume, Guarded, Inventory,
    ReplacedContainer, Runtime, RuntimeError, Volumes,
};
pub use standby::Standbys;
