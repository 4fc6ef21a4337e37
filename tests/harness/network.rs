//! A test network: hosts in network namespaces on one bridge (the switch), with partitions on
//! demand.
//!
//! The namespaces are anonymous and held only by file descriptors of this process, so they
//! disappear when the test program ends, even if it is killed. The test itself runs on a thread in
//! the switch's namespace. It therefore reaches every host, also during a partition.
//!
//! A partition drops packets silently, like a cut cable: the sender gets a neighbour entry with an
//! unused MAC address. A `blackhole` route would return an error to the sender at once.

use std::fs::File;
use std::future::Future;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::skip;

/// The subnet of the network. `.1` is the first host, and `.254` is the switch, where the test
/// runs.
const SUBNET: [u8; 3] = [10, 77, 0];
const SWITCH: u8 = 254;
/// A locally administered MAC address that no host has.
const UNUSED_MAC: &str = "02:00:00:00:00:66";

/// How long a socket waits for a datagram.
const DATAGRAM_LIMIT: Duration = Duration::from_millis(500);

/// A switch and the hosts on it.
pub(crate) struct Network {
    switch: Namespace,
    hosts: Vec<Host>,
}

/// A host: a namespace in which an agent can run, and its address.
#[derive(Debug)]
pub(crate) struct Host {
    namespace: Namespace,
    address: Ipv4Addr,
}

/// A network namespace. It exists as long as this value or a process in it does.
#[derive(Debug)]
struct Namespace(File);

/// Runs a test on a thread inside a network of `hosts` hosts, and waits for it.
///
/// The test is reported as skipped if this process may not create namespaces.
pub(crate) fn on_network<F, T>(name: &str, hosts: u8, test: T)
where
    T: FnOnce(Network) -> F + Send + 'static,
    F: Future<Output = ()>,
{
    let network = match Network::new(hosts) {
        Ok(network) => network,
        Err(why) => return skip(name, &format!("no network namespaces here: {why}")),
    };
    let inside = move || {
        network.switch.enter();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(test(network));
    };
    let named = std::thread::Builder::new().name(name.to_owned());
    let ended = named.spawn(inside).expect("the thread runs").join();
    if let Err(panic) = ended {
        std::panic::resume_unwind(panic);
    }
}

impl Network {
    fn new(hosts: u8) -> Result<Self, String> {
        assert!(hosts < SWITCH, "the network has too few addresses");
        let switch = Namespace::new()?;
        switch.ip(&[
            "link set lo up".to_owned(),
            "link add br0 type bridge".to_owned(),
            format!("address add {}/24 dev br0", address(SWITCH)),
            "link set br0 up".to_owned(),
        ])?;
        let hosts = (1..=hosts).map(|number| Host::new(&switch, number));
        let hosts = hosts.collect::<Result<_, _>>()?;
        Ok(Self { switch, hosts })
    }

    /// The hosts, in the order of their addresses.
    pub(crate) fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Drops all packets from the hosts in `from` to the hosts in `to`, in this direction only.
    pub(crate) fn cut(&self, from: &[usize], to: &[usize]) {
        for sender in from {
            let commands = to.iter().filter(|receiver| *receiver != sender).map(|receiver| {
                let address = self.hosts[*receiver].address;
                format!("neighbour replace {address} lladdr {UNUSED_MAC} nud permanent dev eth0")
            });
            self.hosts[*sender].ip(&commands.collect::<Vec<_>>());
        }
    }

    /// Drops all packets between these hosts and the others, in both directions.
    pub(crate) fn isolate(&self, inside: &[usize]) {
        let outside: Vec<usize> = (0..self.hosts.len()).filter(|at| !inside.contains(at)).collect();
        self.cut(inside, &outside);
        self.cut(&outside, inside);
    }

    /// Removes all partitions.
    pub(crate) fn heal(&self) {
        for host in &self.hosts {
            host.ip(&["neighbour flush nud permanent dev eth0".to_owned()]);
        }
    }
}

fn address(host: u8) -> Ipv4Addr {
    let [a, b, c] = SUBNET;
    Ipv4Addr::new(a, b, c, host)
}

impl Host {
    fn new(switch: &Namespace, number: u8) -> Result<Self, String> {
        let (namespace, address) = (Namespace::new()?, address(number));
        let other_end = namespace.path();
        switch.ip(&[
            format!("link add p{number} type veth peer name eth0 netns {}", other_end.display()),
            format!("link set p{number} master br0 up"),
        ])?;
        namespace.ip(&[
            "link set lo up".to_owned(),
            format!("address add {address}/24 dev eth0"),
            "link set eth0 up".to_owned(),
        ])?;
        Ok(Self { namespace, address })
    }

