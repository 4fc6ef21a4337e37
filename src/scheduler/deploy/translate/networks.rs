//! Networks, links, and what a service shares with other containers.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use compose::{Ipam, IpamPool, ServiceNetwork};
use fleet_types::template::Endpoint;
use fleet_types::{Network, Presence, labels};
use ipnet::IpNet;
use netspec::NetworkOptions;
use serde_json::{Map, Value};

use super::draft::{Draft, Result, is_global, object};

/// The networks that every Engine has. Containers have no names in them.
const BUILT_IN: [&str; 4] = ["host", "none", "bridge", "default"];
const BRIDGE_NAME: &str = "com.docker.network.bridge.name";
/// Swarm's option for a network whose packets are encrypted.
const ENCRYPTED: &str = "encrypted";
const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";

impl Draft<'_> {
    pub(super) fn add_namespaces(&mut self) -> Result {
        let service = self.service;
        for (key, field, mode, what) in [
            ("network_mode", "NetworkMode", &service.network_mode, "network"),
            ("pid", "PidMode", &service.pid, "processes"),
            ("ipc", "IpcMode", &service.ipc, "shared memory"),
        ] {
            let mode = match mode.split_once(':') {
                Some((kind @ ("service" | "container"), other)) => {
                    format!("container:{}", self.attach(key, kind == "service", other, what)?)
                }
                _ => mode.clone(),
            };
            if mode == "host" {
                self.use_host(format!("uses the host's {what}"));
            }
            if !mode.is_empty() {
                self.host.insert(field.to_owned(), mode.into());
            }
        }
        for entry in &service.volumes_from {
            let container = entry.strip_prefix("container:");
            let rest = container.unwrap_or(entry);
            let (other, access) = rest.split_once(':').unwrap_or((rest, "rw"));
            let name = self.attach("volumes_from", container.is_none(), other, "volumes")?;
            self.push("VolumesFrom", format!("{name}:{access}"));
        }
        Ok(())
    }

    /// Places the service with a container whose `what` it uses, and returns that container's name.
    fn attach(&mut self, key: &str, is_service: bool, other: &str, what: &str) -> Result<String> {
        let first = |name: &str, service: &compose::Service| match service.container_name.as_str() {
            "" => format!("{}-{name}-1", self.project.name),
            chosen => chosen.to_owned(),
        };
        let found = self.others().into_iter().find(|(name, service)| {
            if is_service { *name == other } else { first(name, service) == other }
        });
        let reason = format!("uses the {what} of {other}");
        let Some((name, service)) = found else {
            if is_service {
                return Err(self.refuse(key, &format!("{key} names no other service: {other}")));
            }
            self.use_host(reason);
            return Ok(other.to_owned());
        };
        if is_global(service) || self.record.is_global {
            let why = format!("{key} can't tie a global service to another one; use a network");
            return Err(self.refuse(key, &why));
        }
        let container = first(name, service);
        self.record.placement.with.insert(name.to_owned(), reason);
        if self.project.has_active_profile(service) {
            self.record.depends_on.entry(name.to_owned()).or_default().is_attached = true;
        }
        Ok(container)
    }

    pub(super) fn add_networks(&mut self) -> Result {
        let service = self.service;
        let mut joined: Vec<_> = service
            .networks
            .iter()
            .map(|(key, settings)| (key, settings.clone().unwrap_or_default()))
            .collect();
        joined.sort_by_key(|(_, settings)| Reverse(settings.priority));
        let mut mode = service.network_mode.clone();
        for (key, settings) in &joined {
            let (network, is_external) = self.add_network(key)?;
            if !BUILT_IN.contains(&network.as_str()) {
                let names =
                    settings.aliases.iter().cloned().chain([self.name.to_owned()]).collect();
                let fixed = [&settings.ipv4_address, &settings.ipv6_address];
                let fixed = fixed.iter().filter_map(|address| address.parse().ok()).collect();
                self.record.reach.networks.insert(network.clone(), Presence { names, fixed });
                let settings = self.endpoint(key, settings)?;
                self.template.endpoints.push(Endpoint { network, is_external, settings });
            } else if joined.len() == 1 {
                mode = network;
            } else {
                let why = format!("the network {network} can't be combined with others");
                return Err(self.refuse("networks", &why));
            }
        }
        if let Some(main) = self.template.endpoints.first() {
            self.host.insert("NetworkMode".to_owned(), main.network.as_str().into());
            return Ok(());
        }
        self.add_mode(if mode.is_empty() { "none" } else { &mode })
    }

    /// Handles a service that joins no network of the file.
    fn add_mode(&mut self, mode: &str) -> Result {
        let service = self.service;
        self.host.entry("NetworkMode").or_insert(mode.into());
        let is_bridge = matches!(mode, "bridge" | "default");
        let is_named = !BUILT_IN.contains(&mode) && !mode.contains(':');
        if mode == "host" {
            self.use_host("uses the host's network".to_owned());
        } else if is_named {
            self.add_external(mode);
        }
        if is_named || (is_bridge && !service.mac_address.is_empty()) {
            let links = if is_named { self.links() } else { Vec::new() };
            let settings = object! { "MacAddress": service.mac_address, "Links": links };
            let network = if is_named { mode } else { "bridge" }.to_owned();
            self.template.endpoints.push(Endpoint { network, is_external: true, settings });
        } else if !service.mac_address.is_empty() {
            let why = format!("mac_address can't be combined with network_mode: {mode}");
            return Err(self.refuse("mac_address", &why));
        }
        let own = service.links.iter().map(|link| ("links", link));
        let links = own.chain(service.external_links.iter().map(|link| ("external_links", link)));
        for (key, link) in links.filter(|_| !is_named) {
            if is_bridge {
                // Docker's default network exists on each host by itself.
                let (other, alias) = link.split_once(':').unwrap_or((link, link));
                let container = self.attach(key, key == "links", other, "address")?;
                self.push("Links", format!("{container}:{alias}"));
            } else {
                self.warn(key, &format!("{key} gives no names with network_mode: {mode}"));
            }
        }
        Ok(())
    }

    /// The alias of a link stands for the service's name, and so for its copies on all hosts.
    fn links(&self) -> Vec<String> {
        let all = self.service.links.iter().chain(&self.service.external_links);
        let with_alias = |link: &&String| link.split_once(':').is_some_and(|(a, b)| a != b);
        all.filter(with_alias).cloned().collect()
    }

    fn endpoint(&self, key: &str, settings: &ServiceNetwork) -> Result<Map<String, Value>> {
        let ServiceNetwork {
            aliases,
            driver_opts,
            gw_priority,
            interface_name,
            ipv4_address,
            ipv6_address,
            link_local_ips,
            mac_address,
            priority: _, // it has decided the order
        } = settings;
        let bad = |why: &str| self.refuse(&format!("networks.{key}"), why);
        parse::<Ipv4Addr>(ipv4_address).map_err(|()| bad("ipv4_address is no IPv4 address"))?;
        parse::<Ipv6Addr>(ipv6_address).map_err(|()| bad("ipv6_address is no IPv6 address"))?;
        let is_main = self.template.endpoints.is_empty();
        let of_service = if is_main { self.service.mac_address.as_str() } else { "" };
        if !of_service.is_empty() && !mac_address.is_empty() && of_service != mac_address {
            return Err(bad(
                "the service and its first network have different values of mac_address",
            ));
        }
        let mut names = Vec::new();
        if !self.is_one_off() || self.context.one_off_has_aliases {
            names.extend([self.name].into_iter().chain(aliases.iter().map(String::as_str)));
        }
        let mut options = driver_opts.clone();
        if !interface_name.is_empty() {
            options.insert(INTERFACE_NAME.to_owned(), interface_name.clone());
        }
        let addresses = object! {
            "IPv4Address": ipv4_address,
            "IPv6Address": ipv6_address,
            "LinkLocalIPs": link_local_ips,
        };
        Ok(object! {
            "Aliases": names,
            "Links": self.links(),
            "IPAMConfig": addresses,
            "MacAddress": if mac_address.is_empty() { of_service } else { mac_address },
            "DriverOpts": options,
            "GwPriority": gw_priority,
        })
    }

    fn add_external(&mut self, name: &str) {
        let network = Network { is_external: true, ..Network::default() };
        self.whole.deployment.networks.entry(name.to_owned()).or_insert(network);
        self.record.placement.external_networks.insert(name.to_owned());
    }

    /// Adds a network to the deployment. Returns its full name, and whether it is external.
    fn add_network(&mut self, key: &str) -> Result<(String, bool)> {
        let compose::Network {
            name,
            driver,
            driver_opts,
            ipam: Ipam { driver: ipam_driver, config, options: ipam },
            external,
            internal,
            attachable,
            labels: mut all_labels,
            enable_ipv4,
            enable_ipv6,
            extensions: _,
        } = self.project.networks.get(key).cloned().unwrap_or_default();
        let name = if name.is_empty() { format!("{}_{key}", self.project.name) } else { name };
        if BUILT_IN.contains(&name.as_str()) {
            return Ok((name, true));
        } else if external {
            self.add_external(&name);
            return Ok((name, true));
        }
        let at = |field: &str| format!("networks.{key}.{field}");
        let cure = "create the network with `docker network create`, and mark it as external";
        if !["", "bridge", "overlay", netspec::DRIVER].contains(&driver.as_str()) {
            let why = format!("a network of the fleet can't have the driver {driver}; {cure}");
            return Err(self.refuse_top(&at("driver"), &why));
        } else if !["", "default", netspec::DRIVER].contains(&ipam_driver.as_str()) {
            let why = format!("Portolan assigns the addresses, not {ipam_driver}; {cure}");
            return Err(self.refuse_top(&at("ipam.driver"), &why));
        } else if enable_ipv4 == Some(false) {
            return Err(self.refuse_top(&at("enable_ipv4"), "each container has an IPv4 address"));
        }
        all_labels.insert(labels::COMPOSE_PROJECT.to_owned(), self.project.name.clone());
        all_labels.insert(labels::COMPOSE_NETWORK.to_owned(), key.to_owned());
        all_labels.insert(labels::COMPOSE_VERSION.to_owned(), labels::REFERENCE_VERSION.to_owned());
        let mut options =
            NetworkOptions { internal, attachable, ipam, ..NetworkOptions::default() };
        (options.labels, options.driver) = (all_labels, driver_opts);
        if options.driver.remove(BRIDGE_NAME).is_some() {
            let what = format!("{BRIDGE_NAME} has no effect: a host has no bridge in this network");
            self.warn_top(&at("driver_opts"), &what);
        }
        if options.driver.remove(ENCRYPTED).is_some_and(|value| value != "false")
            && !self.context.is_traffic_encrypted
        {
            let why = "a network can't be encrypted alone; \"portolan secure --traffic\" encrypts all of them";
            return Err(self.refuse_top(&at("driver_opts"), why));
        }
        let mut network =
            Network { has_ipv6: enable_ipv6 == Some(true), options, ..Network::default() };
        for (index, pool) in config.iter().enumerate() {
            let key = at(&format!("ipam.config.{index}"));
            add_pool(&mut network, pool).map_err(|why| self.refuse_top(&key, why))?;
        }
        // The server compares the MTU with what the hosts can carry.
        let checked = network.options.validate_driver(network.has_ipv6, u16::MAX.into());
        checked.map_err(|why| self.refuse_top(&at("driver_opts"), &why.to_string()))?;
        self.whole.deployment.networks.insert(name.clone(), network);
        Ok((name, false))
    }
}

