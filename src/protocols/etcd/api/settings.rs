//! The options of the API on one server.

use std::time::Duration;

/// What gRPC accepts beyond the size of a request. Source: etcd.
const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// The options of the API. The defaults are etcd's.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "each is one option")]
pub struct Settings {
    /// Maximum length of an encoded write, in bytes.
    pub max_request_bytes: usize,
    /// Maximum number of operations in a branch of a transaction.
    pub max_txn_ops: usize,
    /// Maximum size of the keys of v3 with their history and leases, in bytes.
    pub quota_bytes: u64,
    /// How much history is kept.
    pub auto_compaction: crate::AutoCompaction,
    /// Whether `/v2` is served.
    pub enable_v2: bool,
    /// Whether `/v3` is served as JSON.
    pub enable_gateway: bool,
    /// Whether the common name of a client's certificate is its user.
    pub client_cert_auth: bool,
    /// Tokens and passwords.
    pub auth: crate::AuthSettings,
    /// Whether the metrics have a histogram of each method's durations.
    pub extensive_metrics: bool,
    /// The origins whose pages may read answers. `*` allows all, and so does an empty list without
    /// `refuse_other_origins`.
    pub cors: Vec<String>,
    /// Whether the requests of other origins are refused. Otherwise a browser only hides their answers.
    pub refuse_other_origins: bool,
    /// The names in `Host` that HTTP without TLS accepts. `*` or an empty list allows all.
    pub host_whitelist: Vec<String>,
    /// etcd's election timeout, from which other times follow.
    pub election_timeout: Duration,
    /// How often an idle watcher that asks for it is notified of the revision.
    pub watch_progress_interval: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            max_request_bytes: 1536 * 1024,
            max_txn_ops: 128,
            quota_bytes: etcd_v3::DEFAULT_QUOTA_BYTES,
            auto_compaction: crate::AutoCompaction::Off,
            enable_v2: false,
            enable_gateway: true,
            client_cert_auth: false,
            auth: crate::AuthSettings::default(),
            extensive_metrics: false,
            cors: Vec::new(),
            refuse_other_origins: false,
            host_whitelist: Vec::new(),
            election_timeout: Duration::from_secs(1),
            watch_progress_interval: Duration::from_mins(10),
        }
    }
}

impl Settings {
    /// How long a request may wait for the cluster. Source: etcd.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// Maximum length of any message from a client, in bytes.
    pub(crate) fn message_bytes_max(&self) -> usize {
        self.max_request_bytes.saturating_add(GRPC_OVERHEAD_BYTES)
    }
}
