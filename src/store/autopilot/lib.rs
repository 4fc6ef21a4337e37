//! The leader's decisions about the servers, without I/O. The replica in `server` carries them out.
//!
//! [`plan`] changes Raft's membership, [`health`] judges each server, and [`names`] says who owns a name.
//! [`nodes`] keeps the catalog in line with the members.

pub mod health;
pub mod names;
pub mod nodes;
pub mod plan;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
