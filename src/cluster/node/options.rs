//! Converts the `Config` into the options of each module.
//!
//! Functions that take a `LocalNode` run only at the start. Functions that take a `Config` can also
//! run on a reload.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use access::Wire;
use base::model::{Autopilot, Event, Node, host_port};
use base::seal::Streams;
use base::telemetry::Metrics;
use config::{
    AutopilotOptions, Config, HttpOptions, RecursorStrategy, WatchCursor, WatchHandler,
    WatchOptions, environment, host_name,
};
use serde_json::Value;
use server::replica;
use server::replica::Replica;
use tokio::net::lookup_host;
use tokio::sync::mpsc;

use super::debug_config::debug_config;
use super::local::LocalNode;
use super::{NodeError, identity};

/// Where the namespaces of the networks are mounted.
pub(super) const NETWORKS_FOLDER: &str = "/run/portolan/networks";

/// The pause between two heartbeats of a leader, if `raft_multiplier` is 1.
pub const HEARTBEAT: Duration = Duration::from_millis(100);
/// The minimum and the maximum election timeout, if `raft_multiplier` is 1. A server starts an
/// election when it has received no message from a leader for a random time between the two.
pub const ELECTION: (Duration, Duration) =
    (Duration::from_millis(900), Duration::from_millis(1400));

/// The port of a recursor whose configured address has no port.
const DNS_PORT: u16 = 53;

/// The label that names the purpose of the encrypted connections to the servers.
const PEERS: &str = "peers";
/// How long gossip stores that a member has left. Source: Serf, `TombstoneTimeout`.
const MEMBER_LEFT: Duration = Duration::from_hours(24);

/// The options of a server's replica. `expired` receives the names of the failed members that the
/// leader no longer expects to come back.
pub(super) fn replica(
    local: &LocalNode,
    expired: mpsc::Sender<String>,
    metrics: Metrics,
) -> replica::Options {
    let config = &local.config;
    let scale = config.performance.raft_multiplier;
    let streams = peer_streams(local);
    replica::Options {
        dir: local.data_dir.clone(),
        number: local.raft_id,
        id: local.id.to_string(),
        name: config.node_name.clone(),
        address: host_port(&local.address, config.ports.server),
        datacenter: config.datacenter.clone(),
        expect: config.expect(),
        heartbeat: HEARTBEAT * scale,
        election: (ELECTION.0 * scale, ELECTION.1 * scale),
        leader_hold: config.performance.rpc_hold_timeout,
        wait_default: config.default_query_time,
        wait_max: config.max_query_time,
        snapshot_every: config.raft_snapshot_threshold,
        snapshot_pause: config.raft_snapshot_interval,
        keep_behind: config.raft_trailing_logs,
        segment_bytes: replica::Options::SEGMENT_BYTES,
        autopilot: autopilot(&config.autopilot),
        reconnect_timeout: config.reconnect_timeout,
        dismiss: expired,
        runtime: local.raft_runtime.clone(),
        sync: replica::Sync::Always,
        wire: Some(Arc::new(Wire::new(local.identity.clone(), streams))),
        metrics,
    }
}

fn peer_streams(local: &LocalNode) -> Streams {
    Streams::new(local.keyring.clone(), PEERS).with_detours(local.detours.clone())
}

/// How a client agent sends requests to the servers.
pub(super) fn remote(local: &LocalNode) -> client::RemoteOptions {
    let config = &local.config;
    client::RemoteOptions {
        number: local.id.as_u64_pair().0.max(1),
        datacenter: config.datacenter.clone(),
        streams: peer_streams(local),
        hold: config.performance.rpc_hold_timeout,
        wait_default: config.default_query_time,
        wait_max: config.max_query_time,
    }
}

/// How long a node continues to serve requests after it has left gossip. A client agent does not
/// wait, because other nodes send it no requests.
pub(super) fn drain(config: &Config) -> Duration {
    if config.server { config.performance.leave_drain_time } else { Duration::ZERO }
}

