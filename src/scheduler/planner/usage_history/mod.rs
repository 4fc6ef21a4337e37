//! What the leader has seen over time, as an input of the planner (pure).
//!
//! `demand` turns the samples of a service into the number of copies that it needs, and `occasion` says
//! when hosts and projects are steady enough for rebalancing. All of this is in memory. A new leader
//! begins with nothing, so it waits longer before it removes or moves a copy, and never shorter.

mod demand;
mod moment;
mod occasion;
mod reading;

pub use demand::Demands;
pub use moment::Moment;
pub use occasion::Occasions;
