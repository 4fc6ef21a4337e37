//! The scheduler's times and sizes.

use std::time::Duration;

/// Half of the time for which the lease of a host or of the leader lasts without a renewal.
pub const LEASE_TTL: Duration = Duration::from_secs(3);
/// How long the leader waits after the end of a lease. It is longer than the time between two renewals,
/// so all hosts that have vanished together are known to be gone before anything moves.
pub const LOSS_DELAY: Duration = Duration::from_millis(2400);
/// The same for a host whose containers may still run, because only its agent or its Engine has stopped.
pub const ABSENCE_DELAY: Duration = Duration::from_mins(1);
/// If so many hosts are silent at once, the leader gives them up in steps.
pub const MANY_SILENT_HOSTS: usize = 3;
/// The time before each of these steps, in which living hosts can come back. Kubernetes has the same by default.
pub const LOSS_STEP: Duration = Duration::from_secs(10);
/// A step gives up one host, or one of so many in a larger fleet.
pub const HOSTS_FOR_A_LOSS: usize = 100;
/// A host stops its singletons this long after its last renewal, or after the start of its agent.
pub const SINGLETON_PATIENCE: Duration = Duration::from_secs(10);
/// How long after the end of a lease a singleton is replaced, besides its grace period. This covers the
/// host's patience twice and 5 s between, for an agent that has crashed and started again. The lease lasts
/// for 6 s of these 25 s, and one more second is left for the Engine.
pub const SINGLETON_DELAY: Duration = Duration::from_secs(20);
/// How long the commands of `post_start` or of `pre_stop` may take together. Docker Compose has no limit, but there a
/// user watches the command. Here a hook that hangs would block its container for ever.
pub const HOOK_MAX: Duration = Duration::from_hours(1);
/// The pause after the store has failed.
pub const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Maximum length of a template, in bytes. One command of the store has to hold it.
pub const TEMPLATE_BYTES_MAX: usize = 3 * 1024 * 1024;
/// Maximum size of a file or a folder that travels between hosts, in bytes.
pub const TREE_BYTES_MAX: u64 = 2 << 30;
/// Maximum number of files, folders and links in it.
pub const TREE_NODES_MAX: usize = 100_000;
/// Maximum length of a project's record, in bytes.
pub const PROJECT_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of containers of a project.
pub const CONTAINERS_A_PROJECT_MAX: u64 = 100_000;
/// Maximum number of containers on a host. A project's assignment and status have to fit into a command.
pub const CONTAINERS_A_HOST_MAX: u32 = 2_000;
/// Maximum number of labels of a host.
pub const LABELS_MAX: usize = 64;
/// Maximum length of the name of a project or a service, and of a label's name or value, in bytes.
pub const NAME_BYTES_MAX: usize = 255;
/// Maximum length of an error in a report, in characters.
pub const ERROR_CHARS_MAX: usize = 600;
/// Maximum number of ports in `expose`, over all services of a project. The Engine's request names each one.
pub const EXPOSED_PORTS_MAX: usize = 200_000;
/// Maximum number of copies of a service with `x-per-copy`. The project's record lists the volumes of each.
pub const COPIES_WITH_VOLUMES_MAX: u32 = 1000;
