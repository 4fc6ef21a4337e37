//! Differential tests: the real Consul 1.8.7 and our program get the same input, and their outputs
//! are compared. `tests/peers/get` fetches Consul into `$PEERS`.

mod acl_lines;
mod cli;
mod config;
mod datacenters;
mod dns;
mod dns_compare;
mod dns_intended;
mod dns_questions;
mod http;
mod lines;
