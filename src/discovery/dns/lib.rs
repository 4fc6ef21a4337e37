//! The DNS server. It answers questions about services and nodes over UDP and TCP, as Consul does.
//!
//! The life of a request, and a good order to read the files:
//! 1. `server` receives the request over UDP (`datagrams`) or TCP (`connections`, `pipeline`, `frame`).
//! 2. `resolve` finds the response. If the same request was answered before, `request_cache` has
//!    the parsed request, and `cache` has the answer, already `encoded`.
//! 3. Otherwise `name` parses the name, `catalog` reads the data, and `answer` turns it into
//!    records. `targets` adds the records of host names in the answer. `recurse` forwards
//!    questions about other domains, and `remote` asks other datacenters.
//! 4. `truncate` shortens the response to what the client accepts, and `wire` encodes it.
//!
//! `local_names` and `container_questions` serve callers that receive requests themselves. Nothing
//! here writes to the cluster, or uses the store or the other APIs directly.
//!
//! # Why plain DNS has a server of its own
//!
//! `hickory-server` serves DNS over TLS and HTTPS (`encrypted`). For UDP and TCP, where most questions
//! arrive, it would start a task for each datagram, parse each request and encode each response anew, and
//! apply its own rules for their size. Our server answers batches from a cache of encoded responses, and
//! shortens them as Consul does.

mod address;
mod answer;
mod cache;
mod catalog;
mod connections;
mod container_questions;
mod context;
mod datagrams;
mod encoded;
mod encrypted;
mod fair_semaphore;
pub mod frame;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod last_known;
mod local_names;
mod lru;
mod name;
mod options;
mod pipeline;
mod records;
mod recurse;
mod remote;
mod request_cache;
mod resolve;
mod response;
mod server;
mod targets;
#[cfg(any(test, feature = "fuzz"))]
mod test_catalog;
pub mod translation;
mod truncate;
mod wire;

#[cfg(test)]
mod recursor_tests;
#[cfg(test)]
mod resolver_tests;
#[cfg(test)]
mod server_tests;

pub use container_questions::{AddressQuestion, NameQuestion};
pub use encrypted::Encryption;
pub use local_names::LocalNames;
pub use options::{ObservedResponse, Observer, Options, RecursorOrder, Soa};
pub use pipeline::Pipeline;
pub use response::Transport;
pub use server::DnsServer;
