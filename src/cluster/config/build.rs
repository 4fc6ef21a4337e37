//! Creates the validated configuration from the merged sources: fills in defaults, and checks each
//! value and the rules between options.
//!
//! Where Consul reports the same error, the text is the same, because the output of `validate` is
//! compared with Consul's.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use base::config_error::Mistake;
use base::environment::host_name;
use base::limits::CHECK_OUTPUT_BYTES_MAX;
use uuid::Uuid;

use super::acl::read_acl;
use super::addresses::{read_advertise, read_bind_addr, read_join_addresses, read_recursors};
use super::autopilot::read_autopilot;
use super::dns::read_dns;
use super::docker::read_docker;
use super::encrypt::read_encrypt;
use super::etcd::read_etcd;
use super::http::{read_allowed_hosts, read_http};
use super::layer::{ConfigError, Layer};
use super::listen::read_listen_addresses;
use super::secure::read_secure;
use super::site::read_site;
use super::tls::{optional_port, read_tls};
use super::unsupported::check_unsupported;
use super::values::{
    Config, LimitOptions, LogRotationOptions, PerformanceOptions, Ports, TelemetryOptions,
};
use super::wan::{read_datacenter, read_wan};
use super::watches::read_watches;
use super::zookeeper::read_zookeeper;

/// Maximum length of a node name that can be found through DNS, in bytes. A DNS label can't be
/// longer.
const NODE_NAME_BYTES_MAX: usize = 63;

/// A path that ends with a slash names a folder, as in Consul.
fn log_path(path: PathBuf) -> PathBuf {
    let is_folder = path.as_os_str().as_encoded_bytes().ends_with(b"/");
    if is_folder { path.join("portolan.log") } else { path }
}

