//! Tests of etcd's APIs, with etcd's real clients and beside the real etcd.

mod certificates;
mod clients;
pub(crate) mod command;
mod differential;
pub(crate) mod harness;
mod keys;
mod large;
mod locks;
mod moving;
pub(crate) mod operating;
mod port;
mod port_tls;
mod users;
mod v2;
mod watches;
