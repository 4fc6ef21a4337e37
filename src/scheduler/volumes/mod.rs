//! Backs up, restores and moves the data of named volumes.
//!
//! The agent of a host packs and unpacks a volume itself (`keeper`, `archive`), on a second kind of stream
//! beside those to its Engine (`wire`, `remote`). The Engine's own archives would need a container, drop most
//! extended attributes, and not wait for the disk.
//!
//! What stops containers is a [`Transfer`] in the store (`records`). A server begins it (`command`), and the
//! leader takes it through its steps (`steps`, `lead`), so it outlives both the command and the leader. While
//! it lasts, the planner keeps the volume's users stopped (`plan/volumes.rs`).
//!
//! # Invariants
//!
//! - **Data arrives under another name**, `NAME.incoming-ID`. One rename on the disk gives it the volume's
//!   name when it is complete (`shelf`).
//! - **The old data is the truth until one write**, which changes the volume's host and ends the transfer.
//! - **No container starts on data that is out of date.** That write, and each one that gives a transfer up,
//!   lists the host with the other copy among the leftovers. That host gets no user of the volume until it has
//!   renamed its copy to `NAME.old-TIME`.
//! - **Only unfinished copies are deleted.**

mod admin;
mod archive;
mod command;
mod counted;
mod keeper;
mod lead;
mod records;
mod remote;
mod shelf;
mod steps;
mod view;
mod wire;

pub use archive::Packed;
#[cfg(test)]
pub(crate) use command::apply;
pub use command::{Intent, VolumeChange};
pub use counted::Counted;
pub use keeper::Keeper;
pub(crate) use lead::Lead;
pub(crate) use records::{KEY, Update};
pub use records::{Kind, RENEWAL_INTERVAL, Step, Transfer, Transfers};
pub use remote::Remote;
#[cfg(test)]
pub(crate) use steps::{Facts, advance};
pub(crate) use view::volumes;
pub use view::{Role, VolumeView};
pub use wire::{Inspection, VolumeError};
