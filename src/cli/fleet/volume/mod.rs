//! `volume`: lists, backs up, restores and moves the named volumes of all hosts.
//!
//! [`fleet_types::volumes`] explains the steps. `commands` has the table, `client` the requests and the waiting
//! that the commands share, and `bar` the progress bar.

mod backup;
mod bar;
mod client;
mod commands;
mod decompress;
mod inventory;
mod refill;
mod relocate;
mod restore;

pub(super) use client::await_start;
pub(super) use commands::Volume;
pub(super) use inventory::confirm;
pub(super) use refill::offer_refills;
pub use relocate::move_volumes;
