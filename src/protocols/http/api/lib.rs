//! The HTTP API. It is compatible with Consul's, down to the texts of errors.
//!
//! A request comes from `http-server` to [`dispatch`], which checks it and finds its handler in the
//! table of [`routes`]. The handler gets a [`call::Call`], reads or writes through it, and returns
//! an output or an [`error`], from which [`response`] makes the answer. Start with [`dispatch`].
//! Handlers use the store only through `client`. The JSON types of answers are in `wire`.
//!
//! # Small differences from Consul
//!
//! The manual lists the differences that clients usually notice. These are the others.
//!
//! `/v1/agent/self` has four more fields: `JoinError` (why the agent can't join), `JoinKeyRefused` (whether the gossip
//! key is the reason), `RefusedAgents` (why it refuses others) and `UnappliedOptions` (what a reload has not applied).
//! Go's client can't read them, so it doesn't get them. The version 1.8.7 appears in `Config.Version`, in the member
//! tag `build` (`1.8.7:portolan`) and in the metadata of the service `consul`.
//!
//! A `SidecarService` is not registered, and the header `X-Portolan-Warning` says so. A catalog record that names a
//! peer or a partition gets status 400. `catalog/register` honours `?dc=` unless the body has `Datacenter`. For another
//! datacenter, `operator/usage` counts only what the token may read there. Legacy tokens get status 410. The responses
//! to `Transfer-Encoding: gzip`, to malformed requests and to a `#` in a path differ.

#[macro_use(failpoint)]
extern crate support;

mod acl;
mod agent_health;
mod agent_host;
mod agent_members;
mod agent_registrations;
mod agent_self;
mod audit;
mod autopilot;
mod cache;
mod call;
mod caller;
mod catalog;
mod compose;
mod context;
mod coordinate;
mod definitions;
mod dispatch;
mod engines;
mod error;
mod event;
mod filter;
mod fleet_routes;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod go_base64;
mod head;
mod health;
mod json;
mod keyring;
mod keyring_links;
mod kv;
mod links;
mod load;
mod metrics;
mod monitor;
mod near;
mod network;
mod nodes;
mod operator;
mod params;
mod prepared;
mod prepared_definition;
mod project_memory;
mod project_scope;
mod project_store;
mod response;
mod routes;
mod session;
mod snapshot;
mod snapshot_spaces;
mod snapshot_transfer;
mod status;
mod txn;
mod unsupported;
mod web;
mod wire;
mod zookeeper;

pub use context::{Backends, Guards, LeaveRequest, Options, ReloadRequest};
pub use dispatch::serve_tls;
pub use dispatch::{serve, serve_guarded};
#[doc(hidden)]
pub use project_store::ProjectPort;

pub use self::{cache::Cache, definitions::parse_check, definitions::parse_service};
pub use self::{head::Access, head::Network, routes::RouteText, routes::routes};