fn add_pool(network: &mut Network, pool: &IpamPool) -> std::result::Result<(), &'static str> {
    let IpamPool { subnet, gateway, ip_range, aux_addresses } = pool;
    let subnet = parse::<IpNet>(subnet).map_err(|()| "subnet must look like 10.5.0.0/24")?;
    let gateway = parse::<IpAddr>(gateway).map_err(|()| "gateway must be an IP address")?;
    let range = parse::<IpNet>(ip_range).map_err(|()| "ip_range must look like 10.5.0.0/25")?;
    match subnet {
        Some(IpNet::V4(subnet)) if network.subnet.is_none() => {
            network.subnet = Some(subnet.trunc());
        }
        // As in Docker, the prefix counts only together with `enable_ipv6`.
        Some(IpNet::V6(_)) if !network.has_ipv6 => return Ok(()),
        Some(IpNet::V6(subnet)) if network.ipv6.is_none() => network.ipv6 = Some(subnet.trunc()),
        Some(_) => return Err("a network has at most one subnet for each version of IP"),
        None => {}
    }
    match gateway {
        Some(IpAddr::V4(gateway)) => network.options.gateway = Some(gateway),
        Some(IpAddr::V6(gateway)) => network.options.ipv6_gateway = Some(gateway),
        None => {}
    }
    match range {
        Some(IpNet::V4(range)) => network.options.range = Some(range.trunc()),
        Some(IpNet::V6(_)) => return Err("ip_range works only for IPv4; remove it"),
        None => {}
    }
    for (name, address) in aux_addresses {
        let Ok(address) = address.parse() else { return Err("aux_addresses works only for IPv4") };
        network.options.reserved.insert(name.clone(), address);
    }
    Ok(())
}

/// An empty text is an absent key.
fn parse<T: FromStr>(text: &str) -> std::result::Result<Option<T>, ()> {
    if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(drop) }
}
