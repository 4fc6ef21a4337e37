//! The seeds that test etcd's API, with the same servers and faults as the seeds of Consul's data.
//!
//! Each server runs the real handlers. The clients are those of the tests with real processes, and send
//! their requests to the JSON gateway without a socket.

mod check;
mod clients;
mod gateway;

pub(crate) use check::{exercised, final_reads, violations};
pub(crate) use clients::{is_etcd_seed, spawn_clients};
pub(crate) use gateway::{Gateway, invoke};