/// Validates `configured`, which holds the values of all sources except the defaults, and then
/// fills in the defaults.
#[expect(clippy::too_many_lines, reason = "one line a field, and no branch but two")]
pub(super) fn build(
    dev: bool,
    configured: Layer,
    mut warnings: Vec<String>,
) -> Result<Config, ConfigError> {
    check_unsupported(&configured, &mut warnings)?;
    let bind_addr_is_set = configured.get("bind_addr").is_some();
    let mut layer = Layer::defaults();
    if dev {
        layer.merge(Layer::dev());
    }
    layer.merge(configured);
    let server = layer.switch("server");
    let (bootstrap, bootstrap_expect) = read_bootstrap(&layer, &mut warnings)?;
    let ports = read_ports(&layer)?;
    let data_dir = layer.path("data_dir");
    if data_dir.is_none() && !dev {
        return Err(ConfigError::new("data_dir cannot be empty").of(Mistake::NoDataDir));
    }
    let retry_join = read_join_addresses(&layer, "retry_join", &mut warnings)?;
    let start_join = read_join_addresses(&layer, "start_join", &mut warnings)?;
    let bind_addr = read_bind_addr(&layer)?;
    let joins = !retry_join.is_empty() || !start_join.is_empty();
    if joins && !bind_addr_is_set {
        warnings.push(format!(
            "bind_addr is not set and defaults to {bind_addr}: set it to join other hosts"
        ));
    }
    let enable_script_checks = layer.switch("enable_script_checks");
    let switch_or = |key: &str, default: bool| match layer.get(key) {
        Some(_) => layer.switch(key),
        None => default,
    };
    let node_name = parse_node_name(layer.text("node_name"), &mut warnings)?;
    let datacenter = read_datacenter(&layer, "datacenter")?;
    Ok(Config {
        acl: read_acl(&layer, &node_name, &datacenter)?,
        wan: Box::new(read_wan(&layer, &datacenter, &mut warnings)?),
        node_name,
        node_id: parse_node_id(layer.text("node_id"))?,
        node_meta: layer.map("node_meta"),
        tagged_addresses: layer.map("tagged_addresses"),
        datacenter,
        domain: parse_domain("domain", layer.text("domain"))?
            .unwrap_or_else(|| "consul".to_owned()),
        alt_domain: parse_domain("alt_domain", layer.text("alt_domain"))?,
        data_dir,
        server,
        bootstrap,
        bootstrap_expect,
        dev,
        ui: layer.switch(if layer.get("ui_config.enabled").is_some() {
            "ui_config.enabled"
        } else {
            "ui"
        }),
        bind_addr,
        advertise: read_advertise(&layer)?,
        addresses: read_listen_addresses(&layer, &ports, &mut warnings)?,
        ports,
        retry_join,
        start_join,
        retry_interval: layer.positive_duration("retry_interval")?,
        retry_max: layer.count_or("retry_max", 0),
        disable_coordinates: layer.switch("disable_coordinates"),
        rejoin_after_leave: layer.switch("rejoin_after_leave"),
        reconnect_timeout: layer.duration("reconnect_timeout"),
        leave_on_terminate: switch_or("leave_on_terminate", !server),
        skip_leave_on_interrupt: switch_or("skip_leave_on_interrupt", server),
        log_level: parse_log_level(layer.text("log_level"))?,
        log_json: layer.switch("log_json"),
        log_file: layer.path("log_file").map(log_path),
        log_rotation: read_log_rotation(&layer),
        pid_file: layer.path("pid_file"),
        services: layer.definitions("services"),
        checks: layer.definitions("checks"),
        watches: read_watches(&layer)?,
        check_update_interval: layer.duration("check_update_interval"),
        enable_script_checks,
        enable_local_script_checks: enable_script_checks
            || layer.switch("enable_local_script_checks"),
        docker: read_docker(&layer)?,
        docker_command_checks: layer.switch("docker.command_checks"),
        discard_check_output: layer.switch("discard_check_output"),
        check_output_max_size: read_check_output_max_size(&layer, &mut warnings)?,
        dns: read_dns(&layer)?,
        recursors: read_recursors(&layer)?,
        performance: read_performance(&layer),
        limits: read_limits(&layer),
        session_ttl_min: layer.duration("session_ttl_min"),
        default_query_time: layer.positive_duration("default_query_time")?,
        max_query_time: layer.positive_duration("max_query_time")?,
        discovery_max_stale: layer.duration("discovery_max_stale"),
        raft_snapshot_threshold: count_or_default(&layer, "raft_snapshot_threshold"),
        raft_snapshot_interval: match layer.duration("raft_snapshot_interval") {
            Duration::ZERO => Layer::defaults().duration("raft_snapshot_interval"),
            interval => interval,
        },
        raft_trailing_logs: count_or_default(&layer, "raft_trailing_logs"),
        telemetry: TelemetryOptions {
            prometheus_retention_time: layer.duration("telemetry.prometheus_retention_time"),
            disable_hostname: layer.switch("telemetry.disable_hostname"),
            metrics_prefix: layer.text("telemetry.metrics_prefix").to_owned(),
        },
        http: read_http(&layer)?,
        http_allowed_hosts: read_allowed_hosts(&layer)?,
        encrypt: read_encrypt(&layer),
        tls: read_tls(&layer, &mut warnings)?,
        etcd: read_etcd(&layer, &mut warnings)?,
        zookeeper: read_zookeeper(&layer, &mut warnings)?,
        secure: read_secure(&layer)?,
        site: read_site(&layer)?,
        autopilot: read_autopilot(&layer),
        warnings,
    })
}

