//! The checkers. Each one is a pure function from a history to a verdict.
//!
//! A checker never uses a clock, a process or the network, so a history always gets the same
//! verdict.

pub mod append;
pub mod catalog;
pub mod certificate;
pub mod dns;
pub mod events;
pub mod hygiene;
pub mod lock;
pub mod membership;
pub mod session;
pub mod set;
pub mod watch;
pub mod wgl;

mod presence;
mod report;
mod verdict;

pub use verdict::{Finding, Verdict};
