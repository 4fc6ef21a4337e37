//! Starts and sets `wireguard-go`, on a host whose kernel has no WireGuard. Source: WireGuard's
//! "Cross-platform Interface".
//!
//! The process ends when its interface is removed. All functions block.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use ipnet::Ipv4Net;

use super::wireguard::{
    Device, INTERFACE, KEEPALIVE_SECONDS, Key, PeerChange, WIREGUARD_PORT, WireGuard,
};

const SOCKET: &str = "/var/run/wireguard/portolan-wg.sock";
const ANSWER_MAX: Duration = Duration::from_secs(5);

pub(super) struct InProcess;

impl InProcess {
    pub(super) fn is_running() -> bool {
        UnixStream::connect(SOCKET).is_ok()
    }

    pub(super) fn is_available() -> bool {
        Self::is_running() || run("--version").is_ok()
    }

    /// Starts the process, unless it runs.
    pub(super) fn start() -> io::Result<Self> {
        if Self::is_running() || run(&INTERFACE.to_string_lossy())?.success() {
            return Ok(Self);
        }
        Err(io::Error::other(
            "wireguard-go can't create its interface, for which it needs /dev/net/tun",
        ))
    }
}

/// The program puts itself into the background.
fn run(argument: &str) -> io::Result<ExitStatus> {
    let mut command = Command::new("wireguard-go");
    command.arg(argument).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            io::Error::new(ErrorKind::Unsupported, "its kernel has no WireGuard")
        }
        _ => error,
    })
}

impl WireGuard for InProcess {
    fn read(&mut self) -> io::Result<Device> {
        let mut device = Device::default();
        let mut key = Key::default();
        exchange("get=1", |name, value| match (name, device.peers.get_mut(&key)) {
            ("private_key", _) => device.private_key = from_hex(value).unwrap_or_default(),
            ("listen_port", _) => device.port = value.parse().unwrap_or_default(),
            ("public_key", _) => {
                key = from_hex(value).unwrap_or_default();
                device.peers.entry(key).or_default();
            }
            ("rx_bytes", Some(peer)) => peer.received = value.parse().unwrap_or_default(),
            ("allowed_ip", Some(peer)) => {
                peer.allowed.extend(value.parse::<Ipv4Net>().map(|allowed| allowed.addr()));
            }
            _ => {}
        })?;
        Ok(device)
    }

    fn set_key(&mut self, key: &Key) -> io::Result<()> {
        set(&[format!("private_key={}", hex::encode(key)), format!("listen_port={WIREGUARD_PORT}")])
    }

    fn change_peer(&mut self, key: &Key, change: &PeerChange) -> io::Result<()> {
        let mut lines = vec![format!("public_key={}", hex::encode(key))];
        match change {
            PeerChange::Remove => lines.push("remove=true".to_owned()),
            PeerChange::Put { endpoint, allowed, replaces } => {
                if let Some(endpoint) = endpoint {
                    lines.push(format!("endpoint={}", SocketAddr::new(*endpoint, WIREGUARD_PORT)));
                    lines.push(format!("persistent_keepalive_interval={KEEPALIVE_SECONDS}"));
                }
                lines.extend(replaces.then(|| "replace_allowed_ips=true".to_owned()));
                lines.extend(allowed.iter().map(|address| format!("allowed_ip={address}/32")));
            }
        }
        set(&lines)
    }
}

fn set(lines: &[String]) -> io::Result<()> {
    exchange(&format!("set=1\n{}", lines.join("\n")), |_, _| {})
}

/// Sends a request, and passes each name and value of the answer to `read`.
fn exchange(request: &str, mut read: impl FnMut(&str, &str)) -> io::Result<()> {
    let mut socket = UnixStream::connect(SOCKET)?;
    socket.set_read_timeout(Some(ANSWER_MAX))?;
    socket.set_write_timeout(Some(ANSWER_MAX))?;
    socket.write_all(format!("{request}\n\n").as_bytes())?;
    for line in BufReader::new(socket).lines() {
        match line?.split_once('=') {
            Some(("errno", "0")) => return Ok(()),
            Some(("errno", number)) => {
                let number = number.trim_start_matches('-').parse().map_err(io::Error::other)?;
                return Err(io::Error::from_raw_os_error(number));
            }
            Some((name, value)) => read(name, value),
            None => break,
        }
    }
    Err(io::Error::other("wireguard-go has not answered"))
}

fn from_hex(text: &str) -> Option<Key> {
    let mut key = Key::default();
    hex::decode_to_slice(text, &mut key).ok()?;
    Some(key)
}
