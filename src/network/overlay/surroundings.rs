//! What each host has besides the networks of the cluster, and what is wrong with them there.
//!
//! A host publishes this under its lease. Nobody follows these keys: they are read when a network is
//! created, so that it takes no subnet and no name that a host has, and for `status`.
//!
//! Once the cluster has a network, each host reports up to 256 kernel routes and 256 network names every ten seconds.
//! Only a route to less than a /9 counts as a conflict. `network check` reports conflicts too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::net::Ipv4Addr;

use client::Collection;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::check::Problem;
use super::directory::{Directory, Result};
use super::filter;
use super::host::Overlay;
use super::layout::DIVIDED_LENGTH_MAX;
use super::options::NetworkOptions;
use super::records::NetworkRecord;
use super::subnets::{self, Taken};

/// The network, and its interface, through which Docker connects containers to the outside.
pub const DOCKERS_GATEWAY: &str = "docker_gwbridge";
/// The routes of this host. Source: proc_net(5).
const ROUTES: &str = "/proc/net/route";
/// Maximum number of routes, of names and of problems that a host publishes.
const ITEMS_MAX: usize = 256;

/// What a host publishes. The field names are part of the stored format.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Surroundings {
    /// The subnets that it has routes to, each with the interface.
    routes: BTreeMap<Ipv4Net, String>,
    /// The names of the other networks of its container engine.
    networks: BTreeSet<String>,
    problems: Vec<Problem>,
}

/// What a new network can't have, because a host has it.
pub(super) struct Occupied {
    pub(super) subnets: Vec<Taken>,
    /// The names of networks, each with a host that has it.
    pub(super) names: BTreeMap<String, String>,
}

/// The subnets that this host has routes to, each with the interface.
pub fn routes() -> BTreeMap<Ipv4Net, String> {
    let Ok(file) = File::open(ROUTES) else { return BTreeMap::new() };
    // Docker creates this network anew, with another subnet, if it is removed while it is not used.
    let ports = fs::read_dir(format!("/sys/class/net/{DOCKERS_GATEWAY}/brif"));
    let is_gateway_idle = ports.is_ok_and(|mut ports| ports.next().is_none());
    let lines = BufReader::new(file).lines().map_while(std::result::Result::ok);
    let routes = lines.filter_map(|line| parse_route(&line));
    let routes = routes.filter(|(_, link)| !(is_gateway_idle && link == DOCKERS_GATEWAY));
    routes.take(ITEMS_MAX).collect()
}

/// `None` for a route that leads nowhere, or that is so wide that it says nothing about a subnet.
fn parse_route(line: &str) -> Option<(Ipv4Net, String)> {
    let fields: Vec<_> = line.split_ascii_whitespace().collect();
    let [link, destination, _, _, _, _, _, mask, ..] = fields.as_slice() else { return None };
    let address = |text| u32::from_str_radix(text, 16).ok().map(|it| it.to_ne_bytes().into());
    let (destination, mask): (Ipv4Addr, Ipv4Addr) = (address(destination)?, address(mask)?);
    let subnet = Ipv4Net::with_netmask(destination, mask).ok()?;
    let counts = *link != "*" && subnet.prefix_len() > subnets::POOL.prefix_len();
    counts.then(|| (subnet, (*link).to_owned()))
}

/// Whether hosts with an earlier version would drop something of a network.
pub(super) fn needs_this_version(subnet: Ipv4Net, options: &NetworkOptions) -> bool {
    subnet.prefix_len() > DIVIDED_LENGTH_MAX || !options.has_effect_of(&NetworkOptions::default())
}

impl Directory {
    fn surroundings_records(&self) -> Collection<Surroundings> {
        self.collection("surroundings/")
    }

    async fn surroundings(&self) -> Result<Vec<(String, Surroundings)>> {
        let all = self.surroundings_records().list().await?.into_iter();
        Ok(all.map(|(host, stored)| (host, stored.value)).collect())
    }

