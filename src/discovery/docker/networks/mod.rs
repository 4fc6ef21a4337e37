//! Keeps the networks of the Docker Engine equal to those of the cluster, and what the overlay knows
//! of its containers equal to the Engine.
//!
//! `follow` repeats two comparisons. For networks, `plan` decides and `compare` acts. `endpoints`
//! finds connections whose end the Engine has not announced. Start reading at `plan`.

mod compare;
mod endpoints;
mod follow;
mod plan;
mod stopped;

pub(super) use compare::list_networks;
pub use follow::follow_networks;