/// Reads `bootstrap` and `bootstrap_expect`, which exclude each other. An expected number of one
/// server is the same as `bootstrap`.
fn read_bootstrap(layer: &Layer, warnings: &mut Vec<String>) -> Result<(bool, u32), ConfigError> {
    let (server, bootstrap) = (layer.switch("server"), layer.switch("bootstrap"));
    let expect = layer.number("bootstrap_expect");
    let Ok(count) = u32::try_from(expect) else {
        return Err(ConfigError::new(format!(
            "bootstrap_expect cannot be {expect}. Must be greater than or equal to zero"
        )));
    };
    if count > 0 && !server {
        return Err(ConfigError::new("'bootstrap_expect > 0' requires 'server = true'"));
    }
    if bootstrap && !server {
        return Err(ConfigError::new("'bootstrap = true' requires 'server = true'"));
    }
    if count == 1 {
        warnings.push("bootstrap_expect = 1 is the same as bootstrap = true".to_owned());
        return Ok((true, 0));
    }
    if bootstrap && count > 0 {
        return Err(ConfigError::new(
            "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
        ));
    }
    if count > 0 && count % 2 == 0 {
        warnings.push(format!(
            "bootstrap_expect = {count}: an even number of servers tolerates no more failures than \
             one server less"
        ));
    }
    Ok((bootstrap, count))
}

fn read_check_output_max_size(
    layer: &Layer,
    warnings: &mut Vec<String>,
) -> Result<usize, ConfigError> {
    let size = layer.count_or("check_output_max_size", 0);
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size == 0 {
        return Err(ConfigError::new(
            "check_output_max_size must be positive, to discard check output use the \
             discard_check_output flag",
        ));
    }
    if size > CHECK_OUTPUT_BYTES_MAX {
        warnings.push(format!(
            "check_output_max_size = {size} is too large: {CHECK_OUTPUT_BYTES_MAX} is used instead"
        ));
    }
    Ok(size.min(CHECK_OUTPUT_BYTES_MAX))
}

/// Reads the node name. If no name is configured, the host name is used. As in Consul, blanks
/// around it are cut off, and a name that can't be found through DNS only causes a warning.
fn parse_node_name(text: &str, warnings: &mut Vec<String>) -> Result<String, ConfigError> {
    let name = if text.is_empty() { host_name().unwrap_or_default() } else { text.to_owned() };
    let name = name.trim().to_owned();
    if name.is_empty() {
        return Err(ConfigError::new("node_name cannot be empty"));
    }
    if name.chars().any(char::is_control) {
        return Err(ConfigError::new(format!("node_name {name:?} has control characters")));
    }
    let fits_dns = |c: char| c.is_ascii_alphanumeric() || c == '-';
    if name.len() > NODE_NAME_BYTES_MAX || !name.chars().all(fits_dns) {
        warnings.push(format!(
            "node_name {name:?} cannot be found through DNS: use only a-z, 0-9 and -, and at most \
             {NODE_NAME_BYTES_MAX} characters"
        ));
    }
    Ok(name)
}

fn parse_node_id(text: &str) -> Result<Option<Uuid>, ConfigError> {
    if text.is_empty() {
        return Ok(None);
    }
    let id = Uuid::parse_str(text)
        .map_err(|why| ConfigError::new(format!("specified NodeID is invalid: {text:?}: {why}")))?;
    Ok(Some(id))
}

/// Reads a domain name, with or without dots at its ends; `None` for an empty one.
fn parse_domain(key: &str, text: &str) -> Result<Option<String>, ConfigError> {
    let domain = text.trim_matches('.').to_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
    };
    if domain.is_empty() {
        return Ok(None);
    }
    if domain.len() > 253 || !domain.split('.').all(is_label) {
        return Err(ConfigError::new(format!("{key}: invalid domain {text:?}")));
    }
    Ok(Some(domain))
}

