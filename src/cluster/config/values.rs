//! The validated configuration: every option of the table as a field of its own type.
//!
//! [`super::build`] creates it from the merged sources and checks the rules. The types of large
//! sections are defined in the files that read them, such as [`super::dns`] and [`super::http`].

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use uuid::Uuid;

use super::addresses::Advertise;
use super::autopilot::AutopilotOptions;
use super::definitions::Definition;
use super::dns::DnsOptions;
use super::docker::DockerOptions;
use super::encrypt::EncryptOptions;
use super::etcd::EtcdOptions;
use super::http::HttpOptions;
use super::listen::ListenAddresses;
use super::secure::SecureOptions;
use super::site::SiteOptions;
use super::tls::TlsOptions;
use super::wan::WanOptions;
use super::watches::WatchOptions;
use super::zookeeper::ZooKeeperOptions;

/// The validated configuration of an agent. The option table says what each option does.
///
/// Source: Consul agent configuration reference.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::struct_excessive_bools, reason = "each mirrors one switch of the option table")]
pub struct Config {
    /// Name of this node; the host name if no name is configured.
    pub node_name: String,
    /// Id of this node, if configured; otherwise the node generates one and stores it.
    pub node_id: Option<Uuid>,
    /// Metadata of this node, as configured.
    pub node_meta: BTreeMap<String, String>,
    /// Configured addresses of this node by tag. The agent adds `lan`, `wan`, and these tags with
    /// the family, such as `lan_ipv4`.
    pub tagged_addresses: BTreeMap<String, String>,
    /// Datacenter, in lower case: `a-z`, `0-9`, `-`, `_`.
    pub datacenter: String,
    /// Domain of the DNS server, without dots at its ends.
    pub domain: String,
    /// Second domain of the DNS server.
    pub alt_domain: Option<String>,
    /// Data directory. `None` only with `-dev`, where the node creates a temporary one.
    pub data_dir: Option<PathBuf>,
    /// True if this agent is a server.
    pub server: bool,
    /// True if this server may elect itself as the leader of a new cluster. `bootstrap_expect = 1`
    /// has the same effect as `bootstrap`.
    pub bootstrap: bool,
    /// Number of servers to wait for before the first election; 0 if unset, never 1.
    pub bootstrap_expect: u32,
    /// True if the agent was started with `-dev`.
    pub dev: bool,
    /// Whether the HTTP ports serve the web interface.
    pub ui: bool,
    /// Address at which this agent listens for traffic between agents.
    pub bind_addr: IpAddr,
    /// Addresses that this agent advertises, as far as they are configured.
    pub advertise: Advertise,
    /// Addresses of the HTTP API and of the DNS server.
    pub addresses: ListenAddresses,
    /// Ports; `None` means that the listener is off.
    pub ports: Ports,
    /// Addresses to join, tried again until one answers.
    pub retry_join: Vec<String>,
    /// Addresses to join that are tried only once, at the start.
    pub start_join: Vec<String>,
    /// Pause between two attempts to join; above zero.
    pub retry_interval: Duration,
    /// Number of attempts to join; 0 is unlimited.
    pub retry_max: u64,
    /// The options for other datacenters.
    pub wan: Box<WanOptions>,
    /// True if this agent sends no network coordinates to the catalog.
    pub disable_coordinates: bool,
    /// True if this agent joins again after a restart although it had left the cluster.
    pub rejoin_after_leave: bool,
    /// How long a failed member is kept before it is removed.
    pub reconnect_timeout: Duration,
    /// True if SIGTERM makes this agent leave the cluster; false if it only stops.
    pub leave_on_terminate: bool,
    /// True if SIGINT only stops this agent; false if it leaves the cluster.
    pub skip_leave_on_interrupt: bool,
    /// `TRACE`, `DEBUG`, `INFO`, `WARN` or `ERROR`.
    pub log_level: String,
    /// True for log lines in JSON.
    pub log_json: bool,
    /// File that the log is written to instead of standard error.
    pub log_file: Option<PathBuf>,
    /// When the log file is rotated; `None` for never.
    pub log_rotation: Option<LogRotationOptions>,
    /// File that holds the process id.
    pub pid_file: Option<PathBuf>,
    /// Service definitions from `service` and `services`.
    pub services: Vec<Definition>,
    /// Check definitions from `check` and `checks`.
    pub checks: Vec<Definition>,
    /// Watches of this agent; at most [`base::limits::WATCHES_MAX`].
    pub watches: Vec<WatchOptions>,
    /// How long the catalog may keep the old output of a check if only the output has changed, and
    /// not the status.
    pub check_update_interval: Duration,
    /// True if all checks may run programs, also those that clients of the HTTP API register.
    pub enable_script_checks: bool,
    /// True if checks from configuration files may run programs; `enable_script_checks` allows this
    /// too.
    pub enable_local_script_checks: bool,
    /// The section `acl`.
    pub acl: acl::Settings,
    /// The section `docker`.
    pub docker: DockerOptions,
    /// True if a container may ask for a check that runs a command in this container.
    pub docker_command_checks: bool,
    /// True if the agent stores no output of checks.
    pub discard_check_output: bool,
    /// Maximum number of bytes that are stored of a check's output; above zero.
    pub check_output_max_size: usize,
    /// The section `dns_config`.
    pub dns: DnsOptions,
    /// DNS servers for names outside the domains of this cluster: `host` or `host:port`.
    pub recursors: Vec<String>,
    /// The section `performance`.
    pub performance: PerformanceOptions,
    /// The section `limits`.
    pub limits: LimitOptions,
    /// Minimum TTL of a session.
    pub session_ttl_min: Duration,
    /// How long a blocking query waits if the request sets no time.
    pub default_query_time: Duration,
    /// Maximum wait of a blocking query.
    pub max_query_time: Duration,
    /// How stale the answers of catalog and health may be by default. If this value is zero, the
    /// answers are linearizable.
    pub discovery_max_stale: Duration,
    /// Minimum number of log entries between two snapshots.
    pub raft_snapshot_threshold: u64,
    /// Minimum time between two snapshots.
    pub raft_snapshot_interval: Duration,
    /// Number of log entries that are kept although a snapshot already contains them.
    pub raft_trailing_logs: u64,
    /// The section `telemetry`.
    pub telemetry: TelemetryOptions,
    /// The section `http_config`.
    pub http: HttpOptions,
    /// Further names by which a browser may call the HTTP API at a loopback address.
    pub http_allowed_hosts: Vec<String>,
    /// How the traffic between agents is encrypted.
    pub encrypt: EncryptOptions,
    /// HTTPS, and TLS between nodes.
    pub tls: TlsOptions,
    /// etcd's API; `None` if its port is off.
    pub etcd: Option<Box<EtcdOptions>>,
    /// ZooKeeper's API; `None` if its port is off.
    pub zookeeper: Option<Box<ZooKeeperOptions>>,
    /// The section `secure`, and the admin socket.
    pub secure: SecureOptions,
    /// The section `site`.
    pub site: SiteOptions,
    /// The autopilot configuration that a new cluster starts with.
    pub autopilot: AutopilotOptions,
    /// One line for the log about each accepted option that needs attention.
    pub warnings: Vec<String>,
}

