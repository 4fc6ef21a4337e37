//! The entrance for all requests, and the plain HTTP endpoints: health, version and metrics.

mod health;
mod origins;
mod responses;
mod router;

pub(crate) use responses::{json, refusal};
pub use router::{Connection, Serves};
