//! The harness of the process tests.
//!
//! An [`Agent`] is a child process that is killed when its test ends, and a [`Cluster`] is several
//! of them. [`Http`] and [`dns_query`] are the clients for the two protocols. Tests don't sleep:
//! they poll with a deadline, see [`until`].

mod address;
mod browser;
mod capture;
mod carrier;
mod cluster;
mod dns;
mod engine;
mod http;
mod network;
mod process;
mod random;
mod released;
mod skip;
mod tokens;
mod wait;
mod web;
mod writes;

pub(crate) use address::{free_address, free_network};
pub(crate) use browser::{Browser, LOOKS};
pub(crate) use capture::{Capture, Captured};
pub(crate) use carrier::{Carrier, Line};
pub(crate) use cluster::Cluster;
pub(crate) use dns::{DnsResponse, Transport, dns_query};
pub(crate) use engine::{Container, Engine};
pub(crate) use http::{Http, Reply};
pub(crate) use network::{Host, Network, on_network};
pub(crate) use process::{Agent, Role, command, is_consul, program, setting};
pub(crate) use random::Rng;
pub(crate) use released::{last_release, released, releases};
pub(crate) use skip::{has_programs, print_uncaptured, shared_input, skip};
pub(crate) use tokens::{DENY_BY_DEFAULT, Login, MANAGEMENT_TOKEN, create_token};
pub(crate) use wait::{back_off, is_benchmark, poll_interval, report_time, until, within};
pub(crate) use web::Web;
pub(crate) use writes::{Load, Outcome, decoded, is_definite_refusal, write};
