//! Tests of the pure parts, and of single requests.

mod delivery;
mod findings;
mod timing;
