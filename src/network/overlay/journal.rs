//! What this host knows about its own containers. It is kept on disk, so that the container engine
//! gets its answers also while the store can't be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self};
use std::io::{self};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use base::atomic_file::{AtomicFile, Synced};
use base::model::SessionId;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::balance::{Bindings, LocalCopy, LocalRole};
use super::ipv6;
use super::layout::{Layout, is_single};
use super::records::NetworkRecord;
use super::traffic::Stage;

/// The number of the format. The first one has no number, and lacks what concerns single addresses.
const FORMAT: u32 = 2;

/// Everything that is kept. The field names are part of the file format; unknown fields are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) format: u32,
    /// The networks of the cluster, as this host last saw them.
    pub(super) networks: Vec<NetworkRecord>,
    /// Networks that the cluster has no longer, but containers of this host use.
    pub(super) old_networks: Vec<NetworkRecord>,
    /// The number of each network of the container engine, by the id that the engine gave it.
    pub(super) engine_networks: BTreeMap<String, u32>,
    /// Those of these ids that a user has created, and whose names the cluster has not accepted yet.
    pub(super) unconfirmed_networks: BTreeSet<String>,
    /// The names of the networks that a user has removed from the container engine, and that the store may still have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) removals: BTreeMap<u32, String>,
    /// The addresses that this host may give to containers, by network.
    pub(super) blocks: BTreeMap<u32, Vec<Ipv4Net>>,
    /// The addresses in use, by network.
    pub(super) taken: BTreeMap<u32, BTreeSet<Ipv4Addr>>,
    /// The IPv4 addresses whose IPv6 addresses are in use, by network.
    pub(super) taken_ipv6: BTreeMap<u32, BTreeSet<Ipv4Addr>>,
    /// Those of the IPv4 addresses in use that no container gets: what `--aux-address` has reserved in
    /// networks whose records have no options.
    pub(super) reserved: BTreeSet<(u32, Ipv4Addr)>,
    /// The addresses that have an owner of their own, whichever host owns the block around them.
    pub(super) singles: BTreeSet<(u32, Ipv4Addr)>,
    /// Those of them that containers of this host have chosen, now or earlier.
    pub(super) chosen: BTreeSet<(u32, Ipv4Addr)>,
    /// Those of them that this host has taken again while the store could not be reached.
    pub(super) unconfirmed: BTreeSet<(u32, Ipv4Addr)>,
    /// The connections of containers, by the id that the engine gave them.
    pub(super) endpoints: BTreeMap<String, LocalEndpoint>,
    /// The containers that are copies of services, by their short ids.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) copies: BTreeMap<String, LocalCopy>,
    /// How these copies have bound their ports, if that is not the usual way.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) bindings: BTreeMap<String, Bindings>,
    /// The roles of those copies that have a check for it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) roles: BTreeMap<String, LocalRole>,
    /// The options that the container engine gives to new bridges.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) bridge_defaults: BTreeMap<String, String>,
    /// The session that is this host's lease.
    pub(super) lease: Option<SessionId>,
    /// How far the cluster encrypts its traffic, as this host last saw it.
    pub(super) traffic: Stage,
    /// Where plain packets go in place of the tunnel addresses of other hosts.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) detours: BTreeMap<Ipv4Addr, Ipv4Addr>,
}

/// The connection of a container to a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LocalEndpoint {
    pub(super) network: u32,
    pub(super) address: Ipv4Addr,
    #[serde(default)]
    pub(super) ipv6: Option<Ipv6Addr>,
    pub(super) mac: [u8; 6],
    /// The network namespace of the container; `None` while it is not connected.
    #[serde(default)]
    pub(super) sandbox: Option<PathBuf>,
    /// The names under which other containers find it.
    #[serde(default)]
    pub(super) names: BTreeSet<String>,
}

impl LocalEndpoint {
    /// All its addresses.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        std::iter::once(self.address.into()).chain(self.ipv6.map(IpAddr::from)).collect()
    }
}

impl State {
    pub(super) fn all_networks(&self) -> impl Iterator<Item = &NetworkRecord> {
        self.networks.iter().chain(&self.old_networks)
    }

    pub(super) fn network(&self, number: u32) -> Option<&NetworkRecord> {
        self.all_networks().find(|network| network.number == number)
    }

    /// Replaces the networks of the cluster. What this host's containers use stays.
    pub(super) fn set_networks(&mut self, networks: Vec<NetworkRecord>) {
        let mut all = std::mem::replace(&mut self.networks, networks);
        all.append(&mut self.old_networks);
        all.retain(|old| {
            !self.networks.iter().any(|network| network.number == old.number)
                && self.endpoints.values().any(|endpoint| endpoint.network == old.number)
        });
        self.old_networks = all;
        let known: BTreeSet<u32> =
            self.networks.iter().chain(&self.old_networks).map(|network| network.number).collect();
        self.blocks.retain(|number, _| known.contains(number));
        self.taken.retain(|number, _| known.contains(number));
        self.taken_ipv6.retain(|number, _| known.contains(number));
        for addresses in
            [&mut self.reserved, &mut self.singles, &mut self.chosen, &mut self.unconfirmed]
        {
            addresses.retain(|(number, _)| known.contains(number));
        }
    }

