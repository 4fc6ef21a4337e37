//! The gRPC and HTTP APIs of etcd.
//!
//! This crate has no socket. A listener passes each request to [`Etcd::answer`]; start reading there.
//! `grpc` and the JSON `gateway` turn it into encoded messages, and `rpc` calls the handler that the table
//! in `methods` names. Handlers reach the keyspaces through [`base::space::Replicated`].
//!
//! Answers travel as encoded pieces. So a large range is never in memory as a whole, and an event is
//! encoded once for all its watchers. A server that tonic generates could do neither.

mod auth;
mod cluster;
mod concurrency;
mod etcd;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod gateway;
mod grpc;
mod kv;
mod lease;
mod methods;
mod metrics;
mod rpc;
mod settings;
pub mod transfer;
mod unavailable;
mod v2;
mod watch;
mod web;

pub use auth::{AuthSettings, Jwt, TokenKind, TokenOptionError};
pub use cluster::{
    Address, Changed, Cluster, ClusterError, ClusterIdentity, Conditions, Member, MemberChange,
    RaftState, Roster, RosterEntry, Url, UrlError,
};
pub use etcd::{Backends, Etcd, VERSION};
pub use kv::AutoCompaction;
pub use metrics::{PeerMetrics, record_log_sync, record_state_write};
pub(crate) use rpc::{Caller, Encoded, Messages};
pub use settings::Settings;
pub use web::{Connection, Serves};
