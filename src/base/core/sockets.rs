//! Reads what the sockets of a network namespace do, without connecting to them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::net::IpAddr;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::netlink::{Connection, DUMP, Subsystem, bytes_at, find, request};

// Numbers of the kernel: `linux/sock_diag.h`, `linux/inet_diag.h` and `net/tcp_states.h`.
const BY_FAMILY: u16 = 20;
const FAMILIES: [u8; 2] = [2, 10];
const TCP: u8 = 6;
const INFO: u8 = 2;
/// The states `ESTABLISHED`, `FIN_WAIT1`, `CLOSE_WAIT` and `LAST_ACK`, in which there may be data to send.
const OPEN_STATES: u32 = 1 << 1 | 1 << 4 | 1 << 8 | 1 << 9;
const LISTEN_STATE: u32 = 1 << 10;

/// The TCP ports on which a network namespace listens, other than on loopback. `folder` describes the
/// namespace, as `/proc/PID/net` does.
pub fn tcp_listeners(folder: &Path) -> BTreeSet<u16> {
    ask_for_listeners(folder).unwrap_or_else(|_error| read_listeners(folder))
}

/// For each read of the table in `/proc`, the kernel searches the connections of all namespaces. This request doesn't
/// make it do that, but needs the module `tcp_diag` and the right to enter the namespace.
fn ask_for_listeners(folder: &Path) -> io::Result<BTreeSet<u16>> {
    let namespace = File::open(folder.with_file_name("ns/net"))?;
    let connect = || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        Connection::open(Subsystem::Sockets)
    };
    let mut kernel = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, connect)?;
        thread.join().unwrap_or_else(|_panic| Err(io::Error::other("a thread has failed")))
    })?;
    let ports = list_tcp(&mut kernel, LISTEN_STATE, |answer| {
        let port = u16::from_be_bytes(bytes_at(answer, 4)?);
        (!is_loopback(answer, 8)?).then_some(port)
    })?;
    Ok(ports.into_iter().collect())
}

fn read_listeners(folder: &Path) -> BTreeSet<u16> {
    // Listeners come first, and the rest may be long.
    let listeners = |file| sockets(&folder.join(file)).take_while(|(state, _)| state == "0A");
    listeners("tcp").chain(listeners("tcp6")).filter_map(|(_, port)| port).collect()
}

/// The same for the UDP sockets that are not connected to one peer.
pub fn udp_listeners(folder: &Path) -> BTreeSet<u16> {
    let all = sockets(&folder.join("udp")).chain(sockets(&folder.join("udp6")));
    all.filter(|(state, _)| state == "07").filter_map(|(_, port)| port).collect()
}

/// The number of established TCP connections to those listeners whose ports `counts` accepts, other than
/// on loopback. `None` if the namespace can't be read.
pub fn tcp_clients(folder: &Path, counts: impl Fn(u16) -> bool) -> Option<usize> {
    if ask_for_listeners(folder).is_ok_and(|ports| !ports.into_iter().any(&counts)) {
        return Some(0);
    }
    let (mut listeners, mut clients) = (BTreeSet::new(), BTreeMap::<u16, usize>::new());
    for (state, port) in sockets(&folder.join("tcp")).chain(sockets(&folder.join("tcp6"))) {
        match (state.as_str(), port) {
            ("0A", Some(port)) if counts(port) => drop(listeners.insert(port)),
            ("01", Some(port)) => *clients.entry(port).or_default() += 1,
            _ => {}
        }
    }
    folder.join("tcp").exists().then(|| listeners.iter().filter_map(|it| clients.get(it)).sum())
}

/// The state of each socket in a table, and its port unless it is on loopback.
fn sockets(file: &Path) -> impl Iterator<Item = (String, Option<u16>)> + use<> {
    let lines = File::open(file).into_iter().flat_map(|file| BufReader::new(file).lines());
    lines.map_while(Result::ok).skip(1).filter_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let ((address, port), state) = (fields.nth(1)?.split_once(':')?, fields.nth(1)?);
        let word = |at| u32::from_str_radix(address.get(at..at + 8)?, 16).ok();
        let bytes: Vec<_> = (0..32).step_by(8).map_while(word).flat_map(u32::to_ne_bytes).collect();
        let is_reachable = !ip_address(&bytes)?.to_canonical().is_loopback();
        Some((state.to_owned(), u16::from_str_radix(port, 16).ok().filter(|_| is_reachable)))
    })
}

/// Reads an address of 4 or 16 bytes.
pub fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let ipv4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    ipv4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// How many TCP connections a network namespace has accepted so far.
pub fn accepted_connections(folder: &Path) -> Option<u64> {
    let text = fs::read_to_string(folder.join("snmp")).ok()?;
    let mut lines = text.lines().filter(|line| line.starts_with("Tcp:")).map(|it| it.split(' '));
    let mut counters = lines.next()?.zip(lines.next()?);
    counters.find(|(name, _)| *name == "PassiveOpens")?.1.parse().ok()
}

