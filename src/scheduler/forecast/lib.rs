//! What the loss of a host would do to the projects, without any I/O.
//!
//! The answer comes from the real planner: it gets a state in which the host has long been lost, and plans until
//! nothing changes. Then the copies are counted again.
//!
//! `effects` has the whole forecast for `status --what-if`, and `single_points` the short one with which `up` ends. Both take
//! their advice from `advisor`, in the words of `remedy`. `fingerprint` spares an unchanged `up` the work. `standby` has the
//! effects on a project with `x-standby`.

mod advisor;
mod effects;
mod fingerprint;
mod remedy;
mod single_points;
mod standby;
#[cfg(test)]
mod tests;

pub use advisor::Advisor;
pub use effects::{cost_of_loss, effects_of_loss, unready_containers};
pub use fingerprint::{fingerprint, needs_room};
pub use single_points::{Review, Site, review};
