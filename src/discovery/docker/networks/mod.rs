//! Keeps the networks of the Docker Engine equal to those of the cluster, and what the overlay knows
//! of its containers equal to the Engine.
//!
//! `follow` repeats two comparisons. For networks, `plan` decides and `compare` acts. `endpoints`
//! finds connections whose end the Engine has not announced. `daemon` and `gateway` make the Engine's own
//! settings hold. Start reading at `plan`.

mod compare;
mod daemon;
mod endpoints;
mod follow;
mod gateway;
mod plan;
mod stopped;

pub(super) use compare::list_networks;
pub use follow::follow_networks;
