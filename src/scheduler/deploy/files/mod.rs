//! Brings the paths of a project to the home host, before a deployment names them.
//!
//! [`translate`](crate::translate()) decides what each mount means. `trees` sends the read-only paths that are too large
//! for a template. `data` finds the one place of the writable paths, and fills it if the command runs on another
//! machine, and `edits` brings later edits there. `changed` brings home the writable files that earlier releases have sent to other hosts.
//! `replaced` finds the services that still mount an old file or folder.

mod changed;
mod data;
mod edits;
mod replaced;
mod standby;
mod trees;
mod work;

pub use edits::Edit;
pub(crate) use replaced::renew_mounts;
pub(crate) use work::Files;