/// The autopilot configuration that the first leader of a new cluster stores.
fn autopilot(options: &AutopilotOptions) -> Autopilot {
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    Autopilot {
        cleanup_dead_servers: options.cleanup_dead_servers,
        last_contact_ms: millis(options.last_contact_threshold),
        max_trailing_logs: options.max_trailing_logs,
        min_quorum: options.min_quorum,
        stabilization_ms: millis(options.server_stabilization_time),
        redundancy_zone_tag: options.redundancy_zone_tag.clone(),
        disable_upgrade_migration: options.disable_upgrade_migration,
        upgrade_version_tag: options.upgrade_version_tag.clone(),
        ..Autopilot::default()
    }
}

/// The options of gossip. `events` receives the events of all members.
pub(super) fn gossip(
    local: &LocalNode,
    replica: Option<Replica>,
    events: mpsc::Sender<Event>,
) -> gossip::Options {
    let config = &local.config;
    gossip::Options {
        keyring: local.keyring.clone(),
        members_file: (!config.dev).then(|| local.data_dir.join("serf/local.snapshot")),
        generation_file: (!config.dev).then(|| identity::generation_file(&local.data_dir)),
        rejoin: config.rejoin_after_leave,
        forget_after: (config.reconnect_timeout, MEMBER_LEFT),
        me: identity::member(local),
        join: config.retry_join.clone(),
        join_once: config.start_join.clone(),
        retry: config.retry_interval,
        retry_max: config.retry_max,
        port: config.ports.serf_lan,
        cluster: Box::new(move || replica.as_ref().map_or_default(cluster_state)),
        events,
    }
}

/// What this server tells other members about its cluster.
fn cluster_state(replica: &Replica) -> gossip::ClusterState {
    gossip::ClusterState {
        bootstrapped: replica.is_bootstrapped(),
        id: replica.cluster(),
        forming: replica.is_forming(),
    }
}

/// The options of the local agent.
pub(super) fn agent(local: &LocalNode) -> agent::Options {
    let config = &local.config;
    agent::Options {
        node: catalog_node(local),
        dir: (!config.dev).then(|| local.data_dir.join("agent")),
        output_interval: config.check_update_interval,
        output_max: config.check_output_max_size,
        discard_output: config.discard_check_output,
        scripts: scripts(config),
    }
}

/// How the host's containers are registered.
pub(super) fn docker(local: &LocalNode) -> docker::Options {
    docker::Options {
        naming: local.config.docker.naming,
        host_name: host_name().unwrap_or_else(|| local.config.node_name.clone()),
        // Checks connect to this address, and a NAT need not lead back to its own host.
        address: match local.reach.local {
            IpAddr::V6(_) if local.reach.site.is_some() => Ipv4Addr::LOCALHOST.to_string(),
            own => own.to_string(),
        },
    }
}

/// Where the local Docker Engine keeps the network namespaces of containers. `None` if the agent
/// uses another Engine, whose folder is known from its first container.
pub(super) fn network_namespaces() -> Option<PathBuf> {
    environment().docker_host.is_none().then(|| "/run/docker/netns".into())
}

/// How this host takes part in the networks of containers.
pub(super) fn overlay(local: &LocalNode) -> io::Result<overlay::Options> {
    let address = local.reach.tunnel.or_else(|| local.address.parse().ok()).ok_or_else(|| {
        io::Error::other(format!("networks need an IPv4 address, and not {}", local.address))
    })?;
    Ok(overlay::Options {
        name: local.config.node_name.clone(),
        address,
        journal: (!local.config.dev).then(|| local.data_dir.join("networks.json")),
        folder: NETWORKS_FOLDER.into(),
    })
}

/// The configured watches.
pub(super) fn watches(config: &Config) -> Vec<agent::Watch> {
    let watch = |options: &WatchOptions| {
        let view = options.view.clone();
        agent::Watch {
            kind: options.kind.clone(),
            route: view.route,
            name: view.name.clone(),
            query: view.query.clone(),
            events: view.mark == WatchCursor::Event,
            hashed: view.mark == WatchCursor::Hash,
            token: options.token.clone(),
            handler: handler(&options.handler),
            show: Arc::new(move |status, value, known| match value {
                None => view.is_empty_result(status).then_some(Value::Null),
                Some(value) => Some(view.show(value, known)),
            }),
        }
    };
    config.watches.iter().map(watch).collect()
}

