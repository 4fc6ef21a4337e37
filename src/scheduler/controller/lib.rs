//! The scheduler's part on servers: it takes commands, and leads the fleet. It is a client of the store.
//!
//! ```text
//! command line     any server       the leader             each host
//! `deploy`     →   Admin        →   plan → check       →   `host`
//!                  the project      the assignments        the reports
//! ```
//!
//! Any server stores a command ([`Admin`]). One server leads ([`Leader`]): it follows all records, asks [`planner`] for
//! the next step, and writes it. This crate has the reading, the writing and the waiting; the decisions about containers
//! are in `planner`. `files` supplies the hosts with the files of projects, [`ingress`] orders certificates, [`alerts`] reports problems, and [`overview`] answers the web interface.
//!
//! Start reading at `leader`.
//!
//! # Invariants
//!
//! - **The store refuses the writes of an earlier leader.**
//! - **A plan that fails [`check`](planner::check()) is never written.**
//! - **An idle fleet writes nothing but the renewals of leases.**

mod admin;
pub mod alerts;
pub mod backups;
pub mod confinement;
mod differences;
mod files;
mod leader;
mod networks;
pub mod overview;
mod project_store;
mod sample_feed;
#[cfg(test)]
mod sentences;
#[cfg(test)]
mod standby_status_tests;
mod store;
mod volumes;
mod what_if;

pub use admin::{Admin, AdminError, LogAccess, Sender, Spared};
pub use leader::Leader;
pub use what_if::forecast;
