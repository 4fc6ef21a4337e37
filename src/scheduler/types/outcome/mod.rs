//! Whether a command has succeeded.
//!
//! A command waits for an [`Expectation`]: the services that it concerns run, and with `--wait` they are
//! healthy and their routes answer. An [`Obstacle`] is a reason why that is not so. Some obstacles end the command at once, and others
//! only if they last, so an [`OutcomeTracker`] compares one [`Observation`] after the other with the
//! expectation until it has an [`Outcome`]. Nothing here reads a clock or the store.
//!
//! For `up` and `rollback`, the server stores the expectation with the project. The controller runs the
//! tracker, and stores the outcome with the version. The command line, the web interface and `status` show
//! that record ([`LastDeployment`]).
//!
//! A client runs the same tracker itself when no stored outcome will come: for commands that make no version,
//! such as `stop`; when a later command has changed the project; and while a server of a release leads that
//! stores no outcomes.
//!
//! Start reading at `tracker`, then `expectation`. `proof` says which versions are good for a rollback, and `cause` which service
//! has failed.
//!
//! # Invariants
//!
//! - **A stored outcome doesn't change.** Only another `up` of the same version replaces it.
//! - **A command that asks for less doesn't undo a failure.** The version counts as failed until the fleet has
//!   met the expectation that it failed.
//! - **A version that has run well stays a good one.** `status` reports a later failure, but the history doesn't.
//! - **A stored expectation counts only for the revision that it names.** An earlier release keeps the field
//!   without knowing it, and its next command makes it void.

mod cause;
mod expectation;
mod observation;
mod obstacle;
mod patience;
mod proof;
mod stored;
#[cfg(test)]
mod tests;
mod tracker;
mod unreachable;

pub use expectation::Expectation;
pub use observation::Observation;
pub use obstacle::Obstacle;
pub(crate) use stored::readable_outcome;
pub use stored::{DeploymentState, LastDeployment, StoredOutcome};
pub use tracker::{Outcome, OutcomeTracker};
pub use unreachable::{ClosedPort, EntryState, Unreachable, UnservedRoute};