/// The program or URL that a watch calls. A command line given as one string is run by the user's
/// shell.
fn handler(configured: &WatchHandler) -> agent::Handler {
    match configured {
        WatchHandler::Args(args) => agent::Handler::Program(args.clone()),
        WatchHandler::Shell(line) => {
            let shell = environment().shell.unwrap_or_else(|| "/bin/sh".to_owned());
            agent::Handler::Program(vec![shell, "-c".to_owned(), line.clone()])
        }
        WatchHandler::Http(call) => {
            let headers = call.header.iter().flat_map(|(name, values)| {
                values.iter().map(move |value| (name.clone(), value.clone()))
            });
            agent::Handler::Call(agent::HttpCall {
                url: call.url.clone(),
                method: call.method.clone(),
                timeout: call.timeout,
                header: headers.collect(),
                tls_skip_verify: call.tls_skip_verify,
            })
        }
    }
}

/// Which checks may run programs.
pub(super) fn scripts(config: &Config) -> agent::Scripts {
    if config.enable_script_checks {
        agent::Scripts::On
    } else if config.enable_local_script_checks {
        agent::Scripts::FromFiles
    } else {
        agent::Scripts::Off
    }
}

/// This node as the catalog shows it. As in Consul 1.8, the address that the agent advertises
/// replaces an address with the same tag in `tagged_addresses`.
fn catalog_node(local: &LocalNode) -> Node {
    let config = &local.config;
    let mut addresses = config.tagged_addresses.clone();
    let advertise = &config.advertise;
    let wan = advertise.wan.map_or_else(|| local.address.clone(), |address| address.to_string());
    for (scope, address) in [("lan", &local.address), ("wan", &wan)] {
        let family = if address.contains(':') { "ipv6" } else { "ipv4" };
        addresses.insert(scope.to_owned(), address.clone());
        addresses.insert(format!("{scope}_{family}"), address.clone());
    }
    let by_family = advertise.by_family.iter();
    addresses.extend(by_family.map(|(tag, address)| ((*tag).to_owned(), address.to_string())));
    Node {
        id: local.id.to_string(),
        name: config.node_name.clone(),
        address: local.address.clone(),
        datacenter: config.datacenter.clone(),
        tagged_addresses: addresses,
        meta: meta(config),
        ..Node::default()
    }
}

/// The metadata of this node: the configured entries, and the one that every Consul node has.
pub(super) fn meta(config: &Config) -> BTreeMap<String, String> {
    let mut meta = config.node_meta.clone();
    meta.entry("consul-network-segment".to_owned()).or_default();
    meta
}

/// Returns the addresses of the recursors. A host name is looked up once, and its first address is
/// used, as in Consul.
///
/// # Errors
///
/// [`NodeError::Config`] for the first host name that is not found.
pub(super) async fn recursors(config: &Config) -> Result<Vec<SocketAddr>, NodeError> {
    let mut found = Vec::new();
    for recursor in &config.recursors {
        let bare = recursor.trim_start_matches('[').trim_end_matches(']');
        let host = match bare.parse::<IpAddr>() {
            Ok(address) => SocketAddr::new(address, DNS_PORT).to_string(),
            Err(_) if recursor.contains(':') => recursor.clone(),
            Err(_) => format!("{recursor}:{DNS_PORT}"),
        };
        let failed = |why: String| {
            NodeError::Config(format!("Invalid recursor address: lookup {recursor}: {why}"))
        };
        let mut at = lookup_host(&host).await.map_err(|error| failed(error.to_string()))?;
        found.push(at.next().ok_or_else(|| failed("no such host".to_owned()))?);
    }
    Ok(found)
}

