//! The rows of the option table.
//!
//! A help text is what users read: in `agent --help`, and on the reference page, which is generated
//! from this table. It is a plain sentence that says what the option does. The default, the type
//! and the flags stand beside it and are not repeated.

use super::options::Kind::{
    self, Any, Definitions, Duration, DurationMap, List, Map, Number, Switch, Text, Watches,
};
use super::options::{Setting, Support};

impl Setting {
    const fn new(key: &'static str, kind: Kind, support: Support) -> Self {
        Self { key, kind, default: "", flags: &[], reloadable: false, support, help: "" }
    }

    const fn flag(mut self, flags: &'static [&'static str]) -> Self {
        self.flags = flags;
        self
    }

    const fn reload(mut self) -> Self {
        self.reloadable = true;
        self
    }

    const fn help(mut self, help: &'static str) -> Self {
        self.help = help;
        self
    }
}

/// An option with [`Support::Used`].
const fn used(key: &'static str, kind: Kind, default: &'static str) -> Setting {
    let mut setting = Setting::new(key, kind, Support::Used);
    setting.default = default;
    setting
}

/// An option with [`Support::Ignored`].
const fn ignored(key: &'static str, kind: Kind) -> Setting {
    let help = "Accepted and ignored, because it makes no difference here.";
    Setting::new(key, kind, Support::Ignored).help(help)
}

/// An option with [`Support::Warned`].
const fn warned(key: &'static str, kind: Kind) -> Setting {
    Setting::new(key, kind, Support::Warned).help("Accepted with a warning. It has no effect yet.")
}

/// An option with [`Support::Refused`].
const fn refused(key: &'static str, kind: Kind) -> Setting {
    let help = "Must be empty or off. The security feature of this option is not supported yet.";
    Setting::new(key, kind, Support::Refused).help(help)
}

/// A port. A negative number switches the listener off.
const PORT: Kind = Number(i64::MIN, 65535);
/// A count.
const COUNT: Kind = Number(0, i64::MAX);
/// A count that may also be negative, as in Consul. Depending on the option, a negative count means
/// the default or no limit.
const ANY_COUNT: Kind = Number(i64::MIN, i64::MAX);

