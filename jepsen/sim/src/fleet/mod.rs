//! The seeds of the scheduler: a Compose project on hosts with simulated Engines.
//!
//! Each simulated server runs the real `Leader`, and each host the real `HostAgent`. An `operator` gives
//! commands, while the servers suffer the faults of all seeds, and the leaders and hosts those of `faults`.
//! The `oracle` shares no code with the scheduler. It judges what the Engines have run, and which writes the
//! store has applied. Start reading at `scenario`.

mod faults;
mod link;
mod operator;
mod oracle;
mod processes;
mod project;
mod record;
mod scenario;

pub(crate) use scenario::{Findings, is_scheduler_seed, run, shape};
