//! What `up` prints in the foreground: each line and each exit of the project's containers.
//!
//! A log is no reliable source for that: it may be rotated away, or not exist. So the command attaches to each container, as
//! Docker Compose does. Hosts announce their starts and wait for that (`engines::starts`). The log serves where nobody could
//! wait: after a restart by the Engine, on a host of an earlier release, and after a lost connection.
//!
//! | module | what it does |
//! |---|---|
//! | `session` | follows the project, decides which containers are shown, and says when all is printed |
//! | `hosts` | receives the announcements of each host, and the events of its Engine |
//! | `container` | what these two know of one container |
//! | `follower` | prints the runs of one container, each with its exit |
//! | `anchor` | finds in the log where an attached stream has broken |
//! | `spool` | holds the output until its reader takes it |
//!
//! Start reading at `session`.
//!
//! # Invariants
//!
//! - **Nothing here blocks the thread.** Hosts wait for answers, and an Engine drops the output that it can't deliver within
//!   two seconds of an exit.
//! - **A line is never lost silently.** If neither a stream nor the log can be read, there is a warning. If a stream has broken
//!   or stalled, and the log doesn't make up for it, the command also fails.

mod anchor;
mod container;
mod follower;
mod hosts;
mod session;
mod spool;
#[cfg(test)]
mod tests;

pub(super) use session::Session;
pub(super) use spool::Spool;
