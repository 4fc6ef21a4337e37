//! Scenarios of the planner.

mod anonymous;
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
mod peers;
mod placing;
mod pre_start;
mod primary;
mod problems;
mod rebalancing;
mod releases;
mod rollbacks;
mod scaling;
mod shared_volumes;
mod slowdown;
mod snapshots;
mod unlike_hosts;
mod updates;
mod volumes;
