//! Spawns the program's tasks, signals shutdown to them, and waits for them at the end.
//!
//! Every task of the program belongs to a [`Tasks`], so that no task outlives the part of the
//! program that started it. The Raft node uses the same types.

pub use support::tasks::{Shutdown, Tasks};
