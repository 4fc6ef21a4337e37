//! Scenarios of the planner.

mod backup_histories;
mod backups;
mod creating;
mod dry_runs;
mod gathering;
mod healing;
mod home;
mod jobs;
mod overruling;
mod placing;
mod problems;
mod rebalancing;
mod rollbacks;
mod scaling;
mod updates;
mod volumes;
