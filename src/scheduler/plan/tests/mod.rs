//! Scenarios of the planner.

pub(crate) mod fleet;
mod healing;
mod jobs;
mod placing;
mod rebalancing;
mod scaling;
mod updates;
mod volumes;
