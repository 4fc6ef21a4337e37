//! The types that are written as JSON in answers. Each type has the fields of Consul's Go struct,
//! in the same order.
//!
//! This module doesn't deal with routes, headers or statuses. Request bodies are decoded in the
//! modules of their endpoints.

mod catalog;
mod check;
mod coordinate;
mod event;
mod kv;
mod member;
mod prepared;
mod session;
mod txn;

pub(super) use catalog::{
    AgentServiceJson, CatalogServiceJson, InstanceJson, NodeJson, NodeServiceListJson,
    NodeServiceMapJson,
};
pub(super) use check::{CheckJson, duration};
pub(super) use coordinate::{CoordinateJson, DatacenterCoordinatesJson, NodeCoordinateJson};
pub(super) use event::EventJson;
pub(super) use kv::KvListJson;
pub(super) use member::{MemberJson, wan_name};
pub(super) use prepared::{
    ExecutionJson, ExplainedJson, NAME_PREFIX_MATCH, PreparedJson, ReadInfoJson,
};
pub(super) use session::SessionJson;
pub(super) use txn::{TxnErrorJson, TxnJson, TxnReadJson, TxnResultJson};
