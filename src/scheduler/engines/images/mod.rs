//! Finds, pulls and copies images whose bytes are fixed.
//!
//! A host that lacks the bytes of an [`Image`](fleet_types::Image) pulls them by their digest ([`pull_pinned`]). If no registry
//! has them, the leader copies them from another host ([`deliver`]). Portolan never talks to a registry itself, so the
//! mirrors, proxies and certificates of the Engines apply.
//!
//! Whoever brings an image to an Engine marks it (`marks`). Its host removes it when no project has kept it for a while.

mod archive;
mod copy;
mod describe;
mod error;
mod file;
mod find;
mod marks;
mod pull;

pub use copy::{copy, deliver};
pub use describe::{created_at, parse_platform, platform_of, tagged_at};
pub use error::{ImageError, ServiceError, printable};
pub use file::{load, save};
pub use find::{COPIES, find, inspect, is_same, locate, mark_copy, tag};
pub use marks::{Arrival, Mark, Purpose, add_name, hold, list, remove, steps_of};
pub use pull::{pull, pull_pinned, push, registry_digest, registry_platforms};