    /// What all hosts have. `host` is this one, whose routes are read anew.
    pub(super) async fn occupied(&self, host: &str) -> Result<Occupied> {
        let mut all = self.surroundings().await?;
        let mut names = BTreeMap::new();
        for (host, found) in &all {
            names.extend(found.networks.iter().map(|name| (name.clone(), host.clone())));
        }
        all.retain(|(name, _)| name != host);
        all.push((host.to_owned(), Surroundings { routes: routes(), ..Surroundings::default() }));
        let subnets = all.iter().flat_map(|(host, found)| {
            let taken = move |(subnet, link): (&Ipv4Net, &String)| Taken {
                subnet: *subnet,
                by: format!("which {host} has at {link}"),
            };
            found.routes.iter().map(taken)
        });
        Ok(Occupied { subnets: subnets.collect(), names })
    }

    /// What is wrong with the networks on all hosts, as far as that is known without a test.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn problems(&self) -> Result<Vec<Problem>> {
        let networks = self.networks().await?;
        let mut problems = self.traffic_problems(!networks.is_empty()).await?;
        if networks.is_empty() {
            return Ok(problems);
        }
        for (host, found) in self.surroundings().await? {
            problems.extend(found.problems);
            problems.extend(networks.iter().filter_map(|it| clash(it, &host, &found.routes)));
        }
        let outdated = self.outdated_hosts();
        let needy = networks.iter().find(|it| needs_this_version(it.subnet, &it.options()));
        if let Some(network) = needy.filter(|_| !outdated.is_empty()) {
            let hosts = self.hosts().await?.into_iter().map(|(name, _)| name);
            problems.extend(hosts.filter(|host| outdated.contains(host)).map(|host| Problem {
                problem: format!("{host} ignores the options of the network {}.", network.name),
                cure: format!("Upgrade Portolan on {host}."),
            }));
        }
        Ok(problems)
    }
}

fn clash(
    network: &NetworkRecord,
    host: &str,
    routes: &BTreeMap<Ipv4Net, String>,
) -> Option<Problem> {
    let NetworkRecord { name, subnet, .. } = network;
    let (route, link) = routes.iter().find(|(route, _)| subnets::overlap(**route, *subnet))?;
    let other = if link == DOCKERS_GATEWAY {
        format!("stop the containers in networks of the cluster on {host} for 15 s")
    } else {
        format!("remove what has these addresses on {host}")
    };
    Some(Problem {
        problem: format!(
            "The network {name} ({subnet}) overlaps {route}, which {host} has at {link}. No container \
             can use both."
        ),
        cure: format!("Create {name} anew with another subnet, or {other}."),
    })
}

impl Overlay {
    /// Publishes the names of the Engine's other networks and its `problems`, together with the routes
    /// of this host. Returns whether the store has them: it takes a moment until a host has its lease.
    pub async fn publish_surroundings(
        &self,
        networks: BTreeSet<String>,
        mut problems: Vec<Problem>,
    ) -> bool {
        let Some(session) = self.state().lease else { return false };
        problems.extend(self.address_problems());
        if let Err(error) = self.inner.kernel.keep_filter().await {
            problems.push(filter::problem(self.host(), &error.kind().to_string()));
        }
        problems.extend(self.inner.balancing.firewall_problems.lock().clone());
        problems.truncate(ITEMS_MAX);
        let networks = networks.into_iter().take(ITEMS_MAX).collect();
        let value = Surroundings { routes: routes(), networks, problems };
        self.publish_own(&self.directory().surroundings_records(), &value, session).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routes_to_subnets_count() {
        let line = |link: &str, destination: [u8; 4], mask: [u8; 4]| {
            let [destination, mask] = [destination, mask].map(u32::from_ne_bytes);
            format!("{link}\t{destination:08X}\t00000000\t0001\t0\t0\t0\t{mask:08X}\t0\t0\t0")
        };
        let found = parse_route(&line("docker0", [172, 17, 0, 0], [255, 255, 0, 0]));
        assert_eq!(found, Some(("172.17.0.0/16".parse().unwrap(), "docker0".to_owned())));
        for line in [
            line("eth0", [0; 4], [0; 4]),
            line("tun0", [10, 0, 0, 0], [255, 0, 0, 0]),
            line("*", [172, 18, 0, 0], [255, 255, 0, 0]),
            "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT".to_owned(),
        ] {
            assert_eq!(parse_route(&line), None, "{line}");
        }
    }
}
