//! What a server does for an administrator. [`fleet_commands`] turns a command into the project's next
//! record, `review` says what that changes, and `handle` writes it. `dry_run` plans it without writing. `views` answers
//! questions, and `memory` has the records that outlast `down`.

mod dry_run;
mod error;
mod handle;
mod ingress;
mod memory;
mod readers;
mod renewed_networks;
mod review;
mod risks;
mod samples;
mod sender;
mod snapshot;
mod unreachable;
mod views;

pub use error::AdminError;
pub use handle::Admin;
pub(crate) use memory::decoded;
pub use readers::LogAccess;
pub use sender::Sender;
pub use snapshot::Spared;
pub(crate) use unreachable::unreachable;
#[cfg(test)]
pub(crate) use views::project as project_view;
pub(crate) use views::{fleet, outline, summary};
