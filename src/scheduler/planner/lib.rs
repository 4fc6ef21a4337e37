//! Decides what the scheduler does next. No function here reads a clock, the store or the network.
//!
//! Each decision is a function from the records ([`State`](fleet_types::State)) to new records, which the caller writes. So
//! the same input gives the same result, a test needs no cluster, and `--dry-run` runs the real code. The record of a project
//! comes from [`fleet_commands`].
//!
//! | input | function | result |
//! |---|---|---|
//! | the projects and the hosts' reports | [`plan()`] | a [`Plan`]: the next assignments, each with its reason |
//! | an update | [`check_feasible`] | a refusal, if a copy would have no host |
//! | a plan | [`check()`] | the rules that it breaks; the leader drops such a plan |
//! | the samples over time | [`usage_history`] | how many copies a load needs, and when copies may move |
//! | a command for volumes, or time | [`transfers`] | the next step of a move, a restore or a backup |
//! | a command, or the reports of a standby | [`standby`] | which host has the data, and which one takes over |
//! | a snapshot of the store | [`snapshots`] | the projects that its restore leaves as they are |
//!
//! Start reading at `plan`. [`fit`] has the rules of placement, and says how to add one. `check` asks `fit` what a rule
//! means, but finds out by itself what a plan does. `reasons` has the sentences with which plans explain themselves.
//!
//! # Invariants
//!
//! - **All users of a volume are on the host that has it**, and wait for that host.
//! - **A service that needs the home host runs on that machine only**, and not on a later one with its name.
//! - **Lost data is never replaced by empty data** without a command that says so. Anonymous volumes end with their
//!   host.
//! - **No command bypasses the newest volume of a service with `x-primary`**, unless it says that it gives that data up.
//! - **A name has one container**, except on a host that is lost, and while a new one takes over from an old one. A
//!   singleton has one even then, and so has a service with storage, unless it asks to start first.

mod check;
mod feasibility;
mod fit;
mod plan;
mod reasons;
pub mod snapshots;
pub mod standby;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod transfers;
pub mod usage_history;

pub use check::{Violation, check};
pub use feasibility::{check_feasible, may_be_infeasible};
pub use plan::{
    Plan, Slowdown, User, check_destination, dry_run, find_losses, log_transfer, plan, users,
};
pub use reasons::{WhyWait, WorkError};
