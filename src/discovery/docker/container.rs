//! A container as the Docker Engine describes it, reduced to what a registration needs.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use base::model::CheckStatus;
use bollard::models::{
    ContainerInspectResponse, ContainerState, Health, HealthStatusEnum, PortBinding,
};
use container_dns::Sandbox;
use overlay::Connection;

use super::names::connection;

/// How long a container may take to end. `docker stop -t` may give it more time than its
/// configuration says, and a configuration may give it years.
const STOP_TIME: RangeInclusive<Duration> = Duration::from_mins(1)..=Duration::from_hours(1);

/// A container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Container {
    /// The whole id.
    pub(super) id: String,
    pub(super) name: String,
    /// The image as it was named when the container was created.
    pub(super) image: String,
    /// Environment variables, then labels. A later entry replaces an earlier one.
    pub(super) settings: Vec<(String, String)>,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) ports: BTreeMap<ContainerPort, Vec<Published>>,
    /// Whether the container runs and is neither paused nor about to be started again.
    pub(super) runs: bool,
    /// The result of the image's or the user's `HEALTHCHECK`; `None` if there is none.
    pub(super) health: Option<(CheckStatus, String)>,
    /// For a copy of a Compose service: whether the balancer sends it connections.
    pub(super) is_balanced_to: Option<bool>,
    /// For a copy of a service with `x-primary`: the tag of its role.
    pub(super) role: Option<&'static str>,
    /// Its connections to the networks in which it has names, by the id of the network.
    pub(super) connections: BTreeMap<String, Connection>,
    /// Its addresses in the networks of the cluster, by the name of the network.
    pub(super) addresses: BTreeMap<String, String>,
    /// The container's own network; `None` if it shares that of another container.
    pub(super) sandbox: Option<Sandbox>,
    /// Its `/etc/hosts`, unless a user has mounted another file there.
    pub(super) hosts_file: Option<PathBuf>,
    /// The first process of the container, as the Engine's host numbers it.
    pub(super) process: Option<i64>,
    /// The signal with which `docker stop` asks the container to end, as its number.
    pub(super) stop_signal: u8,
    /// How long the container may take to end after this signal.
    pub(super) stop_time: Duration,
}

/// A port inside a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ContainerPort {
    pub(super) number: u16,
    /// `tcp`, `udp` or `sctp`.
    pub(super) protocol: String,
}

/// A port of the host that leads to a port of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Published {
    /// The address of the host on which the port is open. Unspecified means all addresses.
    pub(super) address: String,
    pub(super) port: u16,
}

impl fmt::Display for ContainerPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol)
    }
}

impl ContainerPort {
    /// Parses Docker's form, such as `80/tcp`.
    fn parse(text: &str) -> Option<Self> {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        Some(Self { number: number.parse().ok()?, protocol: protocol.to_owned() })
    }
}

impl Container {
    /// Reads the Engine's answer to `docker inspect`. `is_of_cluster` says whether the network with
    /// this id is one that all hosts share.
    pub(super) fn new(
        found: ContainerInspectResponse,
        is_of_cluster: impl Fn(&str) -> bool,
    ) -> Self {
        let config = found.config.unwrap_or_default();
        let host = found.host_config.unwrap_or_default();
        // If the container shares the host's network, each of its ports is a port of the host.
        let is_host = host.network_mode.as_deref() == Some("host");
        let exposed = config.exposed_ports.iter().flatten();
        let exposed = exposed.filter_map(|port| ContainerPort::parse(port)).map(|port| {
            let open = Published { address: String::new(), port: port.number };
            (port, if is_host { vec![open] } else { Vec::new() })
        });
        let mut ports: BTreeMap<_, _> = exposed.collect();
        let network = found.network_settings.unwrap_or_default();
        let sandbox = network.sandbox_key.filter(|key| !key.is_empty()).map(|namespace| Sandbox {
            namespace: namespace.into(),
            resolv_conf: found.resolv_conf_path.unwrap_or_default().into(),
        });
        for (port, published) in sorted(network.ports) {
            let published = published.into_iter().flatten().filter_map(published_port).collect();
            ports.extend(ContainerPort::parse(&port).map(|port| (port, published)));
        }
        let name = found.name.unwrap_or_default().trim_start_matches('/').to_owned();
        let id = found.id.unwrap_or_default();
        let networks = sorted(network.networks);
        let addresses = networks.iter().filter_map(|(name, endpoint)| {
            let is_of_cluster = endpoint.network_id.as_deref().is_some_and(&is_of_cluster);
            let address = endpoint.ip_address.clone().filter(|address| !address.is_empty());
            address.filter(|_| is_of_cluster).map(|address| (name.clone(), address))
        });
        let addresses: BTreeMap<_, _> = addresses.collect();
        let labels = sorted(config.labels);
        if ports.is_empty() && labels.contains_key(COPY_LABEL) {
            ports.extend([no_port(!addresses.is_empty())]);
        }
        let connections = networks.into_iter().filter_map(|(network, settings)| {
            let network_id = settings.network_id.clone()?;
            let (own, is_of_cluster) = ([name.as_str(), short_id(&id)], is_of_cluster(&network_id));
            Some((network_id, connection(network, settings, &own, is_of_cluster)?))
        });
        let connections = connections.collect();
        let variables = config.env.into_iter().flatten();
        let variables = variables.filter_map(|variable| {
            variable.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        });
        let state = found.state.unwrap_or_default();
        let health = state.health.as_ref().and_then(|found| health(&id, found));
        let hosts_file = found.hosts_path.map(PathBuf::from);
        Self {
            hosts_file: hosts_file.filter(|path| path.ends_with(format!("containers/{id}/hosts"))),
            id,
            name,
            connections,
            addresses,
            image: config.image.unwrap_or_default(),
            settings: variables.chain(labels.clone()).collect(),
            labels,
            ports,
            runs: runs(&state),
            health,
            is_balanced_to: None,
            role: None,
            sandbox,
            process: state.pid.filter(|process| *process > 0),
            stop_time: Duration::from_secs(config.stop_timeout.unwrap_or(0).unsigned_abs())
                .clamp(*STOP_TIME.start(), *STOP_TIME.end()),
            stop_signal: signal_number(config.stop_signal.as_deref().unwrap_or_default()),
        }
    }

