//! Which hosts are the entry hosts of a project, and at which addresses visitors reach them (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use base::reach::{TUNNEL_ADDRESSES, is_private};
use engines::proxy::CONTAINER;
use fleet_types::labels::{HOST_INGRESS, HOST_INGRESS_ADDRESS};
use fleet_types::{Port, Project, State};

/// Maximum number of addresses in the label of one host.
const ADDRESSES_MAX: usize = 4;

/// Why a server is no entry host although that is the default.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unfit<'a> {
    #[error("it has the label ingress=no")]
    Label,
    #[error("it has no public address; the label ingress.address names one")]
    Private,
    #[error("project {0} publishes port 80 or 443 there")]
    Project(&'a str),
    #[error("the container {0} has port 80 or 443")]
    Container(&'a str),
    #[error(
        "another program has had port 80 or 443; \"portolan ingress set --entry-hosts servers\" tries again"
    )]
    Occupied,
}

/// The parts of the choice that all projects share.
pub(crate) struct Choice<'a> {
    state: &'a State,
    labelled: BTreeSet<String>,
    /// The projects with a fixed port 80 or 443, by their home hosts. `None` stands for all hosts.
    publishers: BTreeMap<Option<&'a str>, &'a str>,
    /// Whether the internet reaches any server. If not, the visitors are in the private network.
    is_public: bool,
}

impl<'a> Choice<'a> {
    pub(crate) fn new(state: &'a State) -> Self {
        let labelled = state.hosts.keys().filter(|host| label(state, host) == Some(true));
        let mut publishers = BTreeMap::new();
        for (name, project) in &state.projects {
            for service in project.services.values() {
                if service.placement.ports.iter().any(is_web_port) {
                    let is_everywhere = service.is_global || service.reach.is_on_all_hosts;
                    publishers
                        .insert((!is_everywhere).then_some(project.home.as_str()), name.as_str());
                }
            }
        }
        let is_public = state.servers.iter().any(|server| has_public_address(state, server));
        Self { state, labelled: labelled.cloned().collect(), publishers, is_public }
    }

    pub(crate) fn entry_hosts(&self, project: &Project) -> BTreeSet<String> {
        let state = self.state;
        if !self.labelled.is_empty() {
            return self.labelled.clone();
        }

        let mut hosts = BTreeSet::new();
        if self.uses_servers() {
            let candidates = state.servers.iter().chain([&project.home]);
            let fitting = candidates
                .filter(|host| state.hosts.contains_key(*host) && self.why_unfit(host).is_none());
            hosts.extend(fitting.cloned());
        }

        // A host with a taken port reports that, which is better than no entry host at all.
        if hosts.is_empty() && state.hosts.contains_key(&project.home) {
            hosts.insert(project.home.clone());
        }
        hosts
    }

    /// The servers that would be entry hosts but for a reason.
    pub(crate) fn passed_over(&self) -> impl Iterator<Item = (&'a String, Unfit<'a>)> {
        let servers = self.state.servers.iter();
        let servers =
            servers.filter(|host| self.uses_servers() && self.state.hosts.contains_key(*host));
        servers.filter_map(|host| Some((host, self.why_unfit(host)?)))
    }

    fn uses_servers(&self) -> bool {
        let settings = self.state.ingress.settings.as_ref();
        self.labelled.is_empty()
            && settings.is_some_and(|own| own.servers_are_entries == Some(true))
    }

    fn why_unfit(&self, host: &'a str) -> Option<Unfit<'a>> {
        let state = self.state;
        let record = state.hosts.get(host)?;
        let mut containers = record.foreign_ports.iter().filter(|(name, _)| *name != CONTAINER);

        if label(state, host) == Some(false) {
            Some(Unfit::Label)
        } else if addresses(state, host).is_empty()
            || self.is_public && !has_public_address(state, host)
        {
            Some(Unfit::Private)
        } else if let Some(project) =
            self.publishers.get(&Some(host)).or(self.publishers.get(&None))
        {
            Some(Unfit::Project(project))
        } else if let Some((name, _)) = containers.find(|(_, ports)| ports.iter().any(is_web_port))
        {
            Some(Unfit::Container(name))
        } else {
            (state.ingress.occupied.get(host) == Some(&record.id)).then_some(Unfit::Occupied)
        }
    }
}

/// Whether a label says that a host is an entry host, or that it is none.
pub fn label(state: &State, host: &str) -> Option<bool> {
    let value = state.settings.get(host)?.labels.get(HOST_INGRESS)?;
    Some(!matches!(value.as_str(), "false" | "no"))
}

fn is_web_port(port: &Port) -> bool {
    matches!(port.number, 80 | 443) && port.protocol == "tcp"
}

fn has_public_address(state: &State, host: &str) -> bool {
    addresses(state, host).into_iter().any(|address| !is_private(address) && !address.is_loopback())
}

/// Where visitors reach a host. The list is empty for one that only connects outwards, and has no label.
pub(crate) fn addresses(state: &State, host: &str) -> Vec<IpAddr> {
    let label = state.settings.get(host).and_then(|own| own.labels.get(HOST_INGRESS_ADDRESS));
    if let Some(named) = label.and_then(|text| parse_addresses(text)) {
        return named;
    }

    let own = state.hosts.get(host).and_then(|record| record.address.parse::<IpAddr>().ok());
    let is_tunnel =
        |address: &IpAddr| matches!(address, IpAddr::V4(own) if TUNNEL_ADDRESSES.contains(own));
    own.into_iter().filter(|address| !is_tunnel(address)).collect()
}

/// The host of each address at which visitors may reach the cluster.
pub(crate) fn hosts_by_address(state: &State) -> BTreeMap<IpAddr, String> {
    let mut hosts = BTreeMap::new();
    for host in state.hosts.keys() {
        hosts.extend(addresses(state, host).into_iter().map(|address| (address, host.clone())));
    }
    hosts
}

/// Reads the label `ingress.address`.
pub fn parse_addresses(text: &str) -> Option<Vec<IpAddr>> {
    let all: Vec<IpAddr> =
        text.split(',').map(|part| part.trim().parse().ok()).collect::<Option<_>>()?;
    let is_usable = |address: &IpAddr| !address.is_unspecified() && !address.is_multicast();
    (all.len() <= ADDRESSES_MAX && all.iter().all(is_usable)).then_some(all)
}
