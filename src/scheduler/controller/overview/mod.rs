//! Short answers for pages that ask twice a second, in a fleet of any size.
//!
//! The other routes of [`api`](fleet_types::api) decode all records for each request, and send all containers. These
//! come from a copy of the records that follows the store while somebody asks, and have one page of containers.
//!
//! [`fleet_types::overview`] lists the routes and has the answers.

mod mirror;
mod views;

pub use mirror::Mirror;
#[cfg(test)]
pub(crate) use views::{fleet, project};
