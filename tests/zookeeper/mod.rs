//! Tests of ZooKeeper's protocol, with its real clients and beside the real ZooKeeper.

mod clients;
pub(crate) mod ensemble;
mod load;
pub(crate) mod real;
