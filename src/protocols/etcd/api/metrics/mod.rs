//! The metrics under etcd's names. A metric that has no true value here is left out.
//!
//! Events are counted where they happen. [`state`] reads everything else when a client asks.
//!
//! With `ports.etcd`, the figures for Raft and the disk include Consul's writes, because there is only one log. Puts, ranges
//! and leases are counted only by the server that received the request. `grpc_server_handling_seconds` needs
//! `etcd.extensive_metrics` or `--metrics=extensive`. `/debug/vars` has only the limit of open files.
//!
//! Only `portolan etcd` has the following metrics. Their label `To` or `From` is the id of the other member, or 0 if that
//! member was unknown when it connected.
//!
//! - `etcd_network_peer_sent_bytes_total` and `etcd_network_peer_received_bytes_total` count Raft's messages, snapshots and
//!   forwarded requests, without the overhead of TLS.
//! - `etcd_network_peer_round_trip_time_seconds` measures a probe of the peer port every five seconds.
//! - `etcd_network_peer_sent_failures_total` counts failed probes and failed writes to a connection. etcd counts each dropped
//!   message.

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
