//! `compose`: runs Compose projects on the fleet, with the commands and flags of Docker Compose.
//!
//! `commands.rs` has the table of commands. Each command gets an `Invocation`, which loads the project and
//! opens the `Fleet`, the connection to a server. Through that server, commands also reach the Docker
//! Engine of every host. The library `deploy` prepares and follows changes; this module has their flags, and prints.

mod archive;
mod arguments;
mod attach;
mod build;
mod commands;
mod config;
mod containers;
mod cp;
mod deployment;
mod events;
mod exec;
mod history;
mod home;
mod images;
mod invocation;
mod lifecycle;
mod log_printer;
mod log_reader;
mod logs;
mod moment;
mod progress;
mod ps;
mod pull;
mod run;
mod stats;
mod terminal;
mod transport;
mod up;
mod version;

pub(super) use arguments::parse;
pub(super) use commands::Compose;
