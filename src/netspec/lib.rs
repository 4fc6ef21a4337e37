//! What users choose of networks and published ports.
//!
//! These types are stored both in the records of `overlay`, which exports them, and in those of the
//! scheduler. They are a crate of their own, so that the planner needs nothing that talks to the kernel.

mod options;
mod ports;

pub use options::NetworkOptions;
pub use ports::{HostPort, PortProblems, Transport, service_id, split_service_id};
