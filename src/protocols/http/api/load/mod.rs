//! Protects small requests from costly ones, and clients from each other.
//!
//! Small requests are answered at once. Costly ones (filters with patterns, large answers,
//! archives) run on separate threads. Each client address has a quota of such threads and of
//! memory. Start with [`http_server::quota`]. [`offload`] runs the costly work, [`large`] remembers which
//! queries had large answers, and [`body`] reads the bodies of requests within limits for time and
//! memory.

mod body;
pub(super) mod large;
pub(super) mod offload;
