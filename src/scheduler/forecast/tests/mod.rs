//! Scenarios of lost hosts.

mod advice;
mod effects;
mod fleet;
mod single_points;
