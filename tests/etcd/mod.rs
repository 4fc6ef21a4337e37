//! Tests of etcd's APIs, with etcd's real clients and beside the real etcd.

mod clients;
mod differential;
pub(crate) mod harness;
mod moving;
mod operating;
