//! Learns the settings of the Engine that concern networks, and reports those that don't hold.
//!
//! The Engine is asked, because `daemon.json` lacks its flags and may have changed since its start. It reports its
//! `default-network-opts` only as options of a new network. So the agent creates and removes one that is only
//! a configuration, without an interface or a subnet.
//!
//! # The options of the Engine
//!
//! The manual lists the options that behave differently in a cluster. These are the others.
//!
//! - `userland-proxy` and `userland-proxy-path` apply. Without the proxy, two firewall rules let containers reach their host's ports.
//! - `userns-remap` applies. The `uid` and `gid` of secrets and configs are those inside the container, and volumes keep their owners
//!   when they move.
//! - `default-address-pools`, `allow-direct-routing` and `bridge-accept-fwmark` apply to `docker_gwbridge`. `status` reports an overlay
//!   network with a /16 outside of the pools.
//! - `iptables` and `ip6tables` apply to Docker's own rules.
//! - `ip-forward` and `ip-forward-no-drop` apply. `status` reports a host that has published ports and forwards no packets.
//! - Docker applies `ip`, `mtu`, `icc`, `ip-masq`, `ipv6`, `bridge`, `bip`, `bip6`, `fixed-cidr*` and `default-gateway*` only to its
//!   default bridge, so they affect only containers with `network_mode: bridge`.
//! - `dns*`, `resolv-conf` and `host-gateway-ip*` apply, because the agent answers only the names of the cluster.
//! - `log-driver` and `log-opts` apply, except to the ingress proxy. `json-file` without a `max-size` is rotated.
//! - The options for runtimes, `init`, ulimits, shared memory, cgroups, seccomp, SELinux, CDI, NRI, `live-restore` and
//!   `shutdown-timeout` apply, because the host's Engine creates and runs each container.
//! - The options for registries, proxies, builds and storage apply, because the Engines pull, build and store the images.
//! - `hosts`, `group`, `tls*`, `authorization-plugins` and `min-api-version` apply to the agent as to any other client.
//! - `labels`, `node-generic-resources`, `swarm-*`, `network-control-plane-mtu` and `network-diagnostic-port` concern only Docker
//!   Swarm.
//! - The options for the daemon's log, metrics, pid file and containerd concern only the Engine's own process.
//!
//! The defaults `enable_icc=false`, `enable_ipv4=false` and `enable_ipv6=true` for bridges don't apply to overlay networks. `status` names
//! each network that doesn't set the option itself. It also names a host with Engine 29.0.0 to 29.0.2.

use std::time::SystemTime;

use agent::engine_error;
use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{Network, NetworkCreateRequest, SystemInfo};
use ipnet::Ipv4Net;
use overlay::{DRIVER, HOST_BINDING, NetworkRecord, Overlay, Problem};

use super::follow::ask;
use super::gateway::{self, ICC, IPV4, IPV6, Options, options_of};
use crate::process::engine_start;

const PROBE: &str = "portolan-defaults-probe";
/// The bridge of the proxy for `x-ingress`.
const INGRESS: &str = "portolan-ingress";
/// The first Engine with `default-network-opts`.
const HAS_DEFAULTS: [u32; 3] = [24, 0, 0];
/// These Engines unlock a mutex that they have not locked. Source: moby, pull request 51558.
const CRASHING: std::ops::Range<[u32; 3]> = [29, 0, 0]..[29, 0, 3];
/// The switches that a network of the cluster takes from no default, each with its value there.
const FIXED: [(&str, bool); 3] = [(ICC, true), (IPV4, true), (IPV6, false)];

/// What changes when the Engine starts again: the time of its pid file, and the id of its default bridge.
type Run = (Option<SystemTime>, Option<String>);

/// The settings of the Engine, which are read once after each of its starts.
#[derive(Default)]
pub(super) struct Daemon {
    run: Option<Run>,
    info: Box<SystemInfo>,
    for_bridges: Options,
    for_plugin: Options,
}

