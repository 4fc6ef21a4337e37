//! Finds the data of services, and decides how those of a lost host come back. [`fleet_types::backups`] explains backups.
//!
//! `losses` finds what is lost, and `recovery` chooses the backups and the host. The controller restores the data first, and
//! then writes all records in one transaction. Until then the services wait, so an interrupted recovery can be repeated.

mod losses;
mod recovery;

pub use losses::{Loss, LostService, losses, parts};
pub use recovery::Recovery;
