//! Deploys real Portolan, Consul and etcd clusters in the lab, starting from empty disks.
//!
//! This module doesn't check their behaviour. A cluster that can't be started is an error of the
//! run.

mod admin;
mod deployment;
mod node;
mod system;

pub use deployment::Deployment;
pub use node::FaultSupport;
pub use system::{Kind, System, find_binary, find_peer, node_name};
