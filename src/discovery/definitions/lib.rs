//! The rules for definitions of services and checks, wherever they come from: the HTTP API, a configuration
//! file, a snapshot or a container.
//!
//! Consul's rules are applied in Consul's order, so that an invalid definition gets the same error as in
//! Consul. [`service()`] and [`check()`] decode JSON and apply them. A caller that has no JSON builds the
//! values, and passes them to [`complete_service`] and [`CheckDraft::of_service`].
#![expect(
    clippy::missing_errors_doc,
    reason = "each function fails with the first rule that is broken"
)]

mod catalog;
mod check;
mod error;
mod failover;
mod service;

pub use catalog::{RecordFormat, decode_check, decode_service};
pub use check::{CheckDraft, CheckNumbers, check, check_in_file, header};
pub use error::DefinitionError;
pub use failover::{failover_to_targets, targets_of_failover};
pub use service::{
    addresses, complete_service, is_any_address, metadata, no_such_service, port, service,
    service_in_file, service_metadata, weights, with_mesh,
};
