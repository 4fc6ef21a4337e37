//! Limits of one agent: its registrations, checks and watches.

use std::time::Duration;

/// Maximum number of bytes that are stored of a check's output. Source: Consul,
/// `check_output_max_size`.
pub const CHECK_OUTPUT_BYTES_MAX: usize = 4096;
/// Maximum number of services and checks together that can be registered with one agent.
pub const AGENT_REGISTRATIONS_MAX: usize = 100_000;
/// Maximum number of containers that the agent asks the Docker Engine about at the same time. The
/// Engine answers each within some milliseconds, so more would only delay its other clients.
pub const INSPECTIONS_MAX: usize = 16;
/// Maximum number of published ports of a container that is registered. A container with more
/// publishes a range, for example for voice calls, and not services.
pub const CONTAINER_PORTS_MAX: usize = 64;
/// Maximum number of services for which the agent remembers that they were in maintenance mode when
/// their containers stopped. Containers that were removed stay in this list until others replace
/// them.
pub const STOPPED_MAINTENANCE_MAX: usize = 1024;
/// Minimum interval of a check. Source: Consul, check definitions.
pub const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Maximum number of watches of one agent. Each watch uses one connection to the agent's own HTTP
/// API, which accepts 200 connections from one address. Each watch runs at most one program at a
/// time.
pub const WATCHES_MAX: usize = 128;
/// Maximum length of an answer that a watch accepts from the HTTP API, in bytes.
pub const WATCH_ANSWER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of bytes that are logged of the output of a watch's program, or of the answer to
/// a watch's HTTP call. Source: observed on Consul.
pub const WATCH_OUTPUT_BYTES_MAX: usize = 4 * 1024;
/// Maximum time for which a watch's program may run before it is killed. Consul has no such limit,
/// so a program that hangs there stops its watch for ever.
pub const WATCH_RUN_MAX: Duration = Duration::from_hours(1);