/// The options of the DNS server.
pub(super) fn dns(config: &Config, recursors: Vec<SocketAddr>, metrics: Metrics) -> dns::Options {
    let options = &config.dns;
    dns::Options {
        datacenter: config.datacenter.clone(),
        node_name: config.node_name.clone(),
        domain: config.domain.clone(),
        alt_domain: config.alt_domain.clone(),
        node_ttl: options.node_ttl,
        service_ttl: options.service_ttl.clone(),
        only_passing: options.only_passing,
        enable_truncate: options.enable_truncate,
        udp_answer_limit: options.udp_answer_limit,
        a_record_limit: options.a_record_limit,
        soa: dns::Soa {
            refresh: seconds(options.soa.refresh),
            retry: seconds(options.soa.retry),
            expire: seconds(options.soa.expire),
            min_ttl: seconds(options.soa.min_ttl),
        },
        node_meta_txt: options.enable_additional_node_meta_txt,
        allow_stale: options.allow_stale,
        max_stale: options.max_stale,
        recursors,
        recursor_timeout: options.recursor_timeout,
        recursor_order: match options.recursor_strategy {
            RecursorStrategy::Sequential => dns::RecursorOrder::Sequential,
            RecursorStrategy::Random => dns::RecursorOrder::Random,
        },
        use_cache: options.use_cache,
        cache_max_age: options.cache_max_age,
        disable_compression: options.disable_compression,
        observe: Some(dns::Observer::new(move |seen| {
            metrics.dns(seen.transport, seen.code, seen.took);
            if let Some(outcome) = seen.cache {
                metrics.dns_cache(outcome);
            }
        })),
    }
}

/// A number of seconds as a duration.
fn seconds(seconds: u32) -> Duration {
    Duration::from_secs(u64::from(seconds))
}

/// The options of the HTTP API.
pub(super) fn http(local: &LocalNode) -> http_api::Options {
    let config = &local.config;
    http_api::Options {
        datacenter: config.datacenter.clone(),
        node_name: config.node_name.clone(),
        node_id: local.id.to_string(),
        advertise: local.address.clone(),
        server_port: if config.server { config.ports.server } else { 0 },
        serf_port: config.ports.serf_lan,
        value_bytes_max: config.limits.kv_max_value_size,
        txn_bytes_max: config.limits.txn_max_req_len,
        connections_a_client: Arc::new(config.limits.http_max_conns_per_client.into()),
        leader_hold: config.performance.rpc_hold_timeout,
        wait_default: config.default_query_time,
        wait_max: config.max_query_time,
        settings: debug_config(config),
        data_dir: local.data_dir.clone(),
        discovery_max_stale: (!config.discovery_max_stale.is_zero())
            .then_some(config.discovery_max_stale),
        session_ttl_min: config.session_ttl_min,
        access: access(&config.http),
        response_headers: config.http.response_headers.clone().into_iter().collect(),
        use_cache: config.http.use_cache,
        unprintable_paths: config.http.unprintable_paths,
        prometheus: exports_metrics(config),
        metrics_prefix: config.telemetry.metrics_prefix.clone(),
        gauge_host: gauge_host(config),
        serf_wan_port: config.ports.serf_wan,
    }
}

/// The settings for requests that not every client may send.
pub(super) fn guards(local: &LocalNode, replica: Option<&Replica>) -> http_api::Guards {
    let engine = environment().docker_host;
    let engine = engine.as_deref().unwrap_or(base::docker_engine::DEFAULT_ADDRESS);
    http_api::Guards {
        is_admin_socket: false,
        is_tls: false,
        verifies_clients: local.config.tls.https.verify_incoming,
        exposure: Arc::default(),
        etcd: Arc::default(),
        zookeeper: Arc::default(),
        certificates: local.certificates.all(),
        is_dev: local.config.dev,
        translates_addresses: local.config.wan.translates_addresses,
        scheduler: None,
        backups: None,
        engines: None,
        mirror: None,
        datacenters: None,
        ui: local.config.ui.then(ui::Ui::with_tokens),
        acl: None,
        replica: replica.cloned(),
        identity: Some(local.identity.clone()),
        allowed_hosts: local.config.http_allowed_hosts.clone(),
        engine_socket: engine.strip_prefix("unix://").map(PathBuf::from),
    }
}

/// Which requests the HTTP API refuses because of their path or their network.
fn access(config: &HttpOptions) -> http_api::Access {
    let networks = config.allow_write_http_from.iter();
    http_api::Access {
        blocked: config.block_endpoints.clone(),
        writers: networks.map(|(address, bits)| http_api::Network::new(*address, *bits)).collect(),
    }
}

