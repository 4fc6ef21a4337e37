//! The servers' part of backups. [`fleet_types::backups`] explains them.
//!
//! Raft's leader runs all jobs (`lead`). A command such as `backup now` only asks for a job in its record, and waits (`commands`).
//! `save`, `cluster`, `upkeep` and `trial` have the jobs. `remote` lets a host work, and `listing` reads what repositories have.
//!
//! A `restore` and a `recovery` write no repository, and run on the server that has got the command, each in its `turn`. `target`
//! sets the target and keeps histories apart, and `handover` saves the repositories on a host that is removed.
//! `drill` keeps a cluster that was restored for a trial from the outside.
//!
//! Start reading at `lead`.

mod cluster;
mod commands;
mod copies;
mod drill;
mod handle;
mod handover;
mod lead;
mod listing;
mod recovery;
mod remote;
mod reserve;
mod restore;
mod save;
mod target;
mod trial;
mod turn;
mod upkeep;

pub use handle::{Backups, ThisServer};
