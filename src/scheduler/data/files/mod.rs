//! Keeps the files of projects on this host: those that travel, and the data of projects from other machines.
//!
//! A read-only path of a project has its *original* on the home host, whose containers mount it. Each container on
//! another host mounts a *copy*. A server watches the original, and sends each new state to these hosts, which
//! update the copies in place. `controller::files` decides what goes where, and [`engines::files`] has the protocol.
//!
//! | module | what it does |
//! |---|---|
//! | `keeper` | answers the requests, and provides the copies of new containers |
//! | `store` | the trees of one project on the disk |
//! | `receive` | the receiver's side of a transfer |
//! | `objects` | writes and checks the files that arrive |
//! | `copy` | makes a path equal to a tree |
//! | `originals` | scans the paths that other hosts follow |
//! | `delivery` | writes the files that are in a template |
//! | `data` | the place of a project's writable paths, and the writable files that earlier releases have sent |
//!
//! The package's unit knows the folders by their names, `delivered-*`, because it must not change their owners.

mod copy;
mod data;
mod delivery;
mod edits;
mod keeper;
mod label;
mod objects;
mod originals;
mod receive;
mod store;
#[cfg(test)]
mod tests;

pub(crate) use copy::{beside, present};
pub use copy::{note_covered, remove_all};
pub use delivery::{deliver, differs, is_sent, remap_owners, write_private};
pub(crate) use keeper::below;
pub use keeper::{FileKeeper, READ_ONLY, Readiness, WRITABLE};
pub use label::share_with_containers;
pub(crate) use store::{names, write};
