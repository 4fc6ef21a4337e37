//! Carries out the transfers of volumes. [`fleet_types::volumes`] explains them, and [`planner::transfers`] decides.
//!
//! `admin` takes the commands, `lead` has the hosts copy the data, and `write` stores each step.

mod admin;
mod lead;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use lead::{Lead, explain};
pub(crate) use write::operations;
