//! Keeps the end of the logs of removed containers, which the Engine deletes with them.
//!
//! `tail` collects the last lines just before a removal, `folder` stores them within the limits, and `keeper`
//! answers queries and deletes what is no longer needed. Start reading at `keeper`.
//!
//! Logs are filed under the [`log_id`](fleet_types::Project::log_id) of their project, and not under its name. So a host
//! that has missed a `down` can't show old logs to a later project with that name. It deletes them when it is back.
//!
//! A removal waits at most 5 seconds for the log to be saved, and continues if saving fails.
//!
//! The files are not synced, because a replacement may wait for the removal. A reader skips damaged lines.

mod folder;
mod keeper;
mod tail;

pub use keeper::LogKeeper;
pub use tail::{LINES_MAX, Tail};
