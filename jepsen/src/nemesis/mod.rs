//! The nemesis generates a plan of faults from a seed and executes it.
//!
//! A plan is plain data. It fixes everything except which node is the leader when a fault starts.
//! The runner works with any [`Cluster`]: it injects the faults, records whether they took effect,
//! and heals everything at the end. If the requested faults never took effect, the run fails
//! regardless of the checkers' verdicts.

mod cluster;
mod fault;
mod journal;
mod plan;
mod run;
mod shape;

pub use cluster::{Cluster, FaultError, FaultResult};
pub use fault::{AdminAction, Binary, Fault, Kind, Target};
pub use journal::{Entry, FaultCounts, Report};
pub use plan::{Plan, PlannedFault, Timing};
pub use run::run;
pub use shape::Shape;
