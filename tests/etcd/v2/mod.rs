//! Tests of the v2 API.

mod cluster;
mod differential;
pub(super) mod requests;
