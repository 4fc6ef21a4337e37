//! Scenarios of the planner.

mod fleet;
mod placing;
mod updates;
