//! The metrics under etcd's names. A metric that has no true value here is left out.
//!
//! Events are counted where they happen. [`state`] reads everything else when a client asks.

mod calls;
mod counters;
mod disk;
mod peers;
mod proposals;
mod registry;
mod state;

pub(crate) use calls::{CallRecord, MethodMetrics};
pub(crate) use counters::Metrics;
pub use disk::{record_log_sync, record_state_write};
pub use peers::PeerMetrics;
pub(crate) use state::text;
