//! Secure clusters of real processes, set up with the commands of `docs/install.md`. `fleet` is their harness.
//! What needs containers or `sshd` is in `docker_hosts`.

mod alerts;
mod backup;
mod engines;
mod first_start;
pub(crate) mod fleet;
mod links;
mod logins;
mod mistakes;
mod pages;
mod peer;
mod recipes;
mod removal;
mod requests;
mod roles;
mod routes;
mod scale;
mod secrets;
mod simulated_host;
mod token_projects;
mod token_routes;
mod tokens;

pub(crate) use alerts::{Alerts, start_webhook};
pub(crate) use engines::link_to_engines;
