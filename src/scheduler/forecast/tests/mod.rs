//! Scenarios of lost hosts.

mod effects;
mod single_points;