impl Config {
    /// The number of servers that start a new cluster together; 0 if this agent doesn't start one.
    pub fn expect(&self) -> u32 {
        let alone = self.bootstrap || (self.dev && self.server);
        if alone { 1 } else { self.bootstrap_expect }
    }
}

/// When the log file is rotated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRotationOptions {
    /// Size at which the file is rotated, in bytes; 0 for no limit.
    pub bytes: u64,
    /// Age at which the file is rotated; above zero.
    pub age: Duration,
    /// Number of old files to keep; `None` for all.
    pub keep: Option<usize>,
}

/// The section `ports`. `None` switches a listener off, 0 lets the system choose a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// The HTTP API.
    pub http: Option<u16>,
    /// The DNS server, UDP and TCP.
    pub dns: Option<u16>,
    /// Traffic between servers.
    pub server: u16,
    /// Gossip within the datacenter, UDP and TCP.
    pub serf_lan: u16,
    /// Links from other datacenters to a server, TCP.
    pub serf_wan: Option<u16>,
}

/// The section `performance`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PerformanceOptions {
    /// Factor of Raft's timeouts, 1 to 10.
    pub raft_multiplier: u32,
    /// How long a request waits for a leader.
    pub rpc_hold_timeout: Duration,
    /// How long a server continues to answer requests after it has left the cluster.
    pub leave_drain_time: Duration,
}

/// The section `limits`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LimitOptions {
    /// Maximum number of HTTP connections of one client address; 0 for no limit.
    pub http_max_conns_per_client: usize,
    /// Maximum size of a KV value, in bytes.
    pub kv_max_value_size: usize,
    /// Maximum size of a transaction's body, in bytes.
    pub txn_max_req_len: usize,
}

/// The section `telemetry`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TelemetryOptions {
    /// If this is above zero, `/v1/agent/metrics` also offers the Prometheus format.
    pub prometheus_retention_time: Duration,
    /// True to leave the host name out of the names of gauges.
    pub disable_hostname: bool,
    /// The prefix of all metric names.
    pub metrics_prefix: String,
}
