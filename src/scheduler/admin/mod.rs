//! What a server does for an administrator. `change` turns a command into the project's next record
//! (pure), `handle` writes it, and `views` answers questions.

mod change;
mod handle;
mod views;

pub use change::AdminError;
#[cfg(test)]
pub(crate) use change::apply;
pub use handle::Admin;
