//! The workloads generate the clients' operations from a seed, in the same way for every system.
//!
//! They don't check answers, and they don't depend on any particular API.

mod append;
mod catalog;
mod driver;
mod events;
mod kv;
mod lock;
mod membership;
mod register;
mod resource;
mod session;
mod set;
mod watch;
mod workload;

pub use driver::{Driver, RunState};
pub use workload::{Plan, Worker, Workload};
