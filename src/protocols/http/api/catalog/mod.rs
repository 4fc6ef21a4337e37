//! The endpoints under `/v1/catalog`: nodes, services and checks of the whole cluster. Source:
//! Consul HTTP API, "Catalog".
//!
//! `read` answers the `GET` endpoints, `usage` counts, and `write` changes records. Other
//! endpoints use the remaining two modules too: `discovery` reads the data for the catalog and
//! health endpoints, and `record` decodes services and checks from request bodies.

mod discovery;
mod read;
mod record;
mod usage;
mod write;

pub(super) use discovery::{
    read_discovery, read_discovery_or_cached, read_now, selected_nodes, translated,
};
pub(super) use read::{connect, datacenters, node, node_services, nodes, service, services};
pub(super) use record::{validate_metadata, validate_node_id};
pub(super) use usage::usage;
pub(super) use write::{deregister, register};
#[cfg(feature = "fuzz")]
pub(super) use write::{deregistration, registration};
