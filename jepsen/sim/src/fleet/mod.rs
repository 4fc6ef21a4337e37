//! The seeds of the scheduler: a Compose project on hosts with simulated Engines.
//!
//! Each simulated server runs the real `Leader`, and each host the real `HostAgent`. An `operator` gives
//! commands, while the servers suffer the faults of all seeds, and the leaders and hosts those of `faults`.
//! The `oracle` shares no code with the scheduler. It judges what the Engines have run, and which writes the
//! store has applied. Start reading at `scenario`.
//!
//! Some seeds have further `features`. Each of `autoscaling`, `copies`, `home`, `jobs` and `moves` has what drives its feature,
//! and the oracle's rules for it. After the faults, such a seed fails unless its features work. `what_if` compares a
//! forecast with the loss of a host. The seeds of `losses`, `routines`, `silence` and `standby` have projects and
//! rules of their own.

mod autoscaling;
mod copies;
mod faults;
mod features;
mod goal;
mod home;
mod jobs;
mod link;
mod losses;
mod moves;
mod operator;
mod oracle;
mod processes;
mod project;
mod record;
mod routines;
mod scenario;
mod silence;
mod standby;
mod tunnels;
mod wall_clock;
mod what_if;

pub(crate) use features::{is_losses_seed, is_routines_seed, is_scheduler_seed, is_standby_seed};
pub(crate) use scenario::{Findings, run, shape};
