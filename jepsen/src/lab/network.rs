//! Hosts in network namespaces, connected by one isolated switch.
//!
//! The namespaces have no names and are held only by file descriptors of this process, so a network
//! never outlives the program. The switch has no uplink, so a host can reach only the other hosts.
//! The clients have their own host, so that they can be partitioned too.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use tappers::{Interface, Tap};

use super::LabError;
use super::cuts::{Cut, Endpoint, Filter};
use super::namespace::Namespace;
use super::switch::{LinkQuality, Switch};

/// The subnet of the network. `.1` is the first host, and `.253` is the clients' host.
const SUBNET: [u8; 3] = [10, 77, 0];
const CLIENT: u8 = 253;

/// The maximum number of hosts in a network, not counting the clients' host.
pub const HOSTS_MAX: u8 = 64;

/// A switch, the hosts on it and the client's host.
#[derive(Debug)]
pub struct Network {
    fabric: Fabric,
    hosts: Vec<Host>,
    client: Host,
}

/// The device that connects the hosts.
#[derive(Debug)]
enum Fabric {
    /// A kernel bridge. It is fast, but it only supports cuts.
    Bridge(Filter),
    /// A switch in this process. It can also delay and drop packets.
    Switch(Switch),
}

/// A host on which processes run.
#[derive(Debug)]
pub struct Host {
    /// The host's address in the network.
    pub address: Ipv4Addr,
    namespace: Namespace,
}

impl Network {
    /// Creates a bridge with `hosts` hosts and the clients' host.
    ///
    /// # Errors
    ///
    /// Fails if there are more than [`HOSTS_MAX`] hosts, or if this process may not create
    /// namespaces.
    pub fn new(hosts: u8) -> Result<Self, LabError> {
        let bridge = Namespace::network()?;
        bridge.ip(&["link add br0 type bridge".to_owned(), "link set br0 up".to_owned()])?;
        let attach = |namespace: &Namespace, number: u8| {
            let (port, other_end) = (port(number), namespace.path());
            bridge.ip(&[
                format!("link add {port} type veth peer name eth0 netns {}", other_end.display()),
                format!("link set {port} master br0 up"),
            ])
        };
        let (hosts, client) = create_hosts(hosts, attach)?;
        let ports = (1..).take(hosts.len()).map(port).collect();
        let filter = Filter::new(bridge, ports, port(CLIENT));
        Ok(Self { fabric: Fabric::Bridge(filter), hosts, client })
    }

    /// Like [`Network::new`], but uses a switch in this process, which supports [`LinkQuality`].
    /// The seed determines what happens to each packet.
    ///
    /// # Errors
    ///
    /// Fails like [`Network::new`], or if TAP devices are unavailable.
    pub fn with_switch(hosts: u8, seed: u64) -> Result<Self, LabError> {
        let mut taps = Vec::new();
        let attach = |namespace: &Namespace, _number: u8| {
            taps.push(tap(namespace)?);
            Ok(())
        };
        let (hosts, client) = create_hosts(hosts, attach)?;
        Ok(Self { fabric: Fabric::Switch(Switch::start(taps, seed)?), hosts, client })
    }

    /// Returns the hosts, sorted by address.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns the clients' host.
    pub fn client(&self) -> &Host {
        &self.client
    }

    /// Replaces the current cut. Links that are not in `cut` are healed.
    ///
    /// # Errors
    ///
    /// Fails if the cut refers to an unknown host, or if `nft` is missing or fails.
    pub fn set_cut(&self, cut: &Cut) -> Result<(), LabError> {
        match &self.fabric {
            Fabric::Bridge(filter) => filter.set(cut),
            Fabric::Switch(switch) => {
                let links = cut.links().map(|(from, to)| Ok((self.port(from)?, self.port(to)?)));
                switch.rules.lock().cut = links.collect::<Result<_, LabError>>()?;
                Ok(())
            }
        }
    }

    /// Heals all cuts.
    ///
    /// # Errors
    ///
    /// Fails if `nft` is missing or fails.
    pub fn heal(&self) -> Result<(), LabError> {
        self.set_cut(&Cut::none())
    }

    /// Returns the number of packets that all cuts have dropped so far.
    ///
    /// # Errors
    ///
    /// Fails if `nft` is missing or fails.
    pub fn dropped(&self) -> Result<u64, LabError> {
        match &self.fabric {
            Fabric::Bridge(filter) => filter.dropped(),
            Fabric::Switch(switch) => Ok(switch.rules.lock().cut_packets),
        }
    }

