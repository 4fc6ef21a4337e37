//! Tests of the pure parts, and of single requests.

mod delivery;
mod findings;
mod timing;

pub(crate) use findings::of_services;