    /// Stores a network as it is in the store just now.
    pub(super) fn update_network(&mut self, network: &NetworkRecord) {
        match self.networks.iter_mut().find(|known| known.number == network.number) {
            Some(known) => known.clone_from(network),
            None => self.networks.push(network.clone()),
        }
    }

    /// Whether the container engine has this network.
    pub(super) fn has_in_engine(&self, network: u32) -> bool {
        self.engine_networks.values().any(|number| *number == network)
    }

    /// Whether this host may give this address to a container.
    pub(super) fn owns(&self, network: u32, address: Ipv4Addr) -> bool {
        let needs_own_key = self.singles.contains(&(network, address));
        let mut blocks = self.blocks.get(&network).into_iter().flatten();
        blocks.any(|block| block.contains(&address) && (is_single(*block) || !needs_own_key))
    }

    /// The addresses that this host has given out, and the ends of those of IPv6. A connected container
    /// keeps its address also if the Engine gives it back late, for an earlier one.
    pub(super) fn given_out(&self, network: u32) -> impl Iterator<Item = Ipv4Addr> {
        let taken = [&self.taken, &self.taken_ipv6].map(|taken| taken.get(&network));
        let connected = self.endpoints.values();
        let connected = connected.filter(move |it| it.network == network && it.sandbox.is_some());
        let used = connected.flat_map(|it| [Some(it.address), it.ipv6.map(ipv6::last_part)]);
        taken.into_iter().flatten().flatten().copied().chain(used.flatten())
    }

    /// Finds an address that another host may have, this one or any. From now on, this host no longer
    /// gives it out as a part of a block.
    pub(super) fn spare(&mut self, network: u32, wanted: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let (layout, blocks) = (Layout::of(self.network(network)?), self.blocks.get(&network)?);
        let given_out: BTreeSet<_> = self.given_out(network).collect();
        let is_free = |address| self.owns(network, address) && !given_out.contains(&address);
        let address = if let Some(address) = wanted {
            // The owner of a block may have failed to tell the store last time.
            let is_inside = blocks.iter().any(|block| block.contains(&address));
            (is_inside && !given_out.contains(&address)).then_some(address)
        } else {
            let mut singles = blocks.iter().filter(|it| is_single(**it)).map(Ipv4Net::addr);
            let single = singles.find(|it| is_free(*it) && layout.is_automatic(*it));
            single.or_else(|| layout.free_address(blocks, is_free))
        }?;
        self.singles.insert((network, address));
        Some(address)
    }

    /// Whether a container of this host has this address.
    pub(super) fn is_used(&self, network: u32, address: IpAddr) -> bool {
        let mut of_network = self.endpoints.values().filter(|it| it.network == network);
        of_network.any(|it| it.addresses().contains(&address))
    }

    /// Removes a connection. Other containers may get its addresses then, unless one has them already.
    pub(super) fn remove_endpoint(&mut self, id: &str) {
        let Some(removed) = self.endpoints.remove(id) else { return };
        for address in removed.addresses() {
            if self.is_used(removed.network, address) {
                continue;
            }
            let (taken, address) = match address {
                IpAddr::V4(address) => (&mut self.taken, address),
                IpAddr::V6(address) => (&mut self.taken_ipv6, ipv6::last_part(address)),
            };
            if let Some(taken) = taken.get_mut(&removed.network) {
                taken.remove(&address);
            }
        }
    }

    /// The networks that have containers on this host, with the blocks that this needs.
    pub(super) fn used_blocks(&self) -> impl Iterator<Item = (u32, Vec<Ipv4Net>)> {
        let used: BTreeSet<u32> =
            self.endpoints.values().map(|endpoint| endpoint.network).collect();
        let blocks = self.blocks.iter().filter(move |(number, _)| used.contains(number));
        blocks.map(|(number, blocks)| {
            let is_unconfirmed =
                |it: &Ipv4Net| is_single(*it) && self.unconfirmed.contains(&(*number, it.addr()));
            (*number, blocks.iter().copied().filter(|it| !is_unconfirmed(it)).collect())
        })
    }

    /// Converts a state of the first format.
    fn upgrade(&mut self) {
        if self.format >= FORMAT {
            return;
        }
        self.format = FORMAT;
        for (network, blocks) in &self.blocks {
            let singles = blocks.iter().filter(|block| is_single(**block));
            self.singles.extend(singles.map(|block| (*network, block.addr())));
        }
        self.chosen.clone_from(&self.singles);
        for sandbox in self.endpoints.values_mut().filter_map(|it| it.sandbox.as_mut()) {
            *sandbox = without_links(sandbox);
        }
    }
}

/// Resolves links such as `/var/run` in the path of a network namespace. Engines before 28 connect a
/// container before this file exists.
pub(super) fn without_links(path: &Path) -> PathBuf {
    match (fs::canonicalize(path), path.parent(), path.file_name()) {
        (Ok(found), _, _) => found,
        // The files in `/proc` are links that lead nowhere.
        (Err(_), Some(folder), Some(name)) if !path.is_symlink() => {
            without_links(folder).join(name)
        }
        (Err(_), _, _) => path.to_owned(),
    }
}

