//! Decides about the standby of a project (pure). [`fleet_types::standby`] explains the terms, and has the invariants.
//!
//! | module | what it decides |
//! |---|---|
//! | `command` | the record after a command, or its refusal |
//! | `parts` | which data of a project gets the standby |
//! | `step` | the leader's next change of the record; start reading here |
//! | `conversion` | how data moves in and out |
//! | `hosts` | which host is the standby host |
//! | `takeover` | planned moves and failovers |
//! | `handover` | what happens if the active host is there, but can't serve |
//!
//! `plan/standby.rs` keeps the services on the active host, and stops them when a step needs that.

mod command;
mod conversion;
mod handover;
mod hosts;
mod parts;
mod step;
mod takeover;

pub use command::{Commanded, apply, assume_done};
pub use hosts::{NoStandbyHost, best_host};
pub use step::{Facts, Step, step, waits_for_time};
