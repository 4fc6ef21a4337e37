//! What users choose of networks and published ports.
//!
//! These types are stored both in the records of `overlay`, which exports them, and in those of the
//! scheduler. They are a crate of their own, so that the planner and the client need nothing that talks to the kernel.

mod options;
mod ports;
mod reports;

pub use options::{NetworkOptions, RefusedOption, has_service_addresses};
pub use ports::{HostPort, PortProblems, Transport, service_id, split_service_id};
pub use reports::{Problem, TrafficSwitch};

/// The name of the driver, which is also the name of its socket.
pub const DRIVER: &str = "portolan";