    /// Whether it is a copy of a Compose service in a network of the cluster.
    pub(super) fn is_behind_balancer(&self) -> bool {
        self.labels.contains_key(COPY_LABEL) && !self.addresses.is_empty()
    }

    /// The first twelve characters of the id, which Docker's own lists show.
    pub(super) fn short_id(&self) -> &str {
        short_id(&self.id)
    }
}

/// The label of the containers that Portolan runs for Compose projects.
pub(super) const COPY_LABEL: &str = "portolan.instance";

/// Each copy of a Compose service is in the catalog. One without ports has the port 0, at its own address
/// or else at that of the host.
fn no_port(has_address: bool) -> (ContainerPort, Vec<Published>) {
    let at_host = (!has_address).then(|| Published { address: String::new(), port: 0 });
    (ContainerPort { number: 0, protocol: "tcp".to_owned() }, at_host.into_iter().collect())
}

/// The first twelve characters of a container's id.
pub(super) fn short_id(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

fn runs(state: &ContainerState) -> bool {
    let is = |value: Option<bool>| value == Some(true);
    is(state.running) && !is(state.paused) && !is(state.restarting)
}

/// A container without a health check has the status `none`, or no status at all.
fn health(id: &str, health: &Health) -> Option<(CheckStatus, String)> {
    let status = match health.status? {
        HealthStatusEnum::HEALTHY => CheckStatus::Passing,
        HealthStatusEnum::UNHEALTHY if base::pauses::is_excused(id) => CheckStatus::Passing,
        HealthStatusEnum::STARTING | HealthStatusEnum::UNHEALTHY => CheckStatus::Critical,
        HealthStatusEnum::NONE | HealthStatusEnum::EMPTY => return None,
    };
    let last = health.log.iter().flatten().next_back();
    let output = last.and_then(|result| result.output.clone());
    let starting = health.status == Some(HealthStatusEnum::STARTING);
    let text = if starting { agent::HEALTH_STARTING } else { "" };
    Some((status, output.filter(|output| !output.is_empty()).unwrap_or_else(|| text.to_owned())))
}

fn published_port(binding: PortBinding) -> Option<Published> {
    let port = binding.host_port?.parse().ok()?;
    Some(Published { address: binding.host_ip.unwrap_or_default(), port })
}

fn sorted<V>(map: Option<impl IntoIterator<Item = (String, V)>>) -> BTreeMap<String, V> {
    map.into_iter().flatten().collect()
}

/// The number of a signal that an image names: `SIGQUIT`, `QUIT` or `3`. The default is SIGTERM.
fn signal_number(name: &str) -> u8 {
    const TERMINATE: u8 = 15;
    let name = name.to_ascii_uppercase();
    match name.strip_prefix("SIG").unwrap_or(&name) {
        "HUP" => 1,
        "INT" => 2,
        "QUIT" => 3,
        "KILL" => 9,
        "USR1" => 10,
        "USR2" => 12,
        "WINCH" => 28,
        "RTMIN+3" => 37,
        number => number.parse().unwrap_or(TERMINATE),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn container(json: &str) -> Container {
        Container::new(serde_json::from_str(json).unwrap(), |network| network == "5170")
    }

    #[test]
    fn the_answer_of_an_engine_is_read() {
        let found = container(
            r#"{"Id": "0123456789abcdef", "Name": "/web-1",
                "State": {"Status": "running", "Running": true, "Paused": false,
                    "Health": {"Status": "healthy", "FailingStreak": 0, "Log": [
                        {"Start": "2026-12-20T10:00:00Z", "ExitCode": 0, "Output": "fine"}]}},
                "HostConfig": {"NetworkMode": "shop_default"},
                "Config": {"Image": "nginx:1.27", "Env": ["SERVICE_NAME=web", "EMPTY=", "BARE"],
                    "Labels": {"SERVICE_TAGS": "a"}, "StopSignal": "SIGQUIT",
                    "StopTimeout": 9223372036854775807,
                    "ExposedPorts": {"80/tcp": {}, "443/tcp": {}}},
                "ResolvConfPath": "/var/lib/docker/containers/0123456789abcdef/resolv.conf",
                "NetworkSettings": {"SandboxKey": "/var/run/docker/netns/0d9c", "Ports": {"80/tcp": [
                    {"HostIp": "0.0.0.0", "HostPort": "32768"}, {"HostIp": "::", "HostPort": "32768"}]},
                    "Networks": {"shop": {"NetworkID": "5170", "IPAddress": "10.128.0.5"},
                        "new": {"NetworkID": "5170", "IPAddress": ""},
                        "bridge": {"NetworkID": "b41d", "IPAddress": "172.17.0.2"}}}}"#,
        );
        assert_eq!((found.short_id(), found.name.as_str()), ("0123456789ab", "web-1"));
        let settings = [("SERVICE_NAME", "web"), ("EMPTY", ""), ("SERVICE_TAGS", "a")];
        assert_eq!(found.settings, settings.map(|(name, value)| (name.into(), value.into())));
        assert_eq!(found.health, Some((CheckStatus::Passing, "fine".to_owned())));
        assert!(found.runs);
        assert_eq!((found.stop_signal, found.stop_time), (3, Duration::from_hours(1)));
        let sandbox = found.sandbox.as_ref().unwrap();
        assert_eq!(sandbox.namespace, Path::new("/var/run/docker/netns/0d9c"));
        assert!(sandbox.resolv_conf.ends_with("0123456789abcdef/resolv.conf"));
        let addresses = [("shop".to_owned(), "10.128.0.5".to_owned())];
        assert_eq!(found.addresses, addresses.into(), "only networks of the cluster count");
        let ports: Vec<_> = found.ports.iter().map(|(port, at)| (port.to_string(), at)).collect();
        let open = |address: &str| Published { address: address.to_owned(), port: 32768 };
        assert_eq!(ports[0], ("80/tcp".to_owned(), &vec![open("0.0.0.0"), open("::")]));
        assert_eq!(ports[1], ("443/tcp".to_owned(), &Vec::new()));
    }

    #[test]
    fn a_copy_of_a_compose_service_needs_no_port_to_be_a_service() {
        let places = |labels: &str, address: &str| {
            let found = container(&format!(
                r#"{{"Name": "/p-job-1", "Config": {{"Image": "job", "Labels": {{{labels}}}}},
                    "NetworkSettings": {{"Networks":
                        {{"p": {{"NetworkID": "5170", "IPAddress": "{address}"}}}}}}}}"#
            ));
            let services = crate::service::services(&found, &crate::Options::default());
            let services = services.into_iter().map(|(_, found)| found.unwrap().service);
            services.map(|it| format!("{} {}:{}", it.name, it.address, it.port)).collect::<Vec<_>>()
        };
        let copy = r#""portolan.instance": "p-job-1""#;
        assert_eq!(places(copy, "10.128.0.5"), ["job 10.128.0.5:0"]);
        assert_eq!(places(copy, ""), ["job :0"]);
        assert_eq!(places("", "10.128.0.5"), [""; 0]);
    }

    #[test]
    fn ports_of_the_hosts_network_are_published() {
        let found = container(
            r#"{"HostConfig": {"NetworkMode": "host"}, "State": {"Running": true, "Paused": true},
                "Config": {"ExposedPorts": {"53/udp": {}}}}"#,
        );
        let (port, published) = found.ports.first_key_value().unwrap();
        assert_eq!((port.to_string().as_str(), published[0].port), ("53/udp", 53));
        assert!(!found.runs, "a paused container can't answer");
        assert_eq!((found.health, found.stop_signal), (None, 15));
    }
}
