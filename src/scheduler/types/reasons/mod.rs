//! Why a container or a service doesn't get on, as the planner and the hosts store it.
//!
//! A record has each reason twice. Its sentence is what users read, and all that earlier releases know. Its type is what
//! code decides by. A [`Reason`] holds both, and `stored` writes them side by side. A type that a later release has added is
//! read as missing, and its sentence is still shown. So a new reason needs no `Feature` gate and no migration.
//!
//! The diagnosis decides by the type of a [`Hold`]. The other types are stored for later readers, and only their sentences are shown.
//!
//! # Add a reason to wait
//!
//! The paths are below `src/scheduler`. `tests.rs` in this folder gets one line for each new variant.
//!
//! **On a host:**
//!
//! 1. `hold.rs`: add a variant of [`Hold`] with its sentence, and choose its [`Severity`].
//! 2. `host/agent/reconcile.rs`: return it from `start_hold`. That holds only the start, so an update that stops first has
//!    stopped the old container by then. `data_hold` in `advance` shows how to hold the creation too.
//! 3. If the condition is in neither the assignment nor the Engine, pass it to the reconciler in `host/agent/link.rs`, as the
//!    gates of standbys are. A change has to wake `Reconciler::run`.
//!
//! [`diagnosis`](crate::diagnosis) takes it to all readers. A server that doesn't know the variant shows only its sentence, in `ps`.
//!
//! **In the planner:**
//!
//! 1. `hindrance.rs`: add a variant with its sentence. An [`Awaited`] ends by itself, so `up` waits for it, and `ps` and the page
//!    show it. A [`Blocker`] needs a user, so `up` fails, and `status` and the alerts report it too.
//! 2. `planner/plan/service.rs`: close the service's `Gate` with it, in `ServicePlanner::new`. That holds all starts, also those
//!    of a failover. `Draft::wait` and `Draft::block` only record a reason, for a step that holds its orders back by itself.
//!    If the wait ends at a certain time, call `Draft::wake_at`.
//!
//! # Invariants
//!
//! - **A reason that quotes the error of a host says so**, in [`Explanation::quoted_error`]. Such an error may have secrets, and
//!   its [`Sentence`] remembers where it begins.

mod hindrance;
mod hold;
mod sentence;
pub(crate) mod stored;
#[cfg(test)]
mod tests;
mod trouble;

pub use hindrance::{Awaited, Blocker, DependencyFailure, Failure, NoPlace, Stuck};
pub use hold::{Call, DataHold, Hold, LostData, Severity};
pub use sentence::{Explanation, Reason, Sentence};
pub use trouble::{CheckFailure, Trouble};
