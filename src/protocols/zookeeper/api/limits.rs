//! The limits of connections that no option changes.

use std::time::Duration;

/// The highest limit for the length of a request, in bytes. A request must fit one command of the log.
pub const FRAME_BYTES_MAX: usize = base::limits::SPACE_REQUEST_BYTES_MAX;
/// Maximum length of a `setWatches`, in bytes. The C client sends all its watches in one, and reconnects forever if
/// that is refused (ZOOKEEPER-706). Writes wait while the watches are set.
pub(crate) const SET_WATCHES_BYTES_MAX: usize = 8 << 20;
/// Maximum length of a connection's first frame, in bytes. Clients send 45.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 1024;
/// How long TLS, the opening of a session, or a four-letter word may each take.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection that ends may take to deliver its last replies.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of unanswered requests at which the server stops reading from a connection.
pub(crate) const QUEUED_REQUESTS_MAX: usize = 2048;
/// The bytes of unanswered requests at which it does so.
pub(crate) const QUEUED_BYTES_MAX: usize = 1 << 20;
/// The unsent bytes at which the server stops answering a connection's requests.
pub(crate) const UNSENT_BYTES_MAX: usize = 128 << 10;
/// The memory in bytes up to which it still reads requests from such a connection. kazoo reads no reply until it has
/// sent its current request, so both sides would wait for each other.
pub(crate) const CONGESTED_BYTES_MAX: usize = 32 << 20;
/// The bytes of unsent events at which a connection ends. Events can't wait at their source, as requests do.
pub(crate) const EVENT_BYTES_MAX: usize = 32 << 20;
/// Maximum bytes of requests, replies and events that wait in all connections together.
pub(crate) const BUFFER_BYTES_MAX: usize = 1 << 30;
/// A connection's buffers count for that limit in whole units of this many bytes.
pub(crate) const BUFFER_UNIT_BYTES: usize = 64 << 10;
/// Maximum length of the reply to a `multiRead`, in bytes. A short request can name a large node many times.
pub(crate) const MULTI_READ_BYTES_MAX: usize = 64 << 20;
/// Maximum memory for the watches of all connections, in bytes. One connection may have a quarter.
pub(crate) const WATCH_BYTES_MAX: usize = 2 << 30;
/// The weight in bytes up to which writes share a command. Other protocols wait while a command is applied.
pub(crate) const COMMAND_BYTES: usize = 256 << 10;
/// Maximum number of sessions that one command opens, moves or renews.
pub(crate) const COMMAND_SESSIONS_MAX: usize = 10_000;
/// How long a server without a leader keeps its clients, which may find a better server. An election is shorter.
pub(crate) const LEADERLESS_MAX: Duration = Duration::from_secs(5);
