//! Brings the files of projects to the hosts that need them, and keeps their copies equal to the originals.
//!
//! `needs` derives from the records what each host must have. `supply` gives one host what it lacks, and `lead` does
//! that for all hosts, whenever their needs or an original change. `admin` does it once, before a command that
//! counts on the latest files. `host_data::files` has the other side, and explains the terms.
//!
//! The files never pass through the store, and nothing about them is written to it except failures. A new leader asks
//! each host again, which costs little because a host gets only what it lacks.

mod admin;
mod lead;
mod needs;
mod supply;

pub(crate) use lead::Lead;
