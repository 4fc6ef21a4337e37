//! `portolan zookeeper zoo.cfg`: takes the place of ZooKeeper's server, with its file and its Java properties.
//!
//! `table` says of each key whether it is honoured, refused or needless. `properties` reads Java's format, and
//! `values` gathers the keys from all sources, including the variables of `images`.
//! `options`, `servers` and `security` check them, and
//! `members::zookeeper` runs the server. Start reading in `command.rs`.

mod command;
mod error;
mod images;
mod options;
mod properties;
mod security;
mod servers;
mod table;
#[cfg(test)]
mod tests;
mod values;

pub(super) use command::{run, server_arguments};
pub use table::reference as zookeeper_reference;
