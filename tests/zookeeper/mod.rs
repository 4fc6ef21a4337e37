//! Tests of ZooKeeper's protocol, with its real clients and beside the real ZooKeeper.

mod auth;
mod backup;
mod clients;
mod command;
mod differential;
pub(crate) mod ensemble;
mod import;
mod limits;
mod load;
mod operating;
mod port;
pub(crate) mod process;
pub(crate) mod real;
mod security;
mod sessions;
mod tls;
mod watches;
mod words;