/// Reads the ports and refuses two listeners on one port. The two ports that agents need to talk to
/// each other can't be switched off.
fn read_ports(layer: &Layer) -> Result<Ports, ConfigError> {
    let port = |key: &str| u16::try_from(layer.number(key)).ok();
    let required = |key: &str| {
        port(key).ok_or_else(|| {
            let number = layer.number(key);
            ConfigError::new(format!("{key} cannot be {number}: agents need this port"))
        })
    };
    let ports = Ports {
        http: port("ports.http"),
        dns: port("ports.dns"),
        server: required("ports.server")?,
        serf_lan: required("ports.serf_lan")?,
        serf_wan: port("ports.serf_wan"),
    };
    let all = [
        ("HTTP", ports.http),
        ("DNS", ports.dns),
        ("server", Some(ports.server)),
        ("serf_lan", Some(ports.serf_lan)),
        ("HTTPS", optional_port(layer, "ports.https")),
        ("dns_tls", optional_port(layer, "ports.dns_tls")),
        ("dns_https", optional_port(layer, "ports.dns_https")),
        ("etcd", optional_port(layer, "ports.etcd")),
        ("zookeeper", optional_port(layer, "ports.zookeeper")),
    ];
    let mut seen: BTreeMap<u16, &str> = BTreeMap::new();
    for (name, port) in all {
        let Some(port) = port.filter(|&port| port != 0) else { continue };
        if let Some(other) = seen.insert(port, name) {
            return Err(ConfigError::new(format!(
                "port {port} of {name} is already configured for {other}"
            )));
        }
    }
    Ok(ports)
}

fn parse_log_level(text: &str) -> Result<String, ConfigError> {
    let level = text.to_uppercase();
    match level.as_str() {
        "TRACE" | "DEBUG" | "INFO" | "WARN" => Ok(level),
        "ERR" | "ERROR" => Ok("ERROR".to_owned()),
        _ => Err(ConfigError::new(format!(
            "Invalid log level: {text}. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]"
        ))),
    }
}

/// Reads when the log file is rotated. If none of the three options is set, returns `None`, and the
/// file is never rotated. If another option is set but not the age, the age is one day, as in
/// Consul.
fn read_log_rotation(layer: &Layer) -> Option<LogRotationOptions> {
    let bytes = layer.count_or("log_rotate_bytes", 0);
    let age = layer.duration("log_rotate_duration");
    let max_files = layer.number("log_rotate_max_files");
    let is_set = bytes > 0 || !age.is_zero() || max_files != 0;
    is_set.then(|| LogRotationOptions {
        bytes,
        age: if age.is_zero() { Duration::from_hours(24) } else { age },
        keep: (max_files != 0).then(|| usize::try_from(max_files).unwrap_or_default()),
    })
}

fn read_performance(layer: &Layer) -> PerformanceOptions {
    PerformanceOptions {
        raft_multiplier: u32::try_from(layer.number("performance.raft_multiplier"))
            .expect("the option table limits it to 1 to 10"),
        rpc_hold_timeout: layer.duration("performance.rpc_hold_timeout"),
        leave_drain_time: layer.duration("performance.leave_drain_time"),
    }
}

fn read_limits(layer: &Layer) -> LimitOptions {
    let connections = layer.count_or("limits.http_max_conns_per_client", 0);
    LimitOptions {
        http_max_conns_per_client: usize::try_from(connections).unwrap_or(usize::MAX),
        kv_max_value_size: layer.count("limits.kv_max_value_size"),
        txn_max_req_len: layer.count("limits.txn_max_req_len"),
    }
}