impl Daemon {
    /// Makes the settings hold, and returns what is still wrong. `listed` are the Engine's networks.
    pub(super) async fn apply(
        &mut self,
        engine: &Docker,
        overlay: &Overlay,
        listed: &[Network],
    ) -> Vec<Problem> {
        let named = |name| listed.iter().find(|network| network.name.as_deref() == Some(name));
        let run = Some((engine_start(), named("bridge").and_then(|network| network.id.clone())));
        let (host, records) = (overlay.host(), overlay.networks().unwrap_or_default());
        if self.run != run
            && let Err(error) = self.read(engine, named(PROBE).is_some()).await
        {
            let why = engine_error(&error);
            return vec![Problem {
                problem: format!(
                    "The default-network-opts of Docker on {host} can't be read, and may not hold: {why}."
                ),
                cure: "The agent tries again every ten seconds.".to_owned(),
            }];
        }
        self.run = run;
        let mut problems = self.problems(host, &records);
        if !records.is_empty() {
            problems.extend(gateway::keep(engine, overlay, listed, &self.for_bridges).await);
        }
        overlay.set_bridge_defaults(&self.for_bridges);
        let firewall =
            self.info.firewall_backend.as_ref().and_then(|firewall| firewall.driver.as_ref());
        problems.extend(
            overlay.allow_hairpin(firewall.is_some_and(|name| name.starts_with("nftables"))).await,
        );
        problems
            .extend(named(INGRESS).and_then(|network| closed_ingress(host, &options_of(network))));
        problems
    }

    async fn read(&mut self, engine: &Docker, has_old_probe: bool) -> Result<(), Error> {
        *self = Self { info: Box::new(ask(engine.info()).await?), ..Self::default() };
        if has_old_probe {
            ask(engine.remove_network(PROBE)).await?;
        }
        if self.version().is_none_or(|version| version >= HAS_DEFAULTS) {
            self.for_bridges = defaults(engine, "bridge").await?;
            self.for_plugin = defaults(engine, DRIVER).await?;
        }
        Ok(())
    }

    fn version(&self) -> Option<[u32; 3]> {
        let mut parts =
            self.info.server_version.as_ref()?.split(|letter: char| !letter.is_ascii_digit());
        let mut next = || parts.next()?.parse().ok();
        Some([next()?, next()?, next()?])
    }

    fn problems(&self, host: &str, records: &[NetworkRecord]) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |what: &str, cure: &str| {
            problems.push(Problem {
                problem: format!("Docker on {host} {what}."),
                cure: cure.to_owned(),
            });
        };
        if let Some([major, minor, patch]) =
            self.version().filter(|version| CRASHING.contains(version))
        {
            let what = format!(
                "has version {major}.{minor}.{patch}, which can crash when a container leaves a network of the cluster"
            );
            add(&what, "Upgrade it to 29.0.3 or later.");
        }
        if self.info.security_options.iter().flatten().any(|option| option == "name=rootless") {
            add(
                "is rootless, so its containers can't join networks of the cluster",
                "Use an Engine that runs as root.",
            );
        }
        if !self.for_plugin.is_empty() {
            let what = format!(
                "has default-network-opts for the driver {DRIVER}, which other hosts don't apply"
            );
            add(&what, "Set them for the driver bridge, or as options of each network.");
        }
        let mut records = records.iter().filter(|record| !record.name.is_empty());
        for (option, fixed) in
            FIXED.into_iter().filter(|(option, _)| self.for_bridges.contains_key(*option))
        {
            let is_chosen = |record: &NetworkRecord| {
                record.options().driver.contains_key(option)
                    || option == IPV6 && record.ipv6.is_some()
            };
            if let Some(NetworkRecord { name, .. }) =
                records.clone().find(|record| !is_chosen(record))
            {
                let what = format!(
                    "has {option}={} in default-network-opts, which doesn't hold in the network {name}",
                    !fixed
                );
                add(
                    &what,
                    &format!(
                        "To accept that, create the network with the option {option}={fixed}."
                    ),
                );
            }
        }
        let pools = self.info.default_address_pools.iter().flatten();
        let pools: Vec<Ipv4Net> =
            pools.filter_map(|pool| pool.base.as_ref()?.parse().ok()).collect();
        // The cluster chooses subnets of this size, so any other one is the user's choice.
        let is_outside = |subnet: &Ipv4Net| {
            subnet.prefix_len() == 16 && !pools.iter().any(|pool| pool.contains(subnet))
        };
        if let Some(NetworkRecord { name, subnet, .. }) =
            records.find(|record| !pools.is_empty() && is_outside(&record.subnet))
        {
            let what = format!(
                "has default-address-pools, which don't hold for the network {name} ({subnet})"
            );
            add(
                &what,
                "Create the network with a subnet of your choice that is smaller than a /16.",
            );
        }
        problems
    }
}

