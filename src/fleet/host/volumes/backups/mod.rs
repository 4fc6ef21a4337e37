//! A host's part of backups. [`fleet_types::backups`] explains them, and [`engines::backups`] has the requests.
//!
//! `save` brings a working copy of a service's data to one moment, and restic reads that copy while the service runs again.
//! `freeze` pauses the containers for that moment. `restore` puts data back, and `repository` keeps the backups of another
//! host. Start reading at `worker`.

mod containers;
mod freeze;
mod repository;
mod restore;
mod save;
mod worker;

pub(crate) use restore::Seeds;
pub use worker::Backups;
