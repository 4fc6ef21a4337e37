//! Tests of etcd's APIs, with etcd's real clients and beside the real etcd.

pub(crate) mod harness;
