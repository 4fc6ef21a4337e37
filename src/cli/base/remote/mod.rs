//! Working on a cluster from another machine.
//!
//! A `context` names a cluster by some of its servers, and learns the others (`learning`). With `ssh://`, the command line runs the system's `ssh`,
//! which starts `portolan dial-stdio` on the server, and that command leads to the admin socket there.

mod commands;
mod contexts;
mod dial;
mod learning;
mod logins;
mod ssh;

pub use commands::Context;
pub(super) use contexts::{Cluster, Contexts};
pub use dial::DialStdio;
pub use learning::{REPORT_PATH, Report, ReportedServer};
pub(super) use learning::{is_other_cluster, learn};
pub use logins::{
    addresses_in_use, learn_servers, name_new_context, remember_login, remembered_login,
    use_new_context,
};
pub use ssh::Destination;
pub(super) use ssh::Tunnel;
