//! Packs and unpacks the data of named volumes. [`fleet_types::volumes`] explains when, and has the invariants.
//!
//! The agent does this itself, because the Engine's own archives would need a container, drop most extended
//! attributes, and not wait for the disk. `keeper` answers the requests of [`engines::volumes`], `archive` has the
//! format, and `shelf` gives data that has arrived the volume's name. `paths` does that for the files and folders that
//! follow a project to another home host. `pooled` recognizes the data of projects with `x-standby`, and `refill`
//! replaces it. `anonymous` finds out whether an anonymous volume has content, and `parking` keeps data from prunes during a move.

mod anonymous;
mod archive;
mod backups;
mod keeper;
mod parking;
mod paths;
pub mod pool;
mod pooled;
mod refill;
mod shelf;
mod sizes;
mod verify;

pub use anonymous::{Content, keep_left_behind, look_into};
pub(crate) use backups::foreign_writer;
pub use backups::{Backups, Gate, Seeds, end_pause};
pub use keeper::Keeper;
pub use parking::{Parking, Protected};
pub use paths::is_shared_path;
pub use pooled::Pooled;
pub(crate) use shelf::{OLD, Shelf};
pub use shelf::{remapped_root, remaps_users};
pub use sizes::Sizes;
