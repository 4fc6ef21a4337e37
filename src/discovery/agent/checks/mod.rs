//! Runs the health checks of this host.
//!
//! Each check has a task (`run`), which calls the module for the kind of the check. Thresholds
//! (`streak`) decide whether a result changes the status of the check. The outputs have the same
//! texts as in Consul (`words`), because operators and scripts search for them.

mod alias;
mod docker;
mod grpc;
mod h2;
mod http;
mod http_exchange;
mod http_head;
mod http_request;
mod lookup;
mod mark;
mod run;
mod script;
mod streak;
mod tail;
mod tcp;
mod tls;
mod ttl;
mod udp;
mod watch_client;
mod words;

pub(super) use alias::evaluate as alias_result;
pub use mark::{is_check, is_own_container_check};
pub(super) use run::{Checker, Runner};
pub(super) use script::{read_rest, start as start_program};
pub(super) use tail::Tail;
pub use tls::{AdaptTls, CheckTls};
pub(super) use ttl::{expired, truncated};
pub(super) use watch_client::{client as http_client, own_client, request_error as http_error};
pub(super) use words::plain;
