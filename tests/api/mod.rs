//! Table-driven tests of the HTTP API and the DNS server, with one file for each section of the
//! API.
//!
//! A row is a request with its expected status, headers and body. Every table starts a single node
//! and runs its rows in order; see `table.rs`. Where the real Consul 1.8.7 is known to respond
//! differently, the row also has Consul's response. That one is expected when
//! `PORTOLAN_TEST_BINARY` is the real Consul.

mod access;
mod agent;
mod agent_own;
mod blocking;
mod cached;
mod catalog;
mod checks;
mod common;
mod coordinate;
mod dns;
mod docker_store;
mod event;
mod filter;
mod health;
mod kv;
mod limits;
mod mesh;
mod operator;
mod query;
mod session;
mod status;
mod table;
mod txn;
mod txn_records;