/// Every option, grouped by subject.
///
/// Source: Consul agent configuration reference, 1.8 to 1.22.
pub const OPTIONS: &[Setting] = &[
    // Identity.
    used("node_name", Text, "")
        .flag(&["node"])
        .help("Sets the name of this node, unique in the cluster. Default: the host name."),
    used("node_id", Text, "")
        .flag(&["node-id"])
        .help("Sets this node's ID, a UUID. By default, the agent generates and saves one."),
    used("node_meta", Map, "")
        .flag(&["node-meta"])
        .reload()
        .help("Adds metadata to this node. The flag takes name:value and may be repeated."),
    used("datacenter", Text, "dc1")
        .flag(&["datacenter"])
        .help("Sets the datacenter of this agent. Allowed characters: a-z, 0-9, - and _."),
    used("domain", Text, "consul")
        .flag(&["domain"])
        .help("Sets the domain that the DNS server answers for."),
    used("alt_domain", Text, "")
        .flag(&["alt-domain"])
        .help("Sets a second domain that the DNS server answers for."),
    used("data_dir", Text, "")
        .flag(&["data-dir"])
        .help("Sets the directory for all state. Required, except with --dev."),
    used("server", Switch, "false")
        .flag(&["server"])
        .help("Makes this agent a server, which holds a replica of the cluster's state."),
    used("bootstrap", Switch, "false")
        .flag(&["bootstrap"])
        .help("Lets this server elect itself as the leader of a new cluster."),
    used("bootstrap_expect", Number(i64::MIN, i64::MAX), "0")
        .flag(&["bootstrap-expect"])
        .help("Sets how many servers a new cluster waits for before its first election."),
    used("pid_file", Text, "").flag(&["pid-file"]).help("Writes the process id to this file."),
    // Addresses and ports.
    used("bind_addr", Text, "127.0.0.1")
        .flag(&["bind"])
        .help("Sets the address for traffic between agents. Consul's default is 0.0.0.0."),
    used("client_addr", Text, "127.0.0.1")
        .flag(&["client"])
        .help("Sets the addresses of the HTTP API and the DNS server, separated by spaces."),
    used("advertise_addr", Text, "")
        .flag(&["advertise"])
        .help("Sets the address at which other agents reach this one. Default: bind_addr."),
    used("advertise_addr_wan", Text, "")
        .flag(&["advertise-wan"])
        .help("Sets the address at which other datacenters reach this node. Default: advertise_addr."),
    used("advertise_addr_ipv4", Text, "")
        .help("Sets the address that the catalog shows with the tag lan_ipv4."),
    used("advertise_addr_ipv6", Text, "")
        .help("Sets the address that the catalog shows with the tag lan_ipv6."),
    used("advertise_addr_wan_ipv4", Text, "")
        .help("Sets the address that the catalog shows with the tag wan_ipv4."),
    used("advertise_addr_wan_ipv6", Text, "")
        .help("Sets the address that the catalog shows with the tag wan_ipv6."),
    used("addresses.http", Text, "")
        .help("Sets the addresses of the HTTP API, also as unix:///path. Default: client_addr."),
    used("addresses.dns", Text, "")
        .help("Sets the addresses of the DNS server. Default: client_addr."),
    used("unix_sockets.user", Text, "").help("Sets the owner of Unix sockets, by name or id."),
    used("unix_sockets.group", Text, "").help("Sets the group of Unix sockets, by name or id."),
    used("unix_sockets.mode", Text, "").help("Sets the permissions of Unix sockets, such as 0660."),
    used("addresses.https", Text, "").help("Sets the addresses of HTTPS. Default: client_addr."),
    used("addresses.etcd", Text, "")
        .help("Sets the addresses of etcd's API, also as unix://PATH. Default: client_addr if it is a loopback address, otherwise 127.0.0.1."),
    used("addresses.zookeeper", Text, "")
        .help("Sets the addresses of ZooKeeper's API. Default: client_addr if it is a loopback address, otherwise 127.0.0.1."),
    ignored("addresses.grpc", Text),
    ignored("addresses.grpc_tls", Text),
    used("ports.http", PORT, "8500")
        .flag(&["http-port"])
        .help("Sets the port of the HTTP API. -1 disables it."),
    used("ports.dns", PORT, "8600")
        .flag(&["dns-port"])
        .help("Sets the port of the DNS server, UDP and TCP. -1 disables it."),
    used("ports.server", PORT, "8300")
        .flag(&["server-port"])
        .help("Sets the port for traffic between servers and from agents to servers."),
    used("ports.serf_lan", PORT, "8301")
        .flag(&["serf-lan-port"])
        .help("Sets the port for gossip between agents, UDP and TCP."),
    used("ports.serf_wan", PORT, "8302")
        .flag(&["serf-wan-port"])
        .help("Sets the TCP port of a server for links from other datacenters. -1 disables it."),
    used("ports.https", PORT, "-1")
        .flag(&["https-port"])
        .help("Sets the port of the HTTP API over TLS, usually 8501. -1 disables it."),
    used("ports.dns_tls", PORT, "-1")
        .help("Sets the port of DNS over TLS, usually 853. -1 disables it."),
    used("ports.dns_https", PORT, "-1")
        .help("Sets the port of DNS over HTTPS, at the path /dns-query. -1 disables it."),
    used("ports.etcd", PORT, "-1")
        .flag(&["etcd-port"])
        .help("Sets the port of etcd's API on a server, usually 2379. -1 disables it."),
    used("ports.zookeeper", PORT, "-1")
        .flag(&["zookeeper-port"])
        .help("Sets the port of ZooKeeper's API on a server, usually 2181. -1 disables it."),
    warned("ports.grpc", PORT).flag(&["grpc-port"]),
    warned("ports.grpc_tls", PORT).flag(&["grpc-tls-port"]),
    ignored("ports.proxy_min_port", PORT),
    ignored("ports.proxy_max_port", PORT),
    warned("ports.sidecar_min_port", PORT),
    warned("ports.sidecar_max_port", PORT),
    warned("ports.expose_min_port", PORT),
    warned("ports.expose_max_port", PORT),
    // Joining and leaving the cluster.
    used("retry_join", List, "")
        .flag(&["retry-join"])
        .help("Lists agents to join, as host or host:port. They are tried until one answers."),
    used("start_join", List, "")
        .flag(&["join"])
        .help("Lists agents to join, tried once at startup. This agent exits if none answers."),
    used("retry_interval", Duration, "1s")
        .flag(&["retry-interval"])
        .help("Sets the pause between two attempts to join. Consul's default is 30s."),
    used("retry_max", ANY_COUNT, "0")
        .flag(&["retry-max"])
        .help("Stops this agent after this many failed attempts to join. 0 means no limit."),
    used("leave_on_terminate", Switch, "")
        .help("Leaves the cluster on SIGTERM. Default: false on servers, true on other agents."),
    used("skip_leave_on_interrupt", Switch, "")
        .help("Exits on SIGINT without leaving the cluster. Default: true on servers, false on other agents."),
    used("rejoin_after_leave", Switch, "false")
        .flag(&["rejoin"])
        .help("Rejoins the cluster after a restart, even if this agent had left it."),
    used("reconnect_timeout", Duration, "72h")
        .help("Sets how long a failed host stays in the member list and the catalog."),
    warned("advertise_reconnect_timeout", Duration),
    warned("server_rejoin_age_max", Duration),
    warned("serf_lan", Text).flag(&["serf-lan-bind"]),
    // Other datacenters.
    used("retry_join_wan", List, "")
        .flag(&["retry-join-wan"])
        .help("Lists servers of other datacenters to join. They are tried until they answer."),
    used("start_join_wan", List, "")
        .flag(&["join-wan"])
        .help("Lists servers of other datacenters, tried once. This server stops if none answers."),
    used("retry_interval_wan", Duration, "5s")
        .flag(&["retry-interval-wan"])
        .help("Sets the pause between two attempts of retry_join_wan. Consul's default is 30s."),
    used("retry_max_wan", ANY_COUNT, "0")
        .flag(&["retry-max-wan"])
        .help("Stops this server after this many failed attempts of retry_join_wan. 0 means no limit."),
    used("reconnect_timeout_wan", Duration, "0s")
        .help("Removes a joined datacenter that has been down this long. 0s means never. Consul's default is 72h."),
    used("serf_wan", Text, "")
        .flag(&["serf-wan-bind"])
        .help("Sets the address on which a server listens for other datacenters. Default: bind_addr."),
    used("serf_wan_allowed_cidrs", List, "")
        .flag(&["serf-wan-allowed-cidrs"])
        .help("Allows datacenter links only with servers in these networks. Default: all networks."),
    used("primary_datacenter", Text, "")
        .help("Names the datacenter that holds the global ACL tokens and policies. Default: this one."),
    used("translate_wan_addrs", Switch, "false")
        .help("Answers queries about other datacenters with the WAN addresses of nodes (advertise_addr_wan) and services."),
    warned("primary_gateways", List).flag(&["primary-gateway"]),
    warned("primary_gateways_interval", Duration),
    // Logs.
    used("log_level", Text, "INFO")
        .flag(&["log-level"])
        .reload()
        .help("Sets the log level: TRACE, DEBUG, INFO, WARN or ERR."),
    used("log_json", Switch, "false").flag(&["log-json"]).help("Writes log lines as JSON."),
    used("log_file", Text, "")
        .flag(&["log-file"])
        .help("Writes the log to this file instead of standard error."),
    used("log_rotate_bytes", ANY_COUNT, "0")
        .flag(&["log-rotate-bytes"])
        .help("Starts a new log file after this many bytes. 0 means no limit."),
    used("log_rotate_duration", Duration, "0s")
        .flag(&["log-rotate-duration"])
        .help("Starts a new log file after this time. 0s means 24h if another log_rotate option is set."),
    used("log_rotate_max_files", ANY_COUNT, "0")
        .flag(&["log-rotate-max-files"])
        .help("Sets how many old log files are kept. 0 keeps all, -1 keeps none."),
    warned("enable_syslog", Switch).flag(&["syslog"]),
    ignored("syslog_facility", Text),
    // Services, checks and watches of this host.
    used("service", Definitions, "").reload().help("Defines a service on this host."),
    used("services", Definitions, "").reload().help("Defines several services on this host."),
    used("check", Definitions, "").reload().help("Defines a health check on this host."),
    used("checks", Definitions, "").reload().help("Defines several health checks on this host."),
    used("check_update_interval", Duration, "5m")
        .help("Delays a catalog update by about this time if only a check's output changed. A failing check's first output is not delayed."),
    used("enable_script_checks", Switch, "false")
        .flag(&["enable-script-checks"])
        .help("Allows health checks that run commands, including checks registered through the HTTP API."),
    used("enable_local_script_checks", Switch, "false")
        .flag(&["enable-local-script-checks"])
        .help("Allows health checks that run commands, but only from configuration files."),
    used("docker.register", Switch, "false")
        .flag(&["docker"])
        .help("Watches the local Docker Engine, and registers containers that publish a port as services."),
    used("docker.naming", Text, "compose")
        .help("Sets how containers' services are named. The value compose uses SERVICE_NAME, the Compose service or the image. The value registrator follows Registrator's rules."),
    used("docker.dns", Switch, "true")
        .help("Lets this host's containers resolve service names. Requires docker.register."),
    used("docker.networks", Switch, "true")
        .help("Enables overlay networks (`portolan network`) on this host. Requires docker.register."),
    used("docker.remove_images_after", Duration, "1h")
        .help("Removes images that `compose` brought to this host once they have been unused this long. 0s or --dev keeps all images. Below 10m, an image may be removed during `up`."),
    used("docker.standby_pool", Text, "")
        .help("Names a folder on Btrfs for the data of projects with `x-standby`. By default, they use Docker's disk."),
    used("docker.command_checks", Switch, "false")
        .help("Allows SERVICE_CHECK_CMD, a health check that runs a command inside the container."),
    used("discard_check_output", Switch, "false")
        .reload()
        .help("Discards the output of all checks."),
    used("check_output_max_size", ANY_COUNT, "4096")
        .flag(&["check_output_max_size"])
        .help("Sets how many bytes of a check's output are kept, at most 4096."),
    used("watches", Watches, "")
        .reload()
        .help("Lists watches. Each watch calls a handler when its data changes."),
    used("tagged_addresses", Map, "")
        .help("Adds tagged addresses to this node. The agent sets the lan and wan tags itself."),
    // DNS.
    used("dns_config.node_ttl", Duration, "0s")
        .reload()
        .help("Sets the TTL of answers about nodes."),
    used("dns_config.service_ttl", DurationMap, "")
        .reload()
        .help("Maps service names or patterns (web, web*, *) to the TTL of their answers."),
    used("dns_config.allow_stale", Switch, "true")
        .reload()
        .help("Lets every server answer from its own state, without asking the leader."),
    used("dns_config.max_stale", Duration, "87600h")
        .reload()
        .help("Limits how stale the data in an answer may be."),
    used("dns_config.only_passing", Switch, "false")
        .reload()
        .help("Omits instances whose health is warning. Critical instances are always omitted."),
    used("dns_config.enable_truncate", Switch, "true")
        .reload()
        .help("Marks truncated UDP answers (TC), so that clients ask again over TCP."),
    used("dns_config.udp_answer_limit", COUNT, "3")
        .reload()
        .help("Limits the records in a UDP answer to a client without EDNS."),
    used("dns_config.a_record_limit", COUNT, "0")
        .reload()
        .help("Limits the address records in any answer. 0 means no limit."),
    used("dns_config.disable_compression", Switch, "false")
        .reload()
        .help("Disables name compression in DNS answers."),
    used("dns_config.enable_additional_node_meta_txt", Switch, "true")
        .reload()
        .help("Adds the metadata of a node to answers, as TXT records."),
    used("dns_config.recursor_timeout", Duration, "2s")
        .reload()
        .help("Sets how long to wait for each upstream DNS server in recursors."),
    used("dns_config.recursor_strategy", Text, "sequential")
        .reload()
        .help("Sets the order in which recursors are asked: sequential or random."),
    used("dns_config.soa.refresh", Number(0, u32::MAX as i64), "3600")
        .reload()
        .help("Sets the refresh interval in the SOA record, in seconds."),
    used("dns_config.soa.retry", Number(0, u32::MAX as i64), "600")
        .reload()
        .help("Sets the retry interval in the SOA record, in seconds."),
    used("dns_config.soa.expire", Number(0, u32::MAX as i64), "86400")
        .reload()
        .help("Sets the expiry time in the SOA record, in seconds."),
    used("dns_config.soa.min_ttl", Number(0, u32::MAX as i64), "0")
        .reload()
        .help("Sets the TTL of negative answers in the SOA record, in seconds."),
    used("dns_config.use_cache", Switch, "false")
        .reload()
        .help("Answers from this server's own state, even if allow_stale is off. For an unreachable datacenter, returns the last known answer."),
    used("dns_config.cache_max_age", Duration, "0s")
        .reload()
        .help("Limits how stale answers may be with use_cache. With 0s, only max_stale applies."),
    warned("dns_config.prefer_namespace", Switch)
        .help("Accepted with a warning. Namespaces are a feature of Consul Enterprise."),
    used("recursors", List, "")
        .flag(&["recursor"])
        .reload()
        .help("Lists the upstream DNS servers for names outside this cluster's domains."),
    // Performance and limits.
    used("performance.raft_multiplier", Number(1, 10), "1")
        .help("Multiplies Raft's timeouts. Higher values slow down leader failover. Consul's default is 5."),
    used("performance.rpc_hold_timeout", Duration, "7s")
        .help("Sets how long a request waits while there is no leader."),
    used("performance.leave_drain_time", Duration, "5s")
        .help("Sets how long a server still answers requests after it has left the cluster."),
    used("limits.http_max_conns_per_client", ANY_COUNT, "200")
        .reload()
        .help("Limits the HTTP connections of one client address. 0 means no limit."),
    used("limits.kv_max_value_size", COUNT, "524288")
        .help("Limits the size of a KV value, in bytes."),
    used("limits.txn_max_req_len", COUNT, "524288")
        .help("Limits the size of a transaction, in bytes."),
    warned("limits.rpc_client_timeout", Duration),
    warned("limits.rpc_rate", Any),
    warned("limits.rpc_max_burst", ANY_COUNT),
    warned("limits.rpc_max_conns_per_client", COUNT),
    warned("limits.rpc_handshake_timeout", Duration),
    used("limits.https_handshake_timeout", Duration, "5s")
        .help("Limits the time of a client's TLS handshake."),
    warned("limits.request_limits", Any),
    warned("performance.enable_xds_load_balancing", Switch),
    warned("performance.grpc_keepalive_interval", Duration),
    warned("performance.grpc_keepalive_timeout", Duration),
    used("session_ttl_min", Duration, "10s").help("Sets the shortest TTL that a session may have."),
    used("default_query_time", Duration, "300s")
        .flag(&["default-query-time"])
        .help("Sets how long a blocking query waits if the request sets no time."),
    used("max_query_time", Duration, "600s")
        .flag(&["max-query-time"])
        .help("Limits how long a blocking query may wait."),
    used("discovery_max_stale", Duration, "0s")
        .help("Lets catalog and health reads be this stale by default. With 0s, they are linearizable."),
    used("raft_snapshot_threshold", ANY_COUNT, "16384")
        .help("Sets the number of Raft log entries between snapshots."),
    used("raft_snapshot_interval", Duration, "30s")
        .help("Sets the shortest time between two snapshots."),
    used("raft_trailing_logs", ANY_COUNT, "10240")
        .help("Sets how many Raft log entries are kept after a snapshot."),
    ignored("raft_protocol", ANY_COUNT).flag(&["raft-protocol"]),
    ignored("protocol", ANY_COUNT).flag(&["protocol"]),
    ignored("raft_boltdb", Any),
    ignored("raft_logstore", Any),
    warned("raft_prevote_disabled", Switch),
    used("autopilot.cleanup_dead_servers", Switch, "true")
        .help("Removes failed servers automatically. Applies only at cluster creation."),
    used("autopilot.last_contact_threshold", Duration, "200ms").help(
        "Marks a server unhealthy after this long without leader contact. Applies only at cluster creation.",
    ),
    used("autopilot.max_trailing_logs", COUNT, "250")
        .help("Marks a server unhealthy if it lags by more log entries than this. Applies only at cluster creation."),
    used("autopilot.min_quorum", COUNT, "0")
        .help("Sets how many voters must remain when failed servers are removed. Applies only at cluster creation."),
    used("autopilot.server_stabilization_time", Duration, "10s").help(
        "Sets how long a new server must be healthy before it votes. Applies only at cluster creation.",
    ),
    warned("autopilot.redundancy_zone_tag", Text),
    warned("autopilot.disable_upgrade_migration", Switch),
    warned("autopilot.upgrade_version_tag", Text),
    warned("non_voting_server", Switch).flag(&["non-voting-server"]),
    warned("read_replica", Switch).flag(&["read-replica"]),
    // Telemetry and the web interface.
    used("telemetry.prometheus_retention_time", Duration, "0s")
        .help("Enables the Prometheus format at /v1/agent/metrics if above 0s."),
    used("telemetry.disable_hostname", Switch, "false")
        .help("Leaves the host name out of the names of gauges."),
    used("telemetry.metrics_prefix", Text, "consul")
        .help("Sets the prefix of metric names in /v1/agent/metrics."),
    warned("telemetry.certificate", Any),
    warned("telemetry.disable_compat_1.9", Switch),
    warned("telemetry.disable_per_tenancy_usage_metrics", Switch),
    warned("telemetry.enable_host_metrics", Switch),
    warned("telemetry.retry_failed_connection", Switch),
    warned("telemetry.statsd_address", Text),
    warned("telemetry.statsite_address", Text),
    warned("telemetry.dogstatsd_addr", Text),
    warned("telemetry.dogstatsd_tags", List),
    warned("telemetry.prefix_filter", List),
    warned("telemetry.filter_default", Switch),
    warned("telemetry.circonus_api_app", Text),
    warned("telemetry.circonus_api_token", Text),
    warned("telemetry.circonus_api_url", Text),
    warned("telemetry.circonus_broker_id", Text),
    warned("telemetry.circonus_broker_select_tag", Text),
    warned("telemetry.circonus_check_display_name", Text),
    warned("telemetry.circonus_check_force_metric_activation", Text),
    warned("telemetry.circonus_check_id", Text),
    warned("telemetry.circonus_check_instance_id", Text),
    warned("telemetry.circonus_check_search_tag", Text),
    warned("telemetry.circonus_check_tags", Text),
    warned("telemetry.circonus_submission_interval", Text),
    warned("telemetry.circonus_submission_url", Text),
    used("ui", Switch, "false").flag(&["ui"]).help("Serves the web UI at /ui on the HTTP ports."),
    used("ui_config.enabled", Switch, "").help("Same as ui."),
    warned("ui_config", Any).help("Applies to all keys of this block that are not listed separately."),
    warned("ui_config.dir", Text),
    warned("ui_config.content_path", Text),
    warned("ui_config.metrics_provider", Text),
    warned("ui_config.metrics_provider_files", Any),
    warned("ui_config.metrics_provider_options_json", Text),
    warned("ui_config.metrics_proxy", Any),
    warned("ui_config.dashboard_url_templates", Any),
    warned("ui_dir", Text).flag(&["ui-dir"]),
    warned("ui_content_path", Text).flag(&["ui-content-path"]),
    warned("enable_debug", Switch),
    warned("auto_reload_config", Switch)
        .flag(&["auto-reload-config"])
        .help("Accepted with a warning. Send SIGHUP to reload changed files."),
    ignored("disable_kv_key_validation", Switch),
    ignored("disable_update_check", Switch),
    ignored("disable_anonymous_signature", Switch),
    warned("disable_remote_exec", Switch),
    used("disable_coordinates", Switch, "false")
        .help("Stops publishing this node's network coordinates, which estimate round-trip times."),
    ignored("disable_host_node_id", Switch).flag(&["disable-host-node-id"]),
    used("disable_http_unprintable_char_filter", Switch, "false")
        .help("Accepts unprintable characters in the paths of HTTP requests."),
    ignored("http_max_header_bytes", COUNT),
    ignored("use_streaming_backend", Switch),
    // Encryption between agents.
    used("encrypt", Text, "")
        .flag(&["encrypt"])
        .help("Sets the encryption key for traffic between agents: 16, 24 or 32 bytes in Base64."),
    used("encrypt_verify_incoming", Switch, "true")
        .help("Refuses unencrypted traffic from other agents if encrypt is set."),
    used("encrypt_verify_outgoing", Switch, "true")
        .help("Sends no unencrypted traffic to other agents if encrypt is set."),
    used("disable_keyring_file", Switch, "false")
        .flag(&["disable-keyring-file"])
        .help("Keeps the gossip encryption keys only in memory."),
    // Hosts that share no private network.
    used("site.id", Text, "")
        .help("Names this host's private network. Hosts with the same ID connect to each other's bind_addr. If set, the ports for traffic between agents listen on all addresses."),
    used("site.outbound_only", Switch, "false")
        .help("Declares that hosts with another site.id can't connect to this host directly. They use WireGuard instead."),
    // The identities of hosts.
    used("admin_socket", Text, "")
        .flag(&["admin-socket"])
        .help("Sets the path of the admin socket. Default: /run/portolan/admin.sock."),
    used("secure.authority", Text, "")
        .help("Sets the fingerprint of the certificate authority (CA) that this host expects when it joins. The join line contains it."),
    used("secure.join_file", Text, "")
        .help("Names the file with the secret for joining a secure cluster. After joining, the agent deletes the file if it has permission."),
    used("secure.authority_file", Text, "")
        .help("Creates a secure cluster whose CA is derived from the secret in this file. The server then deletes the file if it has permission."),
    used("secure.traffic", Switch, "")
        .help("On the first server of a new cluster, sets whether WireGuard encrypts the traffic of containers. Later, use portolan secure --traffic."),
    used("secure.server_if_needed", Switch, "false")
        .help("Joins a secure cluster as a server if the cluster has never had three servers."),
    // TLS.
    used("tls.defaults.ca_file", Text, "").reload().help("Names a PEM file with the trusted CA certificates."),
    used("tls.defaults.ca_path", Text, "").reload().help("Names a directory of trusted CA certificates. Ignored if ca_file is set."),
    used("tls.defaults.cert_file", Text, "").reload().help("Names the file with this host's certificate and its chain, in PEM."),
    used("tls.defaults.key_file", Text, "").reload().help("Names the PEM file with the private key for cert_file."),
    used("tls.defaults.tls_min_version", Text, "").reload().help("Sets the minimum TLS version: TLSv1_2 (the default) or TLSv1_3."),
    used("tls.defaults.tls_cipher_suites", Text, "").reload().help("Lists the allowed cipher suites of TLS 1.2, separated by commas."),
    used("tls.defaults.verify_incoming", Switch, "").help("Requires a client certificate signed by a trusted CA."),
    used("tls.defaults.verify_outgoing", Switch, "").help("Connects to servers only with TLS, and verifies their certificates."),
    used("tls.defaults.verify_server_hostname", Switch, "").help("Requires a server's certificate to be valid for server.DATACENTER.DOMAIN."),
    used("tls.https.ca_file", Text, "").reload().help("Overrides tls.defaults for HTTPS."),
    used("tls.https.ca_path", Text, "").reload().help("Overrides tls.defaults for HTTPS."),
    used("tls.https.cert_file", Text, "").reload().help("Overrides tls.defaults for HTTPS."),
    used("tls.https.key_file", Text, "").reload().help("Overrides tls.defaults for HTTPS."),
    used("tls.https.tls_min_version", Text, "").reload().help("Overrides tls.defaults for HTTPS."),
    used("tls.https.tls_cipher_suites", Text, "").reload().help("Overrides tls.defaults for HTTPS."),
    used("tls.https.verify_incoming", Switch, "").help("Overrides tls.defaults for HTTPS."),
    ignored("tls.https.verify_outgoing", Switch),
    used("tls.internal_rpc.ca_file", Text, "").reload().help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.ca_path", Text, "").reload().help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.cert_file", Text, "").reload().help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.key_file", Text, "").reload().help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.tls_min_version", Text, "").reload().help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.tls_cipher_suites", Text, "").reload().help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.verify_incoming", Switch, "").help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.verify_outgoing", Switch, "").help("Overrides tls.defaults between nodes."),
    used("tls.internal_rpc.verify_server_hostname", Switch, "").help("Overrides tls.defaults between nodes."),
    ignored("tls.grpc", Any).help("Accepted and ignored, because there is no gRPC port."),
    used("ca_file", Text, "").reload().help("The older name of the key in tls.defaults."),
    used("ca_path", Text, "").reload().help("The older name of the key in tls.defaults."),
    used("cert_file", Text, "").reload().help("The older name of the key in tls.defaults."),
    used("key_file", Text, "").reload().help("The older name of the key in tls.defaults."),
    used("tls_min_version", Text, "").reload().help("The older name of the key in tls.defaults."),
    used("tls_cipher_suites", Text, "").reload().help("The older name of the key in tls.defaults."),
    used("verify_incoming", Switch, "").help("The older name of the key in tls.defaults."),
    used("verify_outgoing", Switch, "").help("The older name of the key in tls.defaults."),
    used("verify_server_hostname", Switch, "").help("The older name of the key in tls.defaults."),
    used("verify_incoming_https", Switch, "").help("The older name of the key in tls.https."),
    used("verify_incoming_rpc", Switch, "").help("The older name of the key in tls.internal_rpc."),
    used("auto_encrypt.tls", Switch, "false")
        .help("Requests this agent's certificate from the servers. The agent verifies the servers with ca_file."),
    used("auto_encrypt.allow_tls", Switch, "false")
        .help("Lets this server issue certificates to agents that have none."),
    used("auto_encrypt.dns_san", List, "")
        .help("Adds DNS names to the certificate that the cluster issues to this host."),
    used("auto_encrypt.ip_san", List, "")
        .help("Adds IP addresses to the certificate that the cluster issues to this host."),
    used("enable_agent_tls_for_checks", Switch, "false")
        .help("Lets health checks use the certificate and the CAs of tls.internal_rpc."),
    used("server_name", Text, "")
        .help("Sets the default TLS server name for health checks. Requires enable_agent_tls_for_checks."),
    ignored("tls_prefer_server_cipher_suites", Switch),
    refused("tls", Any).help("Applies to all keys of this block that are not listed separately."),
    refused("auto_encrypt", Any).help("Applies to all keys of this block that are not listed separately."),
    refused("auto_config", Any),
    // etcd's API.
    used("etcd.advertise_urls", List, "")
        .help("Sets this server's URLs in etcd's member list. Default: an address from addresses.etcd."),
    used("etcd.allow_anonymous", Switch, "false")
        .help("Accepts etcd clients without a user or certificate, even if access control is on."),
    used("etcd.enable_v2", Switch, "true")
        .help("Serves etcd's v2 API."),
    used("etcd.enable_gateway", Switch, "true")
        .help("Serves etcd's v3 API as JSON too."),
    used("etcd.quota_bytes", Number(1, i64::MAX), "2147483648")
        .help("Limits the size of etcd's keys and their history. Give all servers the same value."),
    used("etcd.history_time", Duration, "0s")
        .help("Compacts the revisions that are older than this. 0s leaves compaction to the clients."),
    used("etcd.history_revisions", COUNT, "0")
        .help("Keeps this many revisions, and compacts older ones. 0 leaves compaction to the clients."),
    used("etcd.max_request_bytes", Number(1, 64 << 20), "1572864")
        .help("Limits the size of a write."),
    used("etcd.max_txn_ops", Number(1, 1 << 20), "128")
        .help("Limits the number of comparisons in a transaction, and of operations in each branch."),
    used("etcd.watch_progress_interval", Duration, "10m")
        .help("Sets how often an idle watch gets a progress notification, if it requested them."),
    used("etcd.token_ttl", Duration, "5m")
        .help("Sets how long an etcd user's auth token stays valid without being used."),
    used("etcd.extensive_metrics", Switch, "false")
        .help("Adds request durations per method to etcd's metrics."),
    used("etcd.cors", List, "")
        .help("Lists the origins whose web pages may use etcd's API. * allows all."),
    used("etcd.host_whitelist", List, "")
        .help("Lists the Host headers that etcd's HTTP API accepts without TLS. Default: loopback names, or any name if addresses.etcd is set."),
    used("etcd.tls.cert_file", Text, "")
        .help("Enables TLS on ports.etcd with this certificate. The top-level tls block doesn't apply to that port."),
    used("etcd.tls.key_file", Text, "")
        .help("Names the private key file for etcd.tls.cert_file."),
    used("etcd.tls.ca_file", Text, "")
        .help("Requires client certificates signed by a CA in this file. The certificate's common name is the etcd user."),
    used("etcd.tls.crl_file", Text, "")
        .help("Names a certificate revocation list (CRL) for client certificates."),
    used("etcd.tls.allowed_common_names", List, "")
        .help("Accepts only client certificates that have one of these common names or match allowed_hostnames."),
    used("etcd.tls.allowed_hostnames", List, "")
        .help("Accepts only client certificates that have one of these names or addresses, or match allowed_common_names."),
    used("etcd.tls.tls_min_version", Text, "")
        .help("Sets the minimum TLS version on ports.etcd: TLSv1_2 or TLSv1_3."),
    used("etcd.tls.tls_cipher_suites", Text, "")
        .help("Lists the cipher suites of TLS 1.2 at ports.etcd, separated by commas."),
    // ZooKeeper's API.
    used("zookeeper.allow_anonymous", Switch, "false")
        .help("Accepts ZooKeeper clients without a user or certificate, even if access control is on."),
    used("zookeeper.sasl_users", Map, "")
        .help("Maps the names of users to their passwords, for SASL with DIGEST-MD5."),
    used("zookeeper.require_sasl", Switch, "false")
        .help("Refuses the clients that have not logged in with SASL."),
    used("zookeeper.sasl_super_users", List, "")
        .help("Lists the SASL users that bypass all ACLs."),
    used("zookeeper.super_digest", Text, "")
        .help("Sets a digest login, as NAME:HASH, that bypasses all ACLs."),
    used("zookeeper.x509_super_user", Text, "")
        .help("Sets the certificate subject that bypasses all ACLs."),
    used("zookeeper.min_session_timeout", Duration, "4s")
        .help("Sets the shortest timeout that a session gets."),
    used("zookeeper.max_session_timeout", Duration, "40s")
        .help("Sets the longest timeout that a session gets."),
    used("zookeeper.quota_bytes", Number(1, i64::MAX), "2147483648")
        .help("Limits the size of ZooKeeper's tree. Give all servers the same value."),
    used("zookeeper.enforce_quotas", Switch, "false")
        .help("Refuses writes beyond the hard limits in /zookeeper/quota. Give all servers the same value."),
    used("zookeeper.container_delay", Duration, "1m")
        .help("Sets how long a znode of type container stays after its last child is deleted."),
    used("zookeeper.max_request_bytes", Number(1024, 64 << 20), "1048575")
        .help("Limits the size of a request, like jute.maxbuffer."),
    used("zookeeper.max_connections", Number(1, 1 << 24), "50000")
        .help("Limits the connections of ZooKeeper's clients to this server."),
    used("zookeeper.max_connections_per_client", COUNT, "60")
        .help("Limits the connections from one address, like maxClientCnxns. 0 means no limit."),
    used("zookeeper.max_watches", Number(1, i64::MAX), "1000000")
        .help("Limits the watches of one connection."),
    used("zookeeper.words", List, "")
        .help("Lists the allowed four-letter commands besides srvr. * allows all. Default: all if the API listens on its default address, otherwise ruok, mntr, isro, conf and envi."),
    used("zookeeper.tls.cert_file", Text, "")
        .help("Enables TLS on ports.zookeeper with this certificate. The top-level tls block doesn't apply to that port."),
    used("zookeeper.tls.key_file", Text, "")
        .help("Names the private key file for zookeeper.tls.cert_file."),
    used("zookeeper.tls.ca_file", Text, "")
        .help("Requires client certificates signed by a CA in this file. The certificate's subject is the client's x509 ID."),
    used("zookeeper.tls.crl_file", Text, "")
        .help("Names a certificate revocation list (CRL) for client certificates."),
    used("zookeeper.tls.allowed_common_names", List, "")
        .help("Accepts only client certificates that have one of these common names or match allowed_hostnames."),
    used("zookeeper.tls.allowed_hostnames", List, "")
        .help("Accepts only client certificates that have one of these names or addresses, or match allowed_common_names."),
    used("zookeeper.tls.tls_min_version", Text, "")
        .help("Sets the minimum TLS version on ports.zookeeper: TLSv1_2 or TLSv1_3."),
    used("zookeeper.tls.tls_cipher_suites", Text, "")
        .help("Lists the cipher suites of TLS 1.2 at ports.zookeeper, separated by commas."),
    // Access control.
    used("acl.enabled", Switch, "").help("Enables access control. `portolan secure --acl` enables it without this option."),
    used("acl.default_policy", Text, "").help("Sets the decision for requests that match no rule: allow or deny. Default: allow."),
    used("acl.down_policy", Text, "").help("Sets how tokens are treated while no server is reachable: extend-cache, async-cache, allow or deny. Default: extend-cache."),
    used("acl.token_ttl", Duration, "").help("Sets how long the servers must be unreachable before acl.down_policy applies. Default: 30s."),
    used("acl.enable_token_persistence", Switch, "true").help("Keeps the tokens that were set through the HTTP API across restarts."),
    used("acl.enable_key_list_policy", Switch, "false").help("Requires the list permission for listing keys. Set it on the servers."),
    used("acl.tokens.initial_management", Text, "").help("Makes a server create a management token with this secret. The token has every ACL permission except deploy."),
    used("acl.tokens.default", Text, "").reload().help("Sets the token for requests that don't send one."),
    used("acl.tokens.dns", Text, "").reload().help("Sets the token used to answer DNS queries."),
    used("acl.tokens.agent_recovery", Text, "").reload().help("Sets a token for this agent's /v1/agent endpoints that works even when no server is reachable."),
    used("acl.tokens.agent", Text, "").reload().help("Sets the token that this host uses to join with auto_encrypt. Registering the node needs no token."),
    used("acl.tokens.master", Text, "").help("Is the older name of acl.tokens.initial_management."),
    used("acl.tokens.agent_master", Text, "").reload().help("Is the older name of acl.tokens.agent_recovery."),
    ignored("acl.tokens.config_file_service_registration", Text),
    used("acl.tokens.replication", Text, "").reload().help("Sets the token that a server uses to replicate ACLs from the primary datacenter."),
    warned("acl.tokens", Any).help("Applies to all keys of this block that are not listed separately."),
    warned("acl.tokens.managed_service_provider", Any),
    used("acl.enable_token_replication", Switch, "").help("Replicates all global tokens from the primary datacenter. Otherwise each token is replicated on first use."),
    ignored("acl.policy_ttl", Duration),
    ignored("acl.role_ttl", Duration),
    ignored("acl.disabled_ttl", Duration),
    warned("acl.msp_disable_bootstrap", Switch),
    used("acl_datacenter", Text, "").help("Is the old name of primary_datacenter. Also enables access control, unless acl.enabled is set."),
    ignored("acl_enforce_version_8", Switch),
    used("acl_default_policy", Text, "").help("Is the older name of acl.default_policy."),
    used("acl_down_policy", Text, "").help("Is the older name of acl.down_policy."),
    used("acl_enable_key_list_policy", Switch, "false").help("Is the older name of acl.enable_key_list_policy."),
    used("acl_agent_master_token", Text, "").reload().help("Is the oldest name of acl.tokens.agent_recovery."),
    used("acl_agent_token", Text, "").reload().help("Is the older name of acl.tokens.agent."),
    used("acl_master_token", Text, "").help("Is the oldest name of acl.tokens.initial_management."),
    used("acl_replication_token", Text, "").reload().help("Is the older name of acl.tokens.replication. Also makes acl.enable_token_replication default to true."),
    used("acl_token", Text, "").reload().help("Is the older name of acl.tokens.default."),
    used("acl_ttl", Duration, "").help("Is the older name of acl.token_ttl."),
    used("enable_acl_replication", Switch, "").help("Is the older name of acl.enable_token_replication."),
    used("http_config.block_endpoints", List, "")
        .help("Blocks HTTP paths with these prefixes. Such requests return 403."),
    used("http_config.allow_write_http_from", List, "")
        .flag(&["allow-write-http-from"])
        .help("Lists the networks, such as 10.0.0.0/8, that may write over HTTP. An empty list allows all."),
    used("http_config.allowed_hosts", List, "")
        .help("Lists extra host names, such as a reverse proxy's, that the HTTP API accepts from browsers on a loopback address."),
    used("http_config.response_headers", Map, "")
        .help("Adds headers to every HTTP API response."),
    used("http_config.use_cache", Switch, "true")
        .help("Allows cached answers to requests with ?cached."),
    warned("http_config.max_header_bytes", ANY_COUNT),
    // These may be negative, unlike other durations.
    warned("http_config.idle_timeout", Text),
    warned("http_config.read_header_timeout", Text),
    warned("http_config.read_timeout", Text),
    warned("http_config.write_timeout", Text),
    refused("serf_lan_allowed_cidrs", List).flag(&["serf-lan-allowed-cidrs"]),
    refused("audit", Any),
    // The service mesh, and sections of later versions of Consul.
    warned("connect", Any),
    warned("config_entries", Any),
    warned("enable_central_service_config", Switch),
    warned("cache", Any),
    warned("gossip_lan", Any),
    warned("gossip_wan", Any),
    warned("segment", Text).flag(&["segment"]),
    warned("segments", Any),
    warned("peering", Any),
    warned("xds", Any),
    warned("reporting", Any),
    warned("rpc", Any),
    warned("license_path", Text),
    warned("cloud", Any),
    warned("default_intention_policy", Text),
    warned("experiments", List),
    warned("locality", Any),
    warned("partition", Text),
    ignored("snapshot_agent", Any),
    // Consul accepts these too, but users can't change them.
    ignored("ae_interval", Any),
    warned("build_date", Text),
    warned("revision", Text),
    warned("version", Text),
    warned("version_metadata", Text),
    warned("version_prerelease", Text),
    warned("license_poll_base_time", Text),
    warned("license_poll_max_time", Text),
    warned("license_update_base_time", Text),
    warned("license_update_max_time", Text),
    ignored("check_deregister_interval_min", Any),
    ignored("check_reap_interval", Any),
    ignored("consul", Any),
    ignored("segment_limit", Any),
    ignored("segment_name_limit", Any),
    ignored("sync_coordinate_interval_min", Any),
    ignored("sync_coordinate_rate_target", Any),
];

/// The values that `-dev` sets before any file is read: a single server on loopback.
pub(super) const DEV: &[(&str, &str)] = &[
    ("server", "true"),
    ("bind_addr", "127.0.0.1"),
    ("log_level", "DEBUG"),
    ("ui", "true"),
    ("performance.raft_multiplier", "1"),
];

/// Flags of `agent` that name a source instead of a value: name, argument, help.
pub(super) const SOURCE_FLAGS: &[(&str, &str, &str)] = &[
    ("dev", "", "Starts a single server for development, on loopback and with temporary data."),
    ("config-file", "path", "Reads a JSON or HCL file, or a directory of them. May be repeated."),
    (
        "config-dir",
        "path",
        "Reads the .json and .hcl files of a directory, sorted by name. May be repeated.",
    ),
    ("config-format", "hcl|json", "Reads every file in this format, whatever its extension."),
    ("hcl", "text", "Adds options in HCL. May be repeated."),
];
