//! Decides all about the backups of services, without any I/O. [`fleet_types::backups`] explains them.
//!
//! `repositories` says where a backup goes and which ones are missing, and `retention` which ones are deleted. `selection`
//! chooses the backups for a restore, and `restore` makes its plan. `copies` adds what a replicating service needs.
//!
//! `losses` finds what is lost with a host, and `recovery` chooses the new one. The controller restores the data first, and
//! then writes all records in one transaction. Until then the services wait, so an interrupted recovery can be repeated.

mod copies;
mod losses;
mod recovery;
mod repositories;
mod restore;
mod retention;
mod selection;
#[cfg(test)]
mod tests;

pub use copies::{consequences, outdated_keys, start_from_copy};
pub use losses::{Loss, LostService, losses, parts};
pub use recovery::Recovery;
pub use repositories::{NoPlace, choose_place, has_last, missing, new_place, next_number};
pub use restore::Restorer;
pub use retention::{expired, is_of_last_moment};
pub use selection::{NoRestore, by_id, select};
