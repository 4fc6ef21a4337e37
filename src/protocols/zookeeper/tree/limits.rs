//! The bounds of the tree. All servers must agree on them, so a change needs a new version of the operations.

use zookeeper_proto::ErrorCode;

/// The error for a request that finds no room. `QuotaExceeded` is only for the quotas that a user has set, because
/// kazoo up to 2.9 doesn't know that code, and loses its session.
pub const LIMIT_REACHED: ErrorCode = ErrorCode::SystemError;

/// The number of sessions. Those that exist can always reconnect.
pub const SESSIONS_MAX: usize = if cfg!(test) { 1_000 } else { 200_000 };
/// The number of nodes. The quota of bytes usually comes first.
pub const NODES_MAX: usize = if cfg!(test) { 1_000 } else { 50_000_000 };
/// The number of ephemeral nodes of one session. They end in one step, for which all other commands wait.
pub const EPHEMERALS_MAX: usize = if cfg!(test) { 500 } else { 50_000 };
/// The default for the size of all nodes, in bytes. They are in the memory of every server.
pub const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
/// The length of a path, in bytes.
pub const PATH_BYTES_MAX: usize = 32 * 1024;
/// The length of a node's data, in bytes. Its row must fit into a command when a backup is restored.
/// Earlier releases allow 3 MiB, so the gate for versions holds back longer commands while one of them runs.
pub const DATA_BYTES_MAX: usize = base::limits::SPACE_REQUEST_BYTES_MAX;
/// The size of a node's ACL, in bytes. That is about a thousand entries.
pub const ACL_BYTES_MAX: usize = 64 * 1024;
/// The weight of the writes that a server gathers into one operation. It bounds the delay of other commands.
pub const OPERATION_BYTES_MAX: usize = 512 * 1024;
/// The size of the reply to an operation, in bytes. It travels between servers like a command.
pub const REPLY_BYTES_MAX: usize = 3840 * 1024;
/// The number of sessions that one operation opens or attaches.
pub const CONNECTS_MAX: usize = 100_000;

/// The time that a session gets beyond its timeout, in milliseconds, because servers gather their touches.
pub const SESSION_SLACK_MS: u64 = 1_000;
/// The least time that a client gets to reconnect after an interruption, in milliseconds.
pub const RECONNECT_MS: u64 = 10_000;
/// How many interruptions in a row prolong a silent session. A dead client must lose its locks in an unstable
/// cluster too.
pub const EXTENSIONS_MAX: u8 = 16;
/// The number of sessions and nodes that one operation lets expire. A session always ends with all its nodes.
pub const EXPIRIES_MAX: usize = 1_000;
/// The number of nodes that one operation counts for new quotas, before it refuses further ones.
pub const COUNTED_NODES_MAX: usize = 5_000_000;
/// The highest zxid that is taken from a backup. It leaves room for all later writes.
pub const ZXID_MAX: i64 = 1 << 62;

/// The size of the kept events, in bytes.
pub const EVENT_BYTES_MAX: usize = 64 << 20;
/// How long an event is kept, in milliseconds. A server usually reads it at once.
pub const EVENT_AGE_MS: u64 = 2_000;
/// The size of the last events, which are kept at any age for a server that catches up, in bytes.
pub const EVENT_BYTES_MIN: usize = 4 << 20;
