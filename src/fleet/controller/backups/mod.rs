//! The servers' part of backups. [`fleet_types::backups`] explains them.
//!
//! Raft's leader runs all jobs (`lead`), so that only one server creates and writes repositories. A command such as `backup now`
//! only asks for a job in its record, and waits (`commands`). `services` and `cluster` have the jobs, and `remote` lets a host
//! work. A restore writes no repository, and runs on the server that has got the command (`recovery`).
//!
//! Start reading at `lead`.

mod cluster;
mod commands;
mod handle;
mod lead;
mod recovery;
mod remote;
mod services;

pub use handle::{Backups, ThisServer};