/// A TCP connection, as one end sees it.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpConnection {
    /// No other socket has this number.
    pub id: u64,
    /// The port at this end.
    pub port: u16,
    /// How many bytes have arrived.
    pub received: u64,
    /// How many bytes the other end has acknowledged.
    pub sent: u64,
    /// How many bytes it has not acknowledged yet.
    pub unsent: u32,
    /// The time since data last arrived.
    pub since_received: Duration,
    /// The time since data was last sent.
    pub since_sent: Duration,
}

/// The open TCP connections in the namespace of `kernel`, other than those on loopback.
///
/// # Errors
///
/// If the kernel lacks the module `tcp_diag`.
pub fn tcp_connections(kernel: &mut Connection) -> io::Result<Vec<TcpConnection>> {
    list_tcp(kernel, OPEN_STATES, read_connection)
}

fn list_tcp<T>(
    kernel: &mut Connection,
    states: u32,
    read: fn(&[u8]) -> Option<T>,
) -> io::Result<Vec<T>> {
    let mut found = Vec::new();
    for family in FAMILIES {
        let question = request(BY_FAMILY, DUMP, |message| {
            message.extend([family, TCP, 1 << (INFO - 1), 0]);
            message.extend(states.to_ne_bytes());
            message.extend([0; 48]);
        });
        kernel.exchange(&question, |answer| found.extend(read(answer)))?;
    }
    Ok(found)
}

/// Whether an answer has an address of loopback at this offset.
fn is_loopback(answer: &[u8], offset: usize) -> Option<bool> {
    let length = if *answer.first()? == FAMILIES[0] { 4 } else { 16 };
    Some(ip_address(answer.get(offset..offset + length)?)?.to_canonical().is_loopback())
}

/// The offsets are those of `struct inet_diag_msg` and `struct tcp_info`.
fn read_connection(answer: &[u8]) -> Option<TcpConnection> {
    if is_loopback(answer, 24)? {
        return None;
    }
    let info = find(answer.get(72..)?, &[INFO.into()])?;
    let since = |at| Some(Duration::from_millis(u32::from_ne_bytes(bytes_at(info, at)?).into()));
    Some(TcpConnection {
        id: u64::from_ne_bytes(bytes_at(answer, 44)?),
        port: u16::from_be_bytes(bytes_at(answer, 4)?),
        received: u64::from_ne_bytes(bytes_at(info, 128)?),
        sent: u64::from_ne_bytes(bytes_at(info, 120)?),
        unsent: u32::from_ne_bytes(bytes_at(answer, 60)?),
        since_received: since(52)?,
        since_sent: since(44)?,
    })
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn only_listeners_that_others_can_reach_count() {
        let folder = Path::new("/proc/self/net");
        for (address, is_listed) in [("0.0.0.0:0", true), ("127.0.0.11:0", false)] {
            let (tcp, udp) =
                (TcpListener::bind(address).unwrap(), UdpSocket::bind(address).unwrap());
            let [tcp, udp] = [tcp.local_addr(), udp.local_addr()].map(|it| it.unwrap().port());
            assert_eq!(tcp_listeners(folder).contains(&tcp), is_listed, "{address}");
            assert_eq!(read_listeners(folder).contains(&tcp), is_listed, "{address}");
            assert_eq!(udp_listeners(folder).contains(&udp), is_listed, "{address}");
        }
        assert!(accepted_connections(folder).is_some());
    }

    #[test]
    fn only_connections_from_outside_to_a_listener_are_clients() {
        let (folder, mut table) = (tempfile::tempdir().unwrap(), "sl local remote st\n".to_owned());
        assert_eq!(tcp_clients(folder.path(), |_| true), None);
        let (any, own, loopback) = ([0; 4], [10, 0, 0, 2], [127, 0, 0, 1]);
        for (address, port, state) in [
            (any, 80, "0A"),
            (any, 81, "0A"),
            (own, 80, "01"),
            (own, 80, "01"),
            (own, 81, "01"),
            (own, 80, "06"),
            (loopback, 80, "01"),
            (own, 40_000, "01"),
        ] {
            writeln!(table, "0: {:08X}:{port:04X} 0:0 {state}", u32::from_ne_bytes(address))
                .unwrap();
        }
        fs::write(folder.path().join("tcp"), table).unwrap();
        assert_eq!(tcp_clients(folder.path(), |_| true), Some(3));
        assert_eq!(tcp_clients(folder.path(), |port| port == 80), Some(2));
    }
}
