//! The bounds of the tree. All servers must agree on them, so a change needs a new version of the operations.

/// The length of a key, in bytes.
pub const KEY_BYTES_MAX: usize = 8 * 1024;
/// The number of names in a key. One write may create a folder for each of them.
pub const DEPTH_MAX: usize = 256;
/// The length of a value, in bytes. An event has two values, and must fit into a command.
pub const VALUE_BYTES_MAX: usize = 1536 * 1024;
/// The number of events that a new request can look back, as in etcd.
pub const WINDOW: u64 = 1000;
/// The number of events that are kept. Thousands may be applied before the waiting requests are notified.
pub const EVENTS_MAX: usize = 10_000;
/// The size of those events, in bytes. Of very large values, fewer events are kept.
pub const HISTORY_BYTES_MAX: u64 = 256 << 20;
/// The number of nodes that one operation lets expire. Their events must not flush the history.
pub const EXPIRIES_MAX: usize = 100;
/// The size of all users and roles, in bytes. They share one row.
pub const ACCOUNTS_BYTES_MAX: usize = 1 << 20;
