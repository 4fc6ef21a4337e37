//! Limits of the DNS server.

use std::time::Duration;

/// Maximum number of TCP connections of the DNS server. For a further connection, the server closes
/// the one that has been idle longest.
pub const DNS_TCP_CONNECTIONS_MAX: usize = 1_000;
/// Maximum number of TCP connections of one client address. For a further connection, the server
/// closes the one of the same address that has been idle longest. The limit is a fifth of all
/// connections, so that one client can't use up those of the others. The limit is nevertheless high
/// enough for many hosts behind one address, because each connection is needed only for a moment.
pub const DNS_TCP_CONNECTIONS_A_CLIENT: usize = 200;
/// How many file descriptors DNS connections leave to the rest of the program: 256 for tables of
/// the store, the others for a checkpoint and the log. If this is more than half of the process's
/// limit, DNS connections leave half of the limit.
pub const DNS_FILES_LEFT: usize = 320;
/// Maximum number of UDP requests that may wait, for example for the cluster. One client address
/// may have at most half of them. Further requests are dropped, and their clients send them again.
pub const DNS_UDP_IN_FLIGHT_MAX: usize = 4_096;
/// Maximum number of requests that may wait for recursors. One client address may have at most half
/// of them. Further requests are answered with a failure, so that a slow recursor does not delay
/// questions about names in our own domains.
pub const DNS_RECURSIONS_MAX: usize = 512;
/// Maximum number of answers about services that the DNS server caches. Each answer is for one
/// name, tag and record type.
pub const DNS_CACHE_ENTRIES_MAX: usize = 32_768;
/// Maximum memory of all cached answers, in bytes: enough for 8,192 services with a hundred
/// instances each, or for [`DNS_CACHE_ENTRIES_MAX`] services with twenty instances each.
pub const DNS_CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum length of an answer that is cached, in bytes. This length is enough for a service with a
/// hundred thousand instances. A longer answer is built again for each request, which takes
/// seconds.
pub const DNS_CACHE_ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Maximum number of parsed requests that the DNS server caches. Each takes about 300 bytes, and up
/// to 282 more for a long name.
pub const DNS_REPEATS_MAX: usize = 16_384;
/// How long a TCP client may take to send its next request completely. The same time applies to
/// receiving an answer completely.
pub const DNS_TCP_IDLE: Duration = Duration::from_secs(10);
/// Maximum number of questions and TCP connections of one container that one of its resolvers may
/// serve at the same time. Half of them may wait for the resolver, as many as Docker's own allows.
pub const CONTAINER_QUESTIONS_MAX: usize = 2_048;
/// Maximum number of questions of all containers that may wait for the containers' own resolvers.
/// Each needs a socket.
pub const RELAYED_QUESTIONS_MAX: usize = 8_192;