/// Reads a count. A negative count means the default of the option table.
fn count_or_default(layer: &Layer, key: &str) -> u64 {
    layer.count_or(key, Layer::defaults().count_or(key, 0))
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use base::limits;

    use super::super::dns::Soa;
    use super::*;

    fn load(hcl: &str) -> Result<Config, ConfigError> {
        let args = ["-data-dir=/x", "-node=n", "-hcl", hcl].map(str::to_owned);
        Config::load(&args)
    }

    #[test]
    fn defaults_are_read_from_the_option_table() {
        let config = load("").unwrap();
        assert_eq!(config.node_name, "n");
        assert_eq!(config.datacenter, "dc1");
        assert_eq!(config.domain, "consul");
        assert_eq!(config.bind_addr, IpAddr::V4(Ipv4Addr::LOCALHOST));
        assert_eq!(config.ports.http, Some(8500));
        assert_eq!(config.ports.dns, Some(8600));
        assert_eq!((config.ports.server, config.ports.serf_lan), (8300, 8301));
        assert_eq!(config.max_query_time, Duration::from_mins(10));
        assert_eq!(config.dns.udp_answer_limit, 3);
        assert_eq!(config.dns.soa, Soa { refresh: 3600, retry: 600, expire: 86400, min_ttl: 0 });
        assert_eq!(config.limits.kv_max_value_size, 524_288);
        assert!(!config.server && config.leave_on_terminate && !config.skip_leave_on_interrupt);
        assert!(config.warnings.is_empty());
    }

    /// The option table has the same defaults as text that [`limits`] has as numbers.
    #[test]
    fn defaults_equal_the_constants_in_limits() {
        let config = load("").unwrap();
        assert_eq!(config.default_query_time, limits::WAIT_DEFAULT);
        assert_eq!(config.max_query_time, limits::WAIT_MAX);
        assert_eq!(config.limits.kv_max_value_size, limits::VALUE_BYTES_MAX);
        assert_eq!(config.limits.http_max_conns_per_client, limits::HTTP_CONNECTIONS_A_CLIENT);
        assert_eq!(config.session_ttl_min, limits::SESSION_TTL_MIN);
    }

    #[test]
    fn blanks_around_the_node_name_are_cut_off() {
        let config = load(r#"node_name = " \tn1 \n""#).unwrap();
        assert_eq!((config.node_name.as_str(), config.warnings.len()), ("n1", 0));
        assert_eq!(load(r#"node_name = " a b ""#).unwrap().node_name, "a b");
        let error = load(r#"node_name = " ""#).unwrap_err();
        assert_eq!(error.to_string(), "node_name cannot be empty");
    }

    #[test]
    fn dev_mode_is_a_server_that_elects_itself() {
        let config = Config::load(&["-dev".to_owned()]).unwrap();
        assert!(config.dev && config.server && !config.bootstrap);
        assert_eq!(config.expect(), 1);
        assert_eq!(config.data_dir, None);
        assert!(!config.leave_on_terminate && config.skip_leave_on_interrupt);
        assert!(Config::load(&["-dev", "-bootstrap-expect=1"].map(str::to_owned)).is_ok());
    }

    #[test]
    fn invalid_values_are_refused_with_consuls_errors() {
        assert_eq!(Config::load(&[]).unwrap_err().to_string(), "data_dir cannot be empty");
        let table = [
            ("bootstrap_expect = 3", "'bootstrap_expect > 0' requires 'server = true'"),
            ("bootstrap = true", "'bootstrap = true' requires 'server = true'"),
            (
                "server = true\nbootstrap = true\nbootstrap_expect = 3",
                "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
            ),
            (
                "bootstrap_expect = -1",
                "bootstrap_expect cannot be -1. Must be greater than or equal to zero",
            ),
            (
                "datacenter = \"BAD x\"",
                "datacenter cannot be \"bad x\". Please use only [a-z0-9-_]",
            ),
            (
                "log_level = \"foo\"",
                "Invalid log level: foo. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]",
            ),
            ("ports { dns = 8500 }", "port 8500 of DNS is already configured for HTTP"),
            ("ports { server = -1 }", "ports.server cannot be -1: agents need this port"),
            ("retry_interval = \"0s\"", "retry_interval must be above 0s"),
            (
                "dns_config { service_ttl { web = \"x\" } }",
                "failed to parse flags-0.hcl: dns_config.service_ttl[web]: invalid duration \"x\": a \
                 number is missing",
            ),
        ];
        for (hcl, message) in table {
            assert_eq!(load(hcl).unwrap_err().to_string(), message, "{hcl}");
        }
    }
}