/// The options that the Engine gives to a new network of this driver, without switches that change nothing.
async fn defaults(engine: &Docker, driver: &str) -> Result<Options, Error> {
    let request = NetworkCreateRequest {
        name: PROBE.to_owned(),
        driver: Some(driver.to_owned()),
        config_only: Some(true),
        ..NetworkCreateRequest::default()
    };
    let id = ask(engine.create_network(request)).await?.id;
    let probe = ask(engine.inspect_network(&id, None)).await?;
    ask(engine.remove_network(&id)).await?;
    let mut options: Options = probe.options.into_iter().flatten().collect();
    // Some Engines move this one out of the options.
    options.extend(
        probe.enable_ipv6.filter(|is_on| *is_on).map(|_| (IPV6.to_owned(), "true".to_owned())),
    );
    options.retain(|name, value| {
        !FIXED.contains(&(name.as_str(), value.starts_with(['1', 't', 'T'])))
    });
    Ok(options)
}

/// The proxy has an ordinary bridge, so the default address applies to its ports.
fn closed_ingress(host: &str, options: &Options) -> Option<Problem> {
    let address = options.get(HOST_BINDING)?.parse().ok().filter(std::net::IpAddr::is_loopback)?;
    Some(Problem {
        problem: format!(
            "The ingress on {host} listens only on {address}, which is Docker's default host_binding_ipv4."
        ),
        cure: format!(
            "To open it, stop the agent on {host}, run this, and start the agent: docker rm -f {INGRESS}; docker network rm \
             {INGRESS}; docker network create -o {HOST_BINDING}=0.0.0.0 {INGRESS}"
        ),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_setting_that_does_not_hold_is_named() {
        let pool = |base| json!({"DefaultAddressPools": [{"Base": base, "Size": 24}]});
        let network = json!({"name": "shop", "number": 7, "subnet": "172.27.0.0/16", "host": "h1",
            "options": {"driver": {IPV6: "false"}}});
        let records = [from_value(network).unwrap()];
        for (info, defaults, expected) in [
            (json!({"ServerVersion": "28.5.2+dfsg4"}), json!({HOST_BINDING: "127.0.0.1"}), None),
            (json!({"ServerVersion": "29.0.0-rc.1"}), json!({}), Some("can crash")),
            (json!({"ServerVersion": "29.0.2"}), json!({}), Some("29.0.2")),
            (json!({"ServerVersion": "29.0.3"}), json!({}), None),
            (json!({"SecurityOptions": ["name=rootless"]}), json!({}), Some("rootless")),
            (pool("172.16.0.0/12"), json!({}), None),
            (pool("10.10.0.0/16"), json!({}), Some("default-address-pools")),
            (json!({}), json!({ICC: "false"}), Some("enable_icc=false")),
            (json!({}), json!({IPV6: "true"}), None),
        ] {
            let (info, for_bridges) = (from_value(info).unwrap(), from_value(defaults).unwrap());
            let found = Daemon { info, for_bridges, ..Daemon::default() }.problems("h1", &records);
            assert_eq!(found.len(), expected.iter().count(), "{expected:?}: {found:?}");
            assert!(expected.is_none_or(|text| found[0].problem.contains(text)), "{found:?}");
        }
    }

    #[test]
    fn an_ingress_on_loopback_is_named() {
        let at = |address: &str| {
            closed_ingress("h1", &[(HOST_BINDING.to_owned(), address.to_owned())].into())
        };
        assert!(at("127.0.0.1").is_some() && at("192.0.2.1").is_none());
    }
}
