//! Compares the HTTP API with the real Consul 1.8.7. Each section of the API has a file with tables
//! of requests.
//!
//! Each test starts both programs with the same name and settings, sends its rows to both in order,
//! and compares status, headers and bodies. Values that are unique to a run are masked on both
//! sides. An intended difference has a name and a reason in `intended.rs`; its row declares it, and
//! fails if it disappears. If `PORTOLAN_TEST_BINARY` is the real Consul too, it is compared with
//! itself, which shows what the masks miss.

mod acl_intended;
mod acl_records;
mod acl_rights;
mod agent;
pub(super) mod ask;
mod catalog;
mod checks;
mod common;
mod compare;
mod event;
mod health;
pub(super) mod intended;
mod kv;
mod operator;
mod other_protocols;
mod query;
pub(super) mod run;
mod services;
mod session;
mod snapshot;
mod status;
mod txn;
