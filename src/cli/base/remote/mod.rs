//! Working on a cluster from another machine.
//!
//! A `context` names the servers of a cluster. With `ssh://`, the command line runs the system's `ssh`,
//! which starts `portolan dial-stdio` on the server, and that command leads to the admin socket there.

mod commands;
mod contexts;
mod dial;
mod ssh;

pub use commands::Context;
pub(super) use contexts::chosen_addresses;
pub use dial::DialStdio;
pub(super) use ssh::Tunnel;
