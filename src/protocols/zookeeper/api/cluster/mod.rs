//! The tasks that talk to the cluster for all connections of a server.
//!
//! Each gathers what arrives while its last request is under way. So a single client doesn't wait, and many clients
//! share one entry of the log or one barrier. A connection has at most one item in each queue, which bounds them.

mod barriers;
mod connects;
mod queue;
mod renewals;
mod writes;

pub(crate) use barriers::{Barriers, Ticket};
pub(crate) use connects::Connects;
pub(crate) use renewals::{Activity, Renewals};
pub(crate) use writes::Writes;