    /// Its address inside the network.
    pub(crate) fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// The path with which another program enters the host's namespace. It is valid while this
    /// process runs.
    pub(crate) fn namespace(&self) -> PathBuf {
        self.namespace.path()
    }

    /// Opens a UDP socket with a short read timeout on this host.
    pub(crate) fn socket(&self) -> UdpSocket {
        self.inside(|| {
            let socket = UdpSocket::bind((self.address, 0)).expect("a free port");
            socket.set_read_timeout(Some(DATAGRAM_LIMIT)).expect("the timeout can be set");
            socket
        })
    }

    /// Runs a function on this host. The sockets and processes that it makes belong to the host.
    pub(crate) fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let entered = || {
            self.namespace.enter();
            work()
        };
        std::thread::scope(|scope| scope.spawn(entered).join()).expect("the thread runs")
    }

    /// Sends the packets for these addresses to `gateway`.
    pub(crate) fn route(&self, addresses: impl Iterator<Item = Ipv4Addr>, gateway: Ipv4Addr) {
        let routes = addresses.map(|address| format!("route add {address} via {gateway}"));
        // Without this, a carrier would receive packets that are too large to be sent on.
        let segments = "link set eth0 gso_max_segs 1".to_owned();
        self.ip(&routes.chain([segments]).collect::<Vec<_>>());
    }

    /// Silently drops all packets of this host, so that its kernel can't report the end of a process.
    pub(crate) fn unplug(&self) {
        self.nft(
            "add table ip dead; add chain ip dead i { type filter hook input priority 0; policy drop; }; \
             add chain ip dead o { type filter hook output priority 0; policy drop; }",
        );
    }

    /// Undoes [`Host::unplug`].
    pub(crate) fn plug_in(&self) {
        self.nft("delete table ip dead");
    }

    /// Runs a script of `nft` on this host.
    pub(crate) fn nft(&self, script: &str) {
        let status = self.inside(|| Command::new("nft").arg(script).status());
        assert!(status.expect("nft starts").success(), "nft {script}");
    }

    /// Runs commands of `ip` on this host.
    pub(crate) fn ip(&self, lines: &[String]) {
        let done = self.namespace.ip(lines);
        done.unwrap_or_else(|error| panic!("{}: {error}", self.address));
    }
}

impl Namespace {
    /// Creates a namespace. A child process unshares it, and exits once this process has opened it.
    fn new() -> Result<Self, String> {
        let child = Command::new("unshare")
            .args(["--net", "sh", "-c", "echo made && read held"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = child.map_err(|error| format!("unshare: {error}"))?;
        let mut made = String::new();
        let out = child.stdout.take().expect("the stream is piped");
        let read = BufReader::new(out).read_line(&mut made).map_err(|error| error.to_string());
        let held = File::open(format!("/proc/{}/ns/net", child.id()));
        // Waiting closes the child's stdin, which makes it exit.
        let ended = child.wait_with_output().map_err(|error| error.to_string())?;
        match (read?, made.trim()) {
            (_, "made") => held.map(Self).map_err(|error| error.to_string()),
            _ => Err(String::from_utf8_lossy(&ended.stderr).trim().to_owned()),
        }
    }

    /// A path to this namespace that other programs can open.
    fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd()))
    }

    /// Moves the calling thread into this namespace. Threads and processes that it starts inherit
    /// that.
    fn enter(&self) {
        let entered = move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network));
        entered.expect("the creator of a namespace may enter it");
    }

    /// Runs a batch of `ip` commands in this namespace.
    fn ip(&self, lines: &[String]) -> Result<(), String> {
        let child = Command::new("nsenter")
            .arg(format!("--net={}", self.path().display()))
            .args(["ip", "-batch", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = child.map_err(|error| format!("nsenter: {error}"))?;
        let script = lines.join("\n") + "\n";
        let written = child.stdin.take().expect("the stream is piped").write_all(script.as_bytes());
        let ended = child.wait_with_output().map_err(|error| error.to_string())?;
        if !ended.status.success() {
            let stderr = String::from_utf8_lossy(&ended.stderr).trim().to_owned();
            return Err(format!("ip: {script}{stderr}"));
        }
        written.map_err(|error| error.to_string())
    }
}
