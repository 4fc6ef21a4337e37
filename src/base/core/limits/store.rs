//! Limits of the stored data and of the commands that change it.

use std::time::Duration;

/// Maximum length of a key's value, in bytes, unless the operator sets `limits.kv_max_value_size`.
/// Source: Consul agent configuration, `kv_max_value_size`.
pub const VALUE_BYTES_MAX: usize = 512 * 1024;
/// Maximum length of a key, in bytes. A key is part of a request's path.
pub const KEY_BYTES_MAX: usize = 8 * 1024;
/// Maximum length of the name of a node, service, check or session, in bytes.
pub const NAME_BYTES_MAX: usize = 512;
/// Maximum number of operations in one transaction. Source: Consul 1.14 and later.
pub const TXN_OPS_MAX: usize = 128;
/// A backup is restored in parts, with one command for each part. This constant is the approximate
/// size of a part, in bytes.
pub const BACKUP_PART_BYTES: usize = 1024 * 1024;
/// Maximum length of an encoded command, in bytes.
pub const COMMAND_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The highest limit for a request to etcd's or ZooKeeper's API, in bytes. Charts ask for up to 50 million.
pub const SPACE_REQUEST_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum length of a command for their keyspaces, in bytes, once all servers have
/// [`Feature::LargeEntries`](crate::model::Feature::LargeEntries). It must fit an entry of Raft's log.
pub const SPACE_COMMAND_BYTES_MAX: usize = SPACE_REQUEST_BYTES_MAX + 1024 * 1024;
/// Maximum number of pairs in a service's or node's metadata. Source: Consul, service `Meta`.
pub const META_PAIRS_MAX: usize = 64;
/// Maximum length of the key of a metadata pair, in bytes. Source: Consul, service `Meta`.
pub const META_KEY_BYTES_MAX: usize = 128;
/// Maximum length of the value of a metadata pair, in bytes. Source: Consul, service `Meta`.
pub const META_VALUE_BYTES_MAX: usize = 512;
/// Minimum session TTL. Source: Consul, `session_ttl_min`.
pub const SESSION_TTL_MIN: Duration = Duration::from_secs(10);
/// Maximum session TTL. Source: Consul HTTP API, "Create Session".
pub const SESSION_TTL_MAX: Duration = Duration::from_hours(24);
/// A session expires when this many times its TTL has passed since its last renewal. Source:
/// observed on Consul 1.8.7.
pub const SESSION_TTL_FACTOR: u32 = 2;
/// Maximum lock delay. Source: Consul, "Session internals".
pub const LOCK_DELAY_MAX: Duration = Duration::from_mins(1);
/// Lock delay of a session that does not specify one. Source: Consul HTTP API, "Create Session".
pub const LOCK_DELAY_DEFAULT: Duration = Duration::from_secs(15);
/// Maximum number of renewals of sessions in one command.
pub const RENEWALS_A_COMMAND_MAX: usize = 4096;
/// Maximum time between two updates of the cluster time while anything in the state can expire.
pub const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a tombstone of a deleted key is kept, so that the index of its prefix does not
/// decrease. Source: Consul, `tombstone_ttl`.
pub const TOMBSTONE_TTL: Duration = Duration::from_mins(15);
/// Maximum length of the definition of a prepared query, in bytes.
pub const PREPARED_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of the compiled form of a template's regular expression, in bytes. The expression
/// matches in linear time.
pub const TEMPLATE_REGEX_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of batches that may wait for the persister. Further commands have to wait. Each
/// batch takes a few hundred bytes and its rows. The limit is high enough that writes go on while
/// the persister handles a large delete.
pub const PERSIST_QUEUE_MAX: usize = 8_192;
/// When this many batches are waiting, the persister writes without a pause.
pub const PERSIST_BATCHES_URGENT: usize = 128;
/// How long the persister collects batches before it writes them. A crash in this time loses
/// nothing, because the log has the same commands.
pub const PERSIST_REST: Duration = Duration::from_millis(20);
/// Maximum memory of all batches that may wait for the persister, in bytes.
pub const PERSIST_QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
