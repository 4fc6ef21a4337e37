//! The rows of the option table.
//!
//! A help text is what users read: in `agent -help`, and on the reference page, which is generated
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
        .help("Sets the id of this node, a UUID. By default the node generates one and keeps it."),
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
        .help("Sets this node's address for other datacenters (tag wan). Default: advertise_addr."),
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
        .help("Sets the addresses of etcd's API, also as unix://PATH. Default: client_addr if that is on loopback, or else 127.0.0.1."),
    used("addresses.zookeeper", Text, "")
        .help("Sets the addresses of ZooKeeper's API. Default: client_addr if that is on loopback, or else 127.0.0.1."),
    ignored("addresses.grpc", Text),
    ignored("addresses.grpc_tls", Text),
    used("ports.http", PORT, "8500")
        .flag(&["http-port"])
        .help("Sets the port of the HTTP API. -1 switches it off."),
    used("ports.dns", PORT, "8600")
        .flag(&["dns-port"])
        .help("Sets the port of the DNS server, UDP and TCP. -1 switches it off."),
    used("ports.server", PORT, "8300")
        .flag(&["server-port"])
        .help("Sets the port for traffic between servers and from agents to servers."),
    used("ports.serf_lan", PORT, "8301")
        .flag(&["serf-lan-port"])
        .help("Sets the port for gossip between agents, UDP and TCP."),
    used("ports.serf_wan", PORT, "8302")
        .flag(&["serf-wan-port"])
        .help("Sets the TCP port of a server for links from other datacenters. -1 switches it off."),
    used("ports.https", PORT, "-1")
        .flag(&["https-port"])
        .help("Sets the port of the HTTP API over TLS, usually 8501. -1 switches it off."),
    used("ports.dns_tls", PORT, "-1")
        .help("Sets the port of DNS over TLS, usually 853. -1 switches it off."),
    used("ports.dns_https", PORT, "-1")
        .help("Sets the port of DNS over HTTPS, at the path /dns-query. -1 switches it off."),
    used("ports.etcd", PORT, "-1")
        .flag(&["etcd-port"])
        .help("Sets the port of etcd's API on a server, usually 2379. -1 switches it off."),
    used("ports.zookeeper", PORT, "-1")
        .flag(&["zookeeper-port"])
        .help("Sets the port of ZooKeeper's API on a server, usually 2181. -1 switches it off."),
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
        .help("Lists agents to join, tried once at the start. This agent stops if none answers."),
    used("retry_interval", Duration, "1s")
        .flag(&["retry-interval"])
        .help("Sets the pause between two attempts to join. Consul's default is 30s."),
    used("retry_max", ANY_COUNT, "0")
        .flag(&["retry-max"])
        .help("Stops this agent after this many failed attempts to join. 0 means no limit."),
    used("leave_on_terminate", Switch, "")
        .help("Leaves the cluster on SIGTERM. Default: false on servers, true elsewhere."),
    used("skip_leave_on_interrupt", Switch, "")
        .help("Stops on SIGINT without leaving. Default: true on servers, false elsewhere."),
    used("rejoin_after_leave", Switch, "false")
        .flag(&["rejoin"])
        .help("Joins the known members again after a restart, even if this agent had left."),
    used("reconnect_timeout", Duration, "72h")
        .help("Sets how long a failed member is kept before its node is removed."),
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
        .help("Stops this server if retry_join_wan has failed this often. 0 means no limit."),
    used("reconnect_timeout_wan", Duration, "0s")
        .help("Forgets a joined datacenter that is down this long. 0s means never; Consul has 72h."),
    used("serf_wan", Text, "")
        .flag(&["serf-wan-bind"])
        .help("Sets the address at which a server listens for links. Default: bind_addr."),
    used("serf_wan_allowed_cidrs", List, "")
        .flag(&["serf-wan-allowed-cidrs"])
        .help("Allows links only with servers in these networks. Default: all networks."),
    used("primary_datacenter", Text, "")
        .help("Names the datacenter that has the global tokens and policies. Default: this one."),
    used("translate_wan_addrs", Switch, "false")
        .help("Shows nodes and services of other datacenters with their address of the tag wan."),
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
        .help("Starts a new log file at this age. 0s: 24h if another log_rotate option is set."),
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
        .help("Delays updates of the catalog by about this time if only a check's output changed, except for the first output of a failing check."),
    used("enable_script_checks", Switch, "false")
        .flag(&["enable-script-checks"])
        .help("Lets all checks run programs, also those registered over the HTTP API."),
    used("enable_local_script_checks", Switch, "false")
        .flag(&["enable-local-script-checks"])
        .help("Lets checks run programs if they are defined in configuration files."),
    used("docker.register", Switch, "false")
        .flag(&["docker"])
        .help("Registers the containers of this host that publish a port, and follows its Docker Engine."),
    used("docker.naming", Text, "compose")
        .help("Names containers after SERVICE_NAME, Compose service or image: compose. Exactly as Registrator does: registrator."),
    used("docker.dns", Switch, "true")
        .help("Resolves the names of services inside the containers of this host, if docker.register is on."),
    used("docker.networks", Switch, "true")
        .help("Connects containers on all hosts to the networks of `portolan network`, if docker.register is on."),
    used("docker.remove_images_after", Duration, "1h")
        .help("Removes an image that `compose` has brought to this host when nothing has needed it for so long. 0s keeps all, and so does --dev. Less than 10m can break an `up` that is under way."),
    used("docker.command_checks", Switch, "false")
        .help("Lets a container ask for a check that runs a command in this container: SERVICE_CHECK_CMD."),
    used("discard_check_output", Switch, "false")
        .reload()
        .help("Discards the output of all checks."),
    used("check_output_max_size", ANY_COUNT, "4096")
        .flag(&["check_output_max_size"])
        .help("Sets how many bytes of a check's output are kept, at most 4096."),
    used("watches", Watches, "")
        .reload()
        .help("Lists what to watch, and the handler to call after each change."),
    used("tagged_addresses", Map, "")
        .help("Adds addresses with tags to this node. The agent itself sets the tags lan and wan."),
    // DNS.
    used("dns_config.node_ttl", Duration, "0s")
        .reload()
        .help("Sets the TTL of answers about nodes."),
    used("dns_config.service_ttl", DurationMap, "")
        .reload()
        .help("Sets the TTL of answers by service name, such as web, web* or *."),
    used("dns_config.allow_stale", Switch, "true")
        .reload()
        .help("Lets every server answer from its own state, without asking the leader."),
    used("dns_config.max_stale", Duration, "87600h")
        .reload()
        .help("Limits how stale the data in an answer may be."),
    used("dns_config.only_passing", Switch, "false")
        .reload()
        .help("Leaves out instances with status warning. Critical ones are always left out."),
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
        .help("Writes every name in an answer in full."),
    used("dns_config.enable_additional_node_meta_txt", Switch, "true")
        .reload()
        .help("Adds the metadata of a node to answers, as TXT records."),
    used("dns_config.recursor_timeout", Duration, "2s")
        .reload()
        .help("Sets how long one recursor may take to answer."),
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
        .help("Answers from this server's own state, even if allow_stale is off. While another datacenter can't be reached, answers with its last data."),
    used("dns_config.cache_max_age", Duration, "0s")
        .reload()
        .help("Limits how stale answers may be with use_cache. 0s: only max_stale limits them."),
    warned("dns_config.prefer_namespace", Switch)
        .help("Accepted with a warning. Namespaces are a feature of Consul Enterprise."),
    used("recursors", List, "")
        .flag(&["recursor"])
        .reload()
        .help("Lists the DNS servers that resolve names outside the domains of this cluster."),
    // Performance and limits.
    used("performance.raft_multiplier", Number(1, 10), "1")
        .help("Multiplies the timeouts of Raft. Consul's default is 5."),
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
        .help("Limits how stale catalog and health reads are by default. 0s: linearizable."),
    used("raft_snapshot_threshold", ANY_COUNT, "16384")
        .help("Sets after how many log entries a snapshot is taken."),
    used("raft_snapshot_interval", Duration, "30s")
        .help("Sets the shortest time between two snapshots."),
    used("raft_trailing_logs", ANY_COUNT, "10240")
        .help("Sets how many log entries are kept although a snapshot already contains them."),
    ignored("raft_protocol", ANY_COUNT).flag(&["raft-protocol"]),
    ignored("protocol", ANY_COUNT).flag(&["protocol"]),
    ignored("raft_boltdb", Any),
    ignored("raft_logstore", Any),
    warned("raft_prevote_disabled", Switch),
    used("autopilot.cleanup_dead_servers", Switch, "true")
        .help("Initial setting of a new cluster: remove failed servers."),
    used("autopilot.last_contact_threshold", Duration, "200ms").help(
        "Initial setting of a new cluster: how long a healthy server may be without the leader.",
    ),
    used("autopilot.max_trailing_logs", COUNT, "250")
        .help("Initial setting of a new cluster: how many log entries a healthy server may lag."),
    used("autopilot.min_quorum", COUNT, "0")
        .help("Initial setting of a new cluster: how many voters must remain after a removal."),
    used("autopilot.server_stabilization_time", Duration, "10s").help(
        "Initial setting of a new cluster: how long a new server must be healthy before it votes.",
    ),
    warned("autopilot.redundancy_zone_tag", Text),
    warned("autopilot.disable_upgrade_migration", Switch),
    warned("autopilot.upgrade_version_tag", Text),
    warned("non_voting_server", Switch).flag(&["non-voting-server"]),
    warned("read_replica", Switch).flag(&["read-replica"]),
    // Telemetry and the web interface.
    used("telemetry.prometheus_retention_time", Duration, "0s")
        .help("Any time above 0s adds the Prometheus format to /v1/agent/metrics."),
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
    used("ui_config.enabled", Switch, "").help("Is the newer name of ui."),
    warned("ui_config", Any).help("Stands for the keys of this section that have no row."),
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
        .help("Sends no network coordinates of this node to the catalog."),
    ignored("disable_host_node_id", Switch).flag(&["disable-host-node-id"]),
    used("disable_http_unprintable_char_filter", Switch, "false")
        .help("Accepts unprintable characters in the paths of HTTP requests."),
    ignored("http_max_header_bytes", COUNT),
    ignored("use_streaming_backend", Switch),
    // Encryption between agents.
    used("encrypt", Text, "")
        .flag(&["encrypt"])
        .help("Sets the key for traffic between agents: 16, 24 or 32 bytes in base64."),
    used("encrypt_verify_incoming", Switch, "true")
        .help("Refuses unencrypted traffic from other agents if encrypt is set."),
    used("encrypt_verify_outgoing", Switch, "true")
        .help("Sends no unencrypted traffic to other agents if encrypt is set."),
    used("disable_keyring_file", Switch, "false")
        .flag(&["disable-keyring-file"])
        .help("Keeps the encryption keys only in memory."),
    // Hosts that share no private network.
    used("site.id", Text, "")
        .help("Names the private network of this host. Hosts with the same id connect to each other's bind_addr. With an id, the ports between agents listen on all addresses."),
    used("site.outbound_only", Switch, "false")
        .help("Says that hosts of other sites can't connect to this one. They then reach it through WireGuard."),
    // The identities of hosts.
    used("admin_socket", Text, "")
        .flag(&["admin-socket"])
        .help("Sets the socket for administrators. Default: /run/portolan/admin.sock, see the page on security."),
    used("secure.authority", Text, "")
        .help("Names the authority that this host expects when it joins: the fingerprint in the join line."),
    used("secure.join_file", Text, "")
        .help("Names the file with the join secret. The agent removes it after it has joined, if it may."),
    used("secure.authority_file", Text, "")
        .help("Starts a secure cluster with the authority that follows from the secret in this file. The server removes it then, if it may."),
    used("secure.server_if_needed", Switch, "false")
        .help("Makes this host a server when it joins, if its secure cluster has not had three."),
    // TLS.
    used("tls.defaults.ca_file", Text, "").reload().help("Names a file with the trusted authorities, in PEM."),
    used("tls.defaults.ca_path", Text, "").reload().help("Names a folder with the trusted authorities. It counts only without ca_file."),
    used("tls.defaults.cert_file", Text, "").reload().help("Names the file with this host's certificate and its chain, in PEM."),
    used("tls.defaults.key_file", Text, "").reload().help("Names the file with the key of cert_file, in PEM."),
    used("tls.defaults.tls_min_version", Text, "").reload().help("Sets the oldest version of TLS: TLSv1_2, which is the default, or TLSv1_3."),
    used("tls.defaults.tls_cipher_suites", Text, "").reload().help("Lists the allowed cipher suites of TLS 1.2, separated by commas."),
    used("tls.defaults.verify_incoming", Switch, "").help("Requires a certificate of a trusted authority from every caller."),
    used("tls.defaults.verify_outgoing", Switch, "").help("Connects to servers only with TLS, and verifies their certificates."),
    used("tls.defaults.verify_server_hostname", Switch, "").help("Accepts only a certificate for server.DATACENTER.DOMAIN as that of a server."),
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
        .help("Gets this agent's certificate from the servers, which ca_file verifies."),
    used("auto_encrypt.allow_tls", Switch, "false")
        .help("Lets this server give certificates to agents that have none."),
    used("auto_encrypt.dns_san", List, "")
        .help("Adds names to the certificate that the cluster gives to this host."),
    used("auto_encrypt.ip_san", List, "")
        .help("Adds addresses to the certificate that the cluster gives to this host."),
    used("enable_agent_tls_for_checks", Switch, "false")
        .help("Lets health checks use the certificate and the authorities of tls.internal_rpc."),
    used("server_name", Text, "")
        .help("Sets the name that checks expect with enable_agent_tls_for_checks, unless they have their own."),
    ignored("tls_prefer_server_cipher_suites", Switch),
    refused("tls", Any).help("Stands for the keys of this section that have no row."),
    refused("auto_encrypt", Any).help("Stands for the keys of this section that have no row."),
    refused("auto_config", Any),
    // etcd's API.
    used("etcd.advertise_urls", List, "")
        .help("Lists the URLs of this server in etcd's list of members. Default: one of addresses.etcd."),
    used("etcd.allow_anonymous", Switch, "false")
        .help("Admits etcd's clients without a user or a certificate, although the cluster requires tokens."),
    used("etcd.enable_v2", Switch, "true")
        .help("Serves etcd's v2 API."),
    used("etcd.enable_gateway", Switch, "true")
        .help("Serves etcd's v3 API as JSON too."),
    used("etcd.quota_bytes", Number(1, i64::MAX), "2147483648")
        .help("Limits the size of etcd's keys and their history. Give all servers the same value."),
    used("etcd.history_time", Duration, "0s")
        .help("Compacts the revisions that are older than this. 0s leaves compaction to the clients."),
    used("etcd.history_revisions", COUNT, "0")
        .help("Compacts all but so many revisions. 0 leaves compaction to the clients."),
    used("etcd.max_request_bytes", Number(1, 64 << 20), "1572864")
        .help("Limits the size of a write."),
    used("etcd.max_txn_ops", Number(1, 1 << 20), "128")
        .help("Limits the comparisons of a transaction, and the operations of each branch."),
    used("etcd.watch_progress_interval", Duration, "10m")
        .help("Sets how often a quiet watch that asks for progress gets the revision."),
    used("etcd.token_ttl", Duration, "5m")
        .help("Sets how long an unused token of one of etcd's users stays valid."),
    used("etcd.extensive_metrics", Switch, "false")
        .help("Adds the durations of each method to etcd's metrics."),
    used("etcd.cors", List, "")
        .help("Lists the origins whose web pages may use etcd's API. * allows all."),
    used("etcd.host_whitelist", List, "")
        .help("Lists the names by which clients may call etcd's HTTP API without TLS. Default: those of loopback, or all if addresses.etcd is set."),
    used("etcd.tls.cert_file", Text, "")
        .help("Switches ports.etcd to TLS with this certificate. The section tls does not apply there."),
    used("etcd.tls.key_file", Text, "")
        .help("Names the key of etcd.tls.cert_file."),
    used("etcd.tls.ca_file", Text, "")
        .help("Requires a certificate of these authorities from each client. Its common name is the client's user."),
    used("etcd.tls.crl_file", Text, "")
        .help("Names a list of revoked certificates of clients."),
    used("etcd.tls.allowed_common_names", List, "")
        .help("Admits only certificates with one of these common names, or with an allowed host name."),
    used("etcd.tls.allowed_hostnames", List, "")
        .help("Admits only certificates for one of these names or addresses, or with an allowed common name."),
    used("etcd.tls.tls_min_version", Text, "")
        .help("Sets the oldest version of TLS at ports.etcd: TLSv1_2 or TLSv1_3."),
    used("etcd.tls.tls_cipher_suites", Text, "")
        .help("Lists the cipher suites of TLS 1.2 at ports.etcd, separated by commas."),
    // ZooKeeper's API.
    used("zookeeper.allow_anonymous", Switch, "false")
        .help("Admits ZooKeeper's clients without a user or a certificate, although the cluster requires tokens."),
    used("zookeeper.sasl_users", Map, "")
        .help("Maps the names of users to their passwords, for SASL with DIGEST-MD5."),
    used("zookeeper.require_sasl", Switch, "false")
        .help("Refuses the clients that have not logged in with SASL."),
    used("zookeeper.sasl_super_users", List, "")
        .help("Lists the users of SASL that pass all ACLs."),
    used("zookeeper.super_digest", Text, "")
        .help("Names a login of the scheme digest that passes all ACLs, as NAME:HASH like in an ACL."),
    used("zookeeper.x509_super_user", Text, "")
        .help("Names the subject of a certificate that passes all ACLs."),
    used("zookeeper.min_session_timeout", Duration, "4s")
        .help("Sets the shortest timeout that a session gets."),
    used("zookeeper.max_session_timeout", Duration, "40s")
        .help("Sets the longest timeout that a session gets."),
    used("zookeeper.quota_bytes", Number(1, i64::MAX), "2147483648")
        .help("Limits the size of ZooKeeper's tree. Give all servers the same value."),
    used("zookeeper.enforce_quotas", Switch, "false")
        .help("Refuses writes beyond the hard limits in /zookeeper/quota. Give all servers the same value."),
    used("zookeeper.container_delay", Duration, "1m")
        .help("Sets how long a container node stays after its last child is gone."),
    used("zookeeper.max_request_bytes", Number(1024, 64 << 20), "1048575")
        .help("Limits the size of a request, like jute.maxbuffer."),
    used("zookeeper.max_connections", Number(1, 1 << 24), "50000")
        .help("Limits the connections of ZooKeeper's clients to this server."),
    used("zookeeper.max_connections_per_client", COUNT, "60")
        .help("Limits the connections from one address, like maxClientCnxns. 0 means no limit."),
    used("zookeeper.max_watches", Number(1, i64::MAX), "1000000")
        .help("Limits the watches of one connection."),
    used("zookeeper.words", List, "")
        .help("Lists the four-letter words that are answered besides srvr. * allows all. Default: all on the default address, or else ruok, mntr, isro, conf and envi."),
    used("zookeeper.tls.cert_file", Text, "")
        .help("Switches ports.zookeeper to TLS with this certificate. The section tls does not apply there."),
    used("zookeeper.tls.key_file", Text, "")
        .help("Names the key of zookeeper.tls.cert_file."),
    used("zookeeper.tls.ca_file", Text, "")
        .help("Requires a certificate of these authorities from each client. Its subject is the client's id in the scheme x509."),
    used("zookeeper.tls.crl_file", Text, "")
        .help("Names a list of revoked certificates of clients."),
    used("zookeeper.tls.allowed_common_names", List, "")
        .help("Admits only certificates with one of these common names, or with an allowed host name."),
    used("zookeeper.tls.allowed_hostnames", List, "")
        .help("Admits only certificates for one of these names or addresses, or with an allowed common name."),
    used("zookeeper.tls.tls_min_version", Text, "")
        .help("Sets the oldest version of TLS at ports.zookeeper: TLSv1_2 or TLSv1_3."),
    used("zookeeper.tls.tls_cipher_suites", Text, "")
        .help("Lists the cipher suites of TLS 1.2 at ports.zookeeper, separated by commas."),
    // Access control.
    used("acl.enabled", Switch, "").help("Makes tokens count. \"portolan secure --acl\" does that without this option."),
    used("acl.default_policy", Text, "").help("Decides about a request that no rule covers: allow or deny. Default: allow."),
    used("acl.down_policy", Text, "").help("Decides about tokens while no server answers: extend-cache, async-cache, allow or deny. Default: extend-cache."),
    used("acl.token_ttl", Duration, "").help("Sets how long no server may answer before acl.down_policy applies. Default: 30s."),
    used("acl.enable_token_persistence", Switch, "true").help("Keeps the tokens that were set through the HTTP API across restarts."),
    used("acl.enable_key_list_policy", Switch, "false").help("Makes a server demand the level list for listing keys."),
    used("acl.tokens.initial_management", Text, "").help("Makes a server create a token with all of Consul's rights and this secret."),
    used("acl.tokens.default", Text, "").reload().help("Sets the token of requests that have none."),
    used("acl.tokens.dns", Text, "").reload().help("Sets the token with which DNS reads."),
    used("acl.tokens.agent_recovery", Text, "").reload().help("Sets a secret for this agent's own routes that works without servers."),
    used("acl.tokens.agent", Text, "").reload().help("Sets the token with which this host joins under auto_encrypt. It needs none to register its node."),
    used("acl.tokens.master", Text, "").help("Is the older name of acl.tokens.initial_management."),
    used("acl.tokens.agent_master", Text, "").reload().help("Is the older name of acl.tokens.agent_recovery."),
    ignored("acl.tokens.config_file_service_registration", Text),
    used("acl.tokens.replication", Text, "").reload().help("Sets the token with which a server copies from the primary datacenter."),
    warned("acl.tokens", Any).help("Stands for the keys of this section that have no row."),
    warned("acl.tokens.managed_service_provider", Any),
    used("acl.enable_token_replication", Switch, "").help("Copies all global tokens from the primary datacenter. Otherwise each is copied when it is first used."),
    ignored("acl.policy_ttl", Duration),
    ignored("acl.role_ttl", Duration),
    ignored("acl.disabled_ttl", Duration),
    warned("acl.msp_disable_bootstrap", Switch),
    used("acl_datacenter", Text, "").help("Is the old name of primary_datacenter. Makes tokens count unless acl.enabled is set."),
    ignored("acl_enforce_version_8", Switch),
    used("acl_default_policy", Text, "").help("Is the older name of acl.default_policy."),
    used("acl_down_policy", Text, "").help("Is the older name of acl.down_policy."),
    used("acl_enable_key_list_policy", Switch, "false").help("Is the older name of acl.enable_key_list_policy."),
    used("acl_agent_master_token", Text, "").reload().help("Is the oldest name of acl.tokens.agent_recovery."),
    used("acl_agent_token", Text, "").reload().help("Is the older name of acl.tokens.agent."),
    used("acl_master_token", Text, "").help("Is the oldest name of acl.tokens.initial_management."),
    used("acl_replication_token", Text, "").reload().help("Is the older name of acl.tokens.replication, and makes true the default of acl.enable_token_replication."),
    used("acl_token", Text, "").reload().help("Is the older name of acl.tokens.default."),
    used("acl_ttl", Duration, "").help("Is the older name of acl.token_ttl."),
    used("enable_acl_replication", Switch, "").help("Is the older name of acl.enable_token_replication."),
    used("http_config.block_endpoints", List, "")
        .help("Lists prefixes of HTTP paths that are answered with 403."),
    used("http_config.allow_write_http_from", List, "")
        .flag(&["allow-write-http-from"])
        .help("Lists the networks that may write over HTTP. An empty list allows all."),
    used("http_config.allowed_hosts", List, "")
        .help("Lists further names by which a browser may call the HTTP API at a loopback address, such as that of a proxy."),
    used("http_config.response_headers", Map, "")
        .help("Adds headers to every answer of the HTTP API."),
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
