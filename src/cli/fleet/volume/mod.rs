//! `volume`: lists, backs up, restores and moves the named volumes of all hosts.
//!
//! [`fleet_types::volumes`] explains the steps. `commands` has the table, `client` the requests and the waiting
//! that the commands share, and `bar` the progress bar.

mod backup;
mod bar;
mod client;
mod commands;
mod convert;
mod decompress;
mod inventory;
mod refill;
mod relocate;
mod restore;
mod trust;

pub(super) use client::await_start;
pub use client::forget_removed;
pub(super) use commands::Volume;
pub use convert::{convert, describe_conversion};
pub(super) use inventory::confirm;
pub(super) use refill::{last_volumes, offer_refills};
pub use relocate::move_volumes;
