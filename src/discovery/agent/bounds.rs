//! The limits that only the agent needs, each with its unit and reason. The assertions at the end
//! check the relations between the limits.

use std::time::Duration;

use base::limits;

/// Maximum number of network checks that run at the same time. Slow checks are counted separately,
/// with the same limit. Each check holds a socket, and a thread if it runs inside a container.
pub(super) const CHECK_RUNS_MAX: usize = 512;
/// Maximum number of host names that checks look up at the same time. Each lookup holds one of the
/// 512 threads that also write to disk. If no name server answers, the lookup takes half a minute.
pub(super) const LOOKUPS_MAX: usize = 256;
/// Maximum number of programs that checks run at the same time, on this host or in containers. Slow
/// checks are counted separately, with the same limit. Each program is a process.
pub(super) const SCRIPT_RUNS_MAX: usize = 128;
/// The default timeout of a check. Source: Consul, check definitions.
pub(super) const CHECK_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// A check is slow if its last run took longer than this.
pub(super) const CHECK_RUN_SLOW: Duration = Duration::from_secs(2);
/// How long a UDP check waits for an answer. If the port is closed, the host replies within a round
/// trip. Most UDP servers do not answer at all, so a check without an answer passes.
pub(super) const UDP_SILENCE_MAX: Duration = Duration::from_secs(1);
/// The default timeout of a check that runs a program. Source: Consul, check definitions.
pub(super) const SCRIPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// Maximum timeout of a check, so that targets that hang cannot block all other checks forever.
pub(super) const CHECK_TIMEOUT_MAX: Duration = Duration::from_mins(10);
/// Maximum number of bytes that an HTTP check reads of a body. The output of the check is the last
/// part of these bytes.
pub(super) const CHECK_BODY_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of requests of one HTTP check, including those that follow from redirects. Source:
/// Go's HTTP client, which Consul uses.
pub(super) const CHECK_REQUESTS_MAX: usize = 10;
/// Maximum number of headers in the response to an HTTP check. Go's client has no such limit, so this
/// one is only as low as the memory for the parser requires, which is 64 bytes for each header.
pub(super) const CHECK_HEADERS_MAX: usize = 4096;
/// Maximum number of ended programs whose helpers in the background can still write. Each needs a
/// process, and a check may leave a new helper each time.
pub(super) const DISCARDED_OUTPUTS_MAX: usize = 64;
/// Maximum length of the head of a response whose mistakes are corrected, in bytes.
pub(super) const CORRECTED_HEAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of bytes in the answer of a proxy that is asked for a connection.
pub(super) const PROXY_HEAD_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of bytes of an output, including the URL or error that a check adds to it.
pub(super) const CHECK_WORDS_BYTES_MAX: usize = 2 * limits::CHECK_OUTPUT_BYTES_MAX;
/// How long one blocking read of an alias check waits for a change in the catalog. Source: Consul,
/// check definitions.
pub(super) const ALIAS_WAIT: Duration = Duration::from_mins(1);
/// The first pause after a failed read of an alias check. The pause doubles with each further
/// failure, up to [`ALIAS_RETRY_MAX`].
pub(super) const ALIAS_RETRY_FIRST: Duration = Duration::from_secs(1);
/// Maximum pause after a failed read of an alias check. Source: Consul.
pub(super) const ALIAS_RETRY_MAX: Duration = Duration::from_mins(1);
/// Maximum interval, TTL or deadline of a check. Higher values are reduced to this limit.
pub(super) const CHECK_SPAN_MAX: Duration = Duration::from_hours(365 * 24);
/// Minimum value of `deregister_after`. Source: Consul, `DeregisterCriticalServiceAfter`.
pub(super) const DEREGISTER_AFTER_MIN: Duration = Duration::from_mins(1);
/// How often the agent looks for services that were critical for too long. Source: Consul.
pub(super) const REAP_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of checks or check results in one command. With this limit, a command stays below
/// its maximum size even if every check has the longest output.
pub(super) const CHECKS_A_COMMAND_MAX: usize = 256;
/// Maximum number of pushes that are built before the first of them is sent. A push writes local
/// changes to the catalog. This limits the memory that the first synchronization needs.
pub(super) const PUSHES_A_ROUND_MAX: usize = 1024;
/// Maximum number of pushes that wait for an answer at the same time.
pub(super) const PUSHES_IN_FLIGHT_MAX: usize = 64;
/// Maximum time that the caller of a registration waits for the push to the catalog.
pub(super) const PUSH_WAIT: Duration = Duration::from_secs(1);
/// The first pause after a failed push. The pause doubles with each further failure, up to
/// [`FULL_SYNC_RETRY`].
pub(super) const PUSH_RETRY_FIRST: Duration = Duration::from_secs(1);
/// How often an agent of a small cluster compares all its registrations with the catalog. Source:
/// Consul, anti-entropy.
pub(super) const FULL_SYNC_INTERVAL: Duration = Duration::from_mins(1);
/// Up to this number of nodes, the interval between comparisons is [`FULL_SYNC_INTERVAL`]. Each
/// time the number of nodes doubles beyond this, the interval grows by another
/// [`FULL_SYNC_INTERVAL`]. Source: Consul, anti-entropy.
pub(super) const FULL_SYNC_NODES: usize = 128;
/// The pause after a failed comparison. Source: Consul, anti-entropy.
pub(super) const FULL_SYNC_RETRY: Duration = Duration::from_secs(15);
/// After a new leader or server has appeared, each agent of a small cluster compares its
/// registrations with the catalog at a random moment within this time. In a larger cluster, this
/// time grows by the same factor as the interval between comparisons. Source: Consul, anti-entropy.
pub(super) const LEADER_SPREAD: Duration = Duration::from_secs(3);
/// Like [`LEADER_SPREAD`], but after a backup has replaced the catalog. This time is shorter,
/// because services may be missing in the catalog until their agents have compared it with their
/// registrations. A much shorter time would overload the servers: for ten thousand agents, the time
/// grows only by a factor of eight, and all of them read and write the catalog within that time.
pub(super) const RESTORE_SPREAD: Duration = Duration::from_secs(1);
/// An interval is extended by a random time of up to the interval divided by this number, so that
/// agents do not all compare at the same time.
pub(super) const FULL_SYNC_JITTER_PART: u32 = 4;

/// A generous estimate of the bytes of a check without its output: names, notes, and the name and
/// tags of its service.
const CHECK_REST_BYTES: usize = 4 * 1024;

const _: () = assert!(CHECK_TIMEOUT_DEFAULT.as_secs() < CHECK_TIMEOUT_MAX.as_secs());
const _: () = assert!(UDP_SILENCE_MAX.as_millis() < CHECK_RUN_SLOW.as_millis());
const _: () = assert!(PUSH_RETRY_FIRST.as_secs() <= FULL_SYNC_RETRY.as_secs());
const _: () = assert!(limits::CHECK_OUTPUT_BYTES_MAX <= CHECK_BODY_BYTES_MAX);
const _: () = assert!(
    CHECKS_A_COMMAND_MAX * (CHECK_WORDS_BYTES_MAX + CHECK_REST_BYTES) <= limits::COMMAND_BYTES_MAX
);
