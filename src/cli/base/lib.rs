//! What all commands share: the table of commands, flags in Go's form, the client of the HTTP API, and the output.
//!
//! Start reading in [`program`] and [`commands`], which find a command, and in [`api`], which sends its requests.
#![expect(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    reason = "this is no part of the library"
)]

pub mod amounts;
pub mod answer;
pub mod api;
pub mod child;
pub mod columns;
pub mod commands;
pub mod completions;
pub mod console;
mod failover;
#[cfg(feature = "testing")]
pub mod fake_agent;
pub mod flags;
pub mod folder;
pub mod hints;
pub mod input;
pub mod join_line;
pub mod known_error;
mod learner;
pub mod listing;
pub mod moment;
pub mod overview;
pub mod path;
pub mod payload;
pub mod program;
pub mod remote;
pub mod scopes;
pub mod spellings;
pub mod target;
mod transport;
pub mod unknown_command;
mod unsupported;
pub mod version;
