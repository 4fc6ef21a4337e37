//! What the Raft node shares with its application. These parts are a crate of their own, so that the
//! application can use them without compiling openraft, and so that each exists only once.

pub mod codec;
pub mod failpoint;
#[cfg(feature = "fuzz")]
pub mod fuzz;
pub mod tasks;
pub mod transport;
