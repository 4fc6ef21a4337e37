//! The service Lease.
//!
//! Unlike in etcd, a renewal goes through the log. So a new leader knows every deadline, and needn't give
//! each lease its full time again. To keep that cheap, a server sends its renewals in batches.
//!
//! The time of leases stands still while there is no leader, and from about a second after the leader has lost its majority.

mod renewals;
mod service;

pub(crate) use renewals::{Renewals, keep_alive, send_renewals};
pub(crate) use service::{grant, leases, revoke, time_to_live};
