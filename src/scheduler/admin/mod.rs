//! What a server does for an administrator. `change` turns a command into the project's next record
//! (pure), `history` keeps the earlier ones, `handle` writes it, and `views` answers questions.

mod change;
mod handle;
mod history;
mod samples;
mod views;

pub use change::AdminError;
#[cfg(test)]
pub(crate) use change::{Given, apply};
pub use handle::Admin;
pub(crate) use history::edition;
pub(crate) use views::{fleet, outline, summary};
