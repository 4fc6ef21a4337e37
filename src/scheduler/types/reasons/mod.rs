//! Why a container or a service doesn't get on, as the planner and the hosts store it.
//!
//! A record has each reason twice. Its sentence is what users read, and all that earlier releases know. Its type is what
//! code decides by. A [`Reason`] holds both, and `stored` writes them side by side. A type that a later release has added is
//! read as missing, and its sentence is still shown. So a new reason needs no `Feature` gate and no migration.
//!
//! | to add | write a variant with its sentence | and use it in |
//! |---|---|---|
//! | a reason for a host to wait | [`Hold`], in `hold.rs` | `Reconciler::advance`, in `host/agent/reconcile.rs` |
//! | a reason for a service to wait | [`Awaited`], in `hindrance.rs` | a step in `planner/plan`, with `Draft::wait` |
//! | a failure that needs a user | [`Blocker`], in `hindrance.rs` | a step in `planner/plan`, with `Draft::block` |
//!
//! Nothing else has to change, because [`diagnosis`](crate::diagnosis) takes the reason to all readers. `tests.rs` pins one
//! example of each variant.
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
pub use hold::{Call, DataHold, Hold};
pub use sentence::{Explanation, Reason, Sentence};
pub use trouble::{CheckFailure, Trouble};
