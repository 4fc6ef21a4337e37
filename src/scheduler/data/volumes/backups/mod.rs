//! A host's part of backups. [`fleet_types::backups`] explains them, and [`engines::backups`] has the requests.
//!
//! `save` makes backups. It finds their `sources`, and brings a `working_copy` of each to one `moment`, for which `freeze` pauses
//! the containers. restic reads that copy while the service runs again. If there is no `room` for one, restic reads the data
//! itself (`direct`). A `command` needs neither.
//!
//! `export` does the same for the archive of `volume backup`.
//!
//! `restore` puts data back, and `trial` starts a service on a backup. `repository` keeps the backups of another host, and `gate`
//! keeps containers from starting on a removed one. `standby` has what differs for paths with `x-standby`. Start reading at `worker`.

mod command;
mod containers;
mod direct;
mod export;
mod freeze;
mod gate;
mod moment;
mod repository;
mod restore;
mod restore_paths;
mod room;
mod save;
mod sources;
mod standby;
mod trial;
mod worker;
mod working_copy;

pub(crate) use containers::foreign_writer;
pub use freeze::end_pause;
pub use gate::Gate;
pub use restore::Seeds;
pub use worker::Backups;
