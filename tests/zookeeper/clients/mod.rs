//! Unmodified clients of ZooKeeper on three servers, whose leader is killed midway.
//!
//! Docker's overlay network is in `tests/docker.rs`.

mod cli;
mod clickhouse;
mod console;
mod libraries;
mod patroni;
mod servers;