/// The file with the state.
#[derive(Debug)]
pub(super) struct Journal {
    /// `None` if nothing is kept, as in development mode.
    file: Option<PathBuf>,
}

impl Journal {
    /// Reads the state. If the file is damaged, this host begins anew: the store still has its blocks,
    /// and the Engine connects the containers again after a power failure.
    pub(super) fn open(file: Option<PathBuf>) -> (Self, State) {
        let read = file.as_deref().map(|file| {
            let text = fs::read(file)?;
            Ok::<State, io::Error>(serde_json::from_slice(&text)?)
        });
        let mut state = match read {
            Some(Ok(state)) => state,
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(?file, %error, "cannot read the networks of this host; beginning anew");
                State::default()
            }
            _ => State::default(),
        };
        state.upgrade();
        (Self { file }, state)
    }

    /// Replaces the file. It is not synced, because a power failure also ends all containers.
    pub(super) fn write(&self, state: &State) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        AtomicFile::new(file).synced(Synced::Nothing).write(serde_json::to_vec(state)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_free_when_its_last_container_is_gone() {
        let address = Ipv4Addr::new(10, 128, 16, 5);
        let endpoint = LocalEndpoint {
            network: 1,
            address,
            ipv6: Some("fd00::10.128.16.5".parse().unwrap()),
            mac: [0; 6],
            sandbox: None,
            names: BTreeSet::new(),
        };
        let mut state = State::default();
        state.taken.insert(1, [address].into());
        state.taken_ipv6.insert(1, [address].into());
        state.endpoints.insert("new".to_owned(), LocalEndpoint { ipv6: None, ..endpoint.clone() });
        state.endpoints.insert("old".to_owned(), endpoint);
        state.remove_endpoint("old");
        assert!(state.taken[&1].contains(&address) && state.taken_ipv6[&1].is_empty());
        state.remove_endpoint("new");
        assert!(state.taken[&1].is_empty());
    }

    #[test]
    fn the_first_format_is_converted() {
        let folder = tempfile::tempdir().unwrap();
        let (real, link) = (folder.path().canonicalize().unwrap(), folder.path().join("link"));
        std::os::unix::fs::symlink(&real, &link).unwrap();
        let endpoint = serde_json::json!({
            "network": 7, "address": "10.1.0.9", "mac": [2, 0, 0, 0, 0, 1], "sandbox": link.join("a/b")
        });
        let blocks = ["10.1.0.9/32", "10.1.16.0/26"];
        let first = serde_json::json!({"blocks": {"7": blocks}, "endpoints": {"e": endpoint}});
        fs::write(real.join("networks.json"), first.to_string()).unwrap();
        let state = Journal::open(Some(real.join("networks.json"))).1;
        assert_eq!(state.chosen, [(7, Ipv4Addr::new(10, 1, 0, 9))].into());
        assert_eq!(state.endpoints["e"].sandbox, Some(real.join("a/b")));
    }

    #[test]
    fn the_state_is_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let file = Some(folder.path().join("networks.json"));
        let (journal, mut state) = Journal::open(file.clone());
        let empty = State { format: FORMAT, ..State::default() };
        assert_eq!(state, empty);
        let subnet: Ipv4Net = "10.128.0.0/16".parse().unwrap();
        state.networks.push(NetworkRecord {
            name: "shop".to_owned(),
            number: 4096,
            subnet,
            ipv6: Some("fd12:3456:789a:1::/64".parse().unwrap()),
            host: "h1".to_owned(),
            later: serde_json::Map::new(),
        });
        state.blocks.insert(4096, vec!["10.128.16.0/26".parse().unwrap()]);
        state.taken.entry(4096).or_default().insert(Ipv4Addr::new(10, 128, 16, 0));
        let endpoint = LocalEndpoint {
            network: 4096,
            address: Ipv4Addr::new(10, 128, 16, 0),
            ipv6: Some("fd12:3456:789a:1::10.128.16.0".parse().unwrap()),
            mac: [2, 0, 10, 128, 16, 0],
            sandbox: Some("/run/docker/netns/1".into()),
            names: ["db".to_owned()].into(),
        };
        state.endpoints.insert("e1".to_owned(), endpoint);
        journal.write(&state).unwrap();
        assert_eq!(Journal::open(file.clone()).1, state);
        fs::write(file.as_ref().unwrap(), r#"{"later": 1}"#).unwrap();
        assert_eq!(Journal::open(file.clone()).1, empty);
        fs::write(file.as_ref().unwrap(), "{").unwrap();
        assert_eq!(Journal::open(file).1, empty);

        state.set_networks(Vec::new());
        assert!(state.network(4096).is_some(), "a container uses it");
        state.endpoints.clear();
        state.set_networks(Vec::new());
        assert!(state.network(4096).is_none() && state.blocks.is_empty());
    }
}
