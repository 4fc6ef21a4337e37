//! `portolan etcd`: takes the place of etcd's program, with its flags, variables and configuration file.
//!
//! `table` says of each flag whether it is honoured, refused or needless. `values` and `file` read the three
//! sources, `options` checks the values as etcd does, and `node::etcd_member` runs the server. Start
//! reading in `command.rs`.

mod command;
mod error;
mod file;
mod log_file;
mod logs;
mod options;
mod security;
mod table;
#[cfg(test)]
mod tests;
mod values;

pub(super) use command::{Etcd, run, server_arguments};
pub use table::reference as etcd_reference;
