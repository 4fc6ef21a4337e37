//! The v2 API: keys, members, statistics and users over plain HTTP. Start reading in `router.rs`.

mod accounts;
mod client;
mod form;
#[cfg(feature = "fuzz")]
pub(crate) mod fuzz;
mod json;
mod keys;
mod members;
mod refusal;
mod router;
mod stats;
mod waits;

pub(crate) use client::report_protection;
pub(crate) use router::answer;
pub(crate) use stats::Stats;
pub(crate) use waits::{Waits, notify_waits};
