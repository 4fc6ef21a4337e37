//! Scenarios of the planner.

mod conversions;
mod copy_volumes;
mod creating;
mod dry_runs;
mod gathering;
mod healing;
mod home;
mod jobs;
mod newest;
mod overruling;
mod placing;
mod pre_start;
mod primary;
mod problems;
mod rebalancing;
mod releases;
mod rollbacks;
mod scaling;
mod shared_volumes;
mod single_points;
mod slowdown;
mod snapshots;
mod unlike_hosts;
mod updates;
mod volumes;
mod what_if;