/// Whether metrics are also available in the Prometheus format.
fn exports_metrics(config: &Config) -> bool {
    !config.telemetry.prometheus_retention_time.is_zero()
}

/// The host name that is part of the names of gauges, or `None` if it is not part of them. As in
/// Consul, the names contain the host name if the Prometheus format is enabled and
/// `disable_hostname` is not set.
fn gauge_host(config: &Config) -> Option<String> {
    let wanted = exports_metrics(config) && !config.telemetry.disable_hostname;
    host_name().filter(|_| wanted)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use base::seal::Keyring;
    use tokio::runtime::Handle;
    use uuid::Uuid;

    use super::*;
    use crate::secure;

    /// The expected addresses are those that Consul 1.8.7 returns at `/v1/catalog/nodes` for the
    /// same configuration.
    #[tokio::test]
    async fn own_addresses_replace_configured_ones_of_the_same_tag() {
        let config = |text: &str| Config::load(&["-dev", "-hcl", text].map(str::to_owned)).unwrap();
        let empty = tempfile::tempdir().unwrap();
        let (keys, tls) = (Keyring::off(), access::TlsOptions::default());
        let own = secure::load(&config(""), Uuid::nil(), empty.path(), &keys, tls).unwrap();
        let local = |fragment: &str| LocalNode {
            configured: None,
            restores_tokens: false,
            config: config(fragment),
            identity: own.clone(),
            certificates: crate::certificates::Certificates::load(&config("")).unwrap(),
            id: Uuid::nil(),
            raft_id: 1,
            generation: 1,
            data_dir: PathBuf::new(),
            address: "127.0.0.44".to_owned(),
            reach: base::reach::Reach::at([127, 0, 0, 44].into()),
            detours: base::reach::Detours::default(),
            raft_runtime: Handle::current(),
            keyring: Keyring::off(),
        };
        let shown = |fragment: &str| {
            serde_json::to_value(catalog_node(&local(fragment)).tagged_addresses).unwrap()
        };
        let tagged = r#"tagged_addresses { lan = "10.1.1.1" wan = "10.2.2.2" lan_ipv4 = "10.1.1.4"
            lan_ipv6 = "::5" own = "hello there" empty = "" }"#;
        let expected = serde_json::json!({
            "empty": "",
            "lan": "127.0.0.44",
            "lan_ipv4": "127.0.0.44",
            "lan_ipv6": "::5",
            "own": "hello there",
            "wan": "127.0.0.44",
            "wan_ipv4": "127.0.0.44",
        });
        assert_eq!(shown(tagged), expected);
        let advertised = r#"advertise_addr_wan = "10.2.2.2" advertise_addr_ipv6 = "fd00::1""#;
        let expected = serde_json::json!({
            "lan": "127.0.0.44",
            "lan_ipv4": "127.0.0.44",
            "lan_ipv6": "fd00::1",
            "wan": "10.2.2.2",
            "wan_ipv4": "10.2.2.2",
        });
        assert_eq!(shown(advertised), expected);
    }

    #[tokio::test]
    async fn recursors_are_resolved_by_address_and_by_name() {
        let fragment =
            r#"recursors = ["127.0.0.1", "::1", "[::1]:5353", "127.0.0.1:54", "localhost"]"#;
        let config = Config::load(&["-dev", "-hcl", fragment].map(str::to_owned)).unwrap();
        let found = recursors(&config).await.unwrap();
        let texts: Vec<_> = found.iter().take(4).map(ToString::to_string).collect();
        assert_eq!(texts, ["127.0.0.1:53", "[::1]:53", "[::1]:5353", "127.0.0.1:54"]);
        assert!(found[4].ip().is_loopback() && found[4].port() == 53, "{found:?}");
        let config = Config::load(&["-dev", "-recursor=no.such.host.invalid"].map(str::to_owned));
        let error = recursors(&config.unwrap()).await.unwrap_err().to_string();
        assert!(
            error.starts_with("Invalid recursor address: lookup no.such.host.invalid"),
            "{error}"
        );
    }
}
