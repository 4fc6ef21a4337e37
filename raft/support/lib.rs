//! What the Raft node shares with its application. These parts are a crate of their own, so that the
//! application can use them without compiling openraft, and so that each exists only once.

mod added;
pub mod codec;
pub mod failpoint;
#[cfg(feature = "fuzz")]
pub mod fuzz;
#[cfg(any(test, feature = "pins"))]
pub mod pins;
pub mod tasks;
pub mod transport;
