//! The steps of a move, a restore or a backup of volumes. [`model::volumes`] explains them.
//!
//! `command` begins a transfer, and `steps` takes it further. `plan/volumes.rs` keeps its users stopped meanwhile.

mod command;
mod steps;

pub use command::apply;
pub use steps::{Facts, advance, has_arrived};
