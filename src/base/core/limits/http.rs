//! Limits of the HTTP API.

use std::time::Duration;

/// Maximum length of a request's body, in bytes: enough for the values of a full transaction, in
/// base64 and JSON.
pub const BODY_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum pause within a body. After a longer pause, the request ends with status 408.
pub const BODY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// For how long a body may arrive at any speed.
pub const BODY_GRACE: Duration = Duration::from_secs(10);
/// Minimum average speed of a body after [`BODY_GRACE`], in bytes per second. Even the slowest
/// connections in use are several times faster.
pub const BODY_SPEED_MIN: u64 = 1024;
/// Maximum time for a body that is held in memory and has the maximum length for its endpoint.
pub const BODY_TIME_MAX: Duration = Duration::from_hours(1);
/// Maximum number of bytes that the server reads of a refused body and discards, so that the client
/// receives the refusal.
pub const REFUSED_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum time for which a refused body is read.
pub const REFUSED_BODY_TIME_MAX: Duration = Duration::from_secs(1);
/// Maximum length of a snapshot archive that is restored through an agent or in another datacenter, in
/// bytes. The memory of those servers is unknown. A server itself takes as much as it can hold.
pub const ARCHIVE_BYTES_MAX: usize = ARCHIVE_STATE_BYTES_MAX;
/// Maximum length of the state inside such an archive, in bytes.
pub const ARCHIVE_STATE_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Maximum number of archives that a listener packs at the same time, and of those that it restores. Each
/// holds a list of all keys or a copy of the catalog.
pub const ARCHIVES_MAX: usize = 2;
/// How long a request for an archive waits for others to finish, before it is refused.
pub const ARCHIVE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Maximum length of a filter expression, in bytes. The expression is part of a request's head, and
/// is evaluated for every record of an answer.
pub const FILTER_BYTES_MAX: usize = 16 * 1024;
/// Maximum depth of nested parentheses and `not` in a filter. Each level is a recursive call of the
/// parser.
pub const FILTER_DEPTH_MAX: usize = 100;
/// Maximum number of patterns (`matches`) in one filter.
pub const FILTER_PATTERNS_MAX: usize = 16;
/// Maximum size of a compiled pattern of a filter, in bytes. While the pattern is matched, its
/// cache may take as much memory again.
pub const FILTER_PATTERN_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of queued requests for a reload of the configuration. Further ones wait to get
/// into the queue.
pub const RELOADS_WAITING_MAX: usize = 8;
/// Maximum number of queued requests to leave the cluster. Further ones wait to get into the queue.
pub const LEAVES_WAITING_MAX: usize = 8;
/// Maximum number of connections of one client address. Source: Consul,
/// `http_max_conns_per_client`.
pub const HTTP_CONNECTIONS_A_CLIENT: usize = 200;
/// Maximum number of connections of one HTTP listener.
pub const HTTP_CONNECTIONS_MAX: usize = 20_000;
/// How many file descriptors HTTP connections leave to the rest of the program: 256 for tables of
/// the store, the others for a checkpoint, the log, other servers and DNS. If this is more than
/// half of the process's limit, HTTP connections leave half of the limit.
pub const HTTP_FILES_LEFT: usize = 384;
/// An answer or a request's body is large if it has at least this many bytes. Large ones count
/// towards the memory limits below, and are handled separately from small ones. It takes about a
/// tenth of a millisecond to encode an answer of this size.
pub const HTTP_LARGE_BYTES: usize = 128 * 1024;
/// An answer or a body is huge if it has at least this many bytes. Huge ones have their own memory
/// limits, so that they don't take memory from other large ones.
pub const HTTP_HUGE_BYTES: usize = 4 * 1024 * 1024;
/// Maximum memory of the large answers that one client address has not read yet, in bytes. The same
/// limit applies separately to the address's huge answers, large bodies and huge bodies. A single
/// answer or body may exceed the limit if the address has no other one.
pub const HTTP_MEMORY_A_CLIENT: usize = 64 * 1024 * 1024;
/// The same limit as [`HTTP_MEMORY_A_CLIENT`], but for all client addresses together.
pub const HTTP_MEMORY_MAX: usize = 256 * 1024 * 1024;
/// How long a request waits for memory within these limits before it is refused with status 429. A
/// client that reads nothing frees its memory only after [`HTTP_WRITE_SILENCE_MAX`], but many
/// clients do not wait that long for an answer.
pub const HTTP_MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);
/// Maximum number of endless answers (log lines, metrics) of one client address.
pub const HTTP_STREAMS_A_CLIENT: usize = 12;
/// Maximum number of costly requests (patterns, large answers, archives) that are handled at the
/// same time. Each has a thread. The threads take turns, so that at least one core stays free for
/// other requests if there are several cores.
pub const HTTP_COSTLY_MAX: usize = 16;
/// The same limit as [`HTTP_COSTLY_MAX`], but for one client address.
pub const HTTP_COSTLY_A_CLIENT: usize = 4;
/// Maximum number of refused connections that can receive an answer with the reason at the same
/// time. Further ones are closed without an answer.
pub const HTTP_REFUSALS_MAX: usize = 256;
/// Maximum number of requests that are handled at the same time; further ones are refused. Requests
/// that wait for a change or for the rest of their body do not count.
pub const HTTP_REQUESTS_MAX: usize = 4_096;
/// Maximum length of the head of an HTTP request, in bytes.
pub const HTTP_HEAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of clients that can stream this server's log at the same time. Each has a buffer
/// of lines.
pub const MONITORS_MAX: usize = 16;
/// Maximum number of log lines that may wait for one client that streams the log. Source: Consul,
/// its monitor's buffer.
pub const MONITOR_LINES_MAX: usize = 512;
/// Maximum number of clients that can stream metrics at the same time.
pub const METRIC_STREAMS_MAX: usize = 16;
/// Maximum number of answers in the cache for `?cached`. A blocking read for each answer keeps the
/// answer up to date.
pub const CACHE_ENTRIES_MAX: usize = 1_000;
/// Approximate maximum memory of all answers in the cache for `?cached`, in bytes.
pub const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long an unused answer stays in the cache for `?cached`. Consul keeps such an answer for
/// three days. Here the time is shorter, because each change costs work to keep the answer up to
/// date.
pub const CACHE_IDLE_MAX: Duration = Duration::from_hours(1);
/// Maximum number of headers of an HTTP request.
pub const HTTP_HEADERS_MAX: usize = 100;
/// How long a connection may stay idle between two requests.
pub const HTTP_IDLE_MAX: Duration = Duration::from_mins(5);
/// Maximum time from the first to the last byte of a request's head. Without this limit, a slow
/// client could occupy a connection for a long time.
pub const HTTP_HEAD_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a client may read nothing of its answer before the connection is closed.
pub const HTTP_WRITE_SILENCE_MAX: Duration = Duration::from_secs(30);
/// Maximum number of bytes that the server reads from a client while this client waits for an
/// answer. If the client sends more, the server notices only after the answer that the client has
/// hung up.
pub const HTTP_EARLY_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of encoded answers that are kept for other clients with the same request.
pub const HTTP_ENCODINGS_MAX: usize = 256;
/// Maximum memory of all encoded answers that are kept for other clients, in bytes.
pub const HTTP_ENCODINGS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum number of HTTP and DNS addresses that are opened after the start, because a template
/// selects them. A template may select the interface of each container, and each needs sockets.
pub const LATE_ENDPOINTS_MAX: usize = 512;
