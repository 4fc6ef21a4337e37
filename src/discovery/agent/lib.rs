//! The local agent: the services and checks that are registered on this host.
//!
//! Only this host knows what runs on it. So if the catalog differs from the local registrations,
//! the catalog is changed: a service that is only in the catalog is removed there. A registration
//! is written to disk (`disk`), applied in memory (`registry`) and pushed to the catalog at once
//! (`push`). Anti-entropy (`anti_entropy`, `sync`) compares the registrations with the catalog
//! about once a minute, and soon after a backup has replaced the catalog. Without a leader,
//! everything works except the push and the comparison.
//!
//! Checks run in tasks of their own (`checks`). `watches` runs the watches of the configuration,
//! and `events` keeps the events that were meant for this host.
//!
//! Start reading at [`Agent`], then `changes` and `registry`.
//!
//! - The local registrations win over the catalog, with one exception: if a service has
//!   `EnableTagOverride`, its tags in the catalog win.
//! - Of a check's definition, the catalog gets only the interval and the timeout, because headers
//!   and URLs may hold secrets.
//! - After a restart a check is critical until it passes, because its old result may be out of
//!   date. The check runs at once, so a healthy service is critical for a moment only.

mod anti_entropy;
mod bounds;
mod changes;
mod check_log;
mod checks;
mod containers;
mod coordinates;
mod disk;
mod engine_error;
mod error;
mod events;
mod handle;
mod open_files;
mod plan;
mod push;
mod registry;
mod results;
mod spec;
mod start;
mod state;
mod sync;
#[cfg(test)]
mod test_catalog;
#[cfg(test)]
mod tests;
mod watches;

pub use changes::ReplaceChecks;
pub use checks::{AdaptTls, CheckTls, is_check, is_own_container_check};
pub use containers::{ContainerError, RunningContainer};
pub use coordinates::publish_coordinates;
pub use engine_error::engine_error;
pub use error::AgentError;
pub use events::{EventError, is_secure_event, restore_event, secure_event};
pub use handle::Agent;
pub use open_files::raise_open_files_limit;
pub use spec::{CheckRun, CheckSpec, Scripts};
pub use spec::{HEALTH_STARTING, HEALTH_SUFFIX, TTL_NEVER_MS};
pub use start::Options;
pub use watches::{Handler, HttpCall, OwnApi, Watch, WatchFormat, Watches};
