//! The endpoint `/v1/txn`: executes several operations on keys and on the catalog. If one operation
//! fails, nothing is changed.
//! Source: Consul HTTP API, "Transactions".
//!
//! `endpoint` answers the request, `operations` decodes and validates its body.

mod endpoint;
mod operations;

pub(super) use endpoint::put;
#[cfg(feature = "fuzz")]
pub(super) use operations::operations;
