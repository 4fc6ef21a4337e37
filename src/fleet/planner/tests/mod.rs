//! Scenarios of the planner.

mod creating;
mod gathering;
mod healing;
mod jobs;
mod placing;
mod rebalancing;
mod scaling;
mod updates;
mod volumes;