    /// Sets the quality of all links between hosts. The clients' links are not affected.
    ///
    /// # Errors
    ///
    /// Fails unless the network was created by [`Network::with_switch`].
    pub fn set_link_quality(&self, link_quality: &LinkQuality) -> Result<(), LabError> {
        let all = 0..self.hosts.len();
        let links = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        let links: Vec<_> =
            links.map(|(from, to)| (Endpoint::Host(from), Endpoint::Host(to))).collect();
        self.set_link_quality_on(&links, link_quality)
    }

    /// Sets the quality of the given links and leaves the others unchanged.
    ///
    /// # Errors
    ///
    /// Fails like [`Network::set_link_quality`], or if a link refers to an unknown host.
    pub fn set_link_quality_on(
        &self,
        links: &[(Endpoint, Endpoint)],
        link_quality: &LinkQuality,
    ) -> Result<(), LabError> {
        let Fabric::Switch(switch) = &self.fabric else {
            return Err(LabError::new("link quality", "a bridge cannot degrade its links"));
        };
        let links = links.iter().map(|(from, to)| Ok((self.port(*from)?, self.port(*to)?)));
        let links = links.collect::<Result<Vec<_>, LabError>>()?;
        switch
            .rules
            .lock()
            .link_quality
            .extend(links.into_iter().map(|link| (link, *link_quality)));
        Ok(())
    }

    /// Returns an endpoint's port number on the switch.
    fn port(&self, end: Endpoint) -> Result<usize, LabError> {
        match end {
            Endpoint::Client => Ok(self.hosts.len()),
            Endpoint::Host(number) if number < self.hosts.len() => Ok(number),
            Endpoint::Host(number) => {
                Err(LabError::new("a link", format!("there is no host {number}")))
            }
        }
    }
}

/// Returns the name of a port on the bridge.
fn port(number: u8) -> String {
    format!("p{number}")
}

/// Creates the hosts and the clients' host, and connects each one with `attach`.
fn create_hosts(
    hosts: u8,
    mut attach: impl FnMut(&Namespace, u8) -> Result<(), LabError>,
) -> Result<(Vec<Host>, Host), LabError> {
    if hosts > HOSTS_MAX {
        return Err(LabError::new("network", format!("{hosts} hosts, at most {HOSTS_MAX}")));
    }
    let mut host = |number| {
        let host = Host::new(number)?;
        attach(&host.namespace, number)?;
        host.set_up()?;
        Ok(host)
    };
    let hosts = (1..=hosts).map(&mut host).collect::<Result<_, LabError>>()?;
    Ok((hosts, host(CLIENT)?))
}

/// Creates a TAP device in a host. This process holds the other end.
fn tap(namespace: &Namespace) -> Result<Tap, LabError> {
    let to_error = |error: std::io::Error| LabError::new("a TAP device", error);
    let make = || {
        namespace.enter()?;
        let mut tap =
            Tap::new_named(Interface::new("eth0").map_err(to_error)?).map_err(to_error)?;
        tap.set_nonblocking(true).map_err(to_error)?;
        Ok(tap)
    };
    let result = std::thread::scope(|scope| scope.spawn(make).join());
    result.map_err(|_panic| LabError::new("a TAP device", "the thread that creates it panicked"))?
}

impl Host {
    fn new(number: u8) -> Result<Self, LabError> {
        let [a, b, c] = SUBNET;
        Ok(Self { address: Ipv4Addr::new(a, b, c, number), namespace: Namespace::network()? })
    }

    fn set_up(&self) -> Result<(), LabError> {
        self.namespace.ip(&[
            "link set lo up".to_owned(),
            format!("address add {}/24 dev eth0", self.address),
            "link set eth0 up".to_owned(),
        ])
    }

    /// Returns a command that runs `program` on this host. The child execs the program, so it has
    /// the program's process id.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        self.namespace.command(program)
    }

    /// Returns the path of the host's namespace. It is valid as long as this value lives.
    pub fn path(&self) -> PathBuf {
        self.namespace.path()
    }

    /// Moves the calling thread to this host permanently. This applies to the sockets, threads and
    /// processes that it creates afterwards, including a whole runtime.
    ///
    /// # Errors
    ///
    /// Fails if the kernel refuses, for example because the caller is not root.
    pub fn enter(&self) -> Result<(), LabError> {
        self.namespace.enter()
    }

    /// Runs `work` in a thread on this host and returns its result.
    ///
    /// # Errors
    ///
    /// Fails like [`Host::enter`], or if the thread panics.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, LabError> {
        let enter_and_work = || self.enter().map(|()| work());
        let result = std::thread::scope(|scope| scope.spawn(enter_and_work).join());
        result.map_err(|_panic| {
            LabError::new(format!("work inside {}", self.address), "it panicked")
        })?
    }
}
