//! What a server does for an administrator. [`planner::commands`] turns a command into the project's next
//! record, `handle` writes it, and `views` answers questions.

mod error;
mod handle;
mod samples;
mod unreachable;
mod views;

pub use error::AdminError;
pub use handle::Admin;
pub(crate) use unreachable::unreachable;
pub(crate) use views::{fleet, outline, summary};
