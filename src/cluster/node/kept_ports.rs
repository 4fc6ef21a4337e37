//! Keeps the ports for clients open while systemd restarts the service.
//!
//! systemd stores a copy of each listening socket, and passes the copies to the next process. In
//! between, questions and connections wait in the sockets and don't fail. Without systemd, nothing
//! is kept. Source: systemd, "File Descriptor Store".

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixListener;

use container_dns::Handover;
use listenfd::ListenFd;
use nix::sys::socket::AddressFamily;
use sd_notify::{NotifyState, notify, notify_with_fds};
use socket2::{Socket, Type};

/// The sockets that systemd passes to this process.
#[derive(Debug, Default)]
pub(super) struct KeptPorts {
    /// Those that the previous process has left.
    ports: Vec<(Type, SocketAddr, Socket)>,
    /// The socket on which the Docker Engine asks for networks, from a unit of its own.
    pub(super) networks: Option<UnixListener>,
    /// Those in the network namespaces of containers.
    pub(super) containers: Handover,
}

impl KeptPorts {
    /// Takes the sockets over from systemd.
    pub(super) fn take_over() -> Self {
        let mut passed = ListenFd::from_env();
        let mut kept = Self::default();
        if std::env::var_os("NOTIFY_SOCKET").is_some() {
            kept.containers = Handover::new(keep_as);
        }
        let names = passed_names();
        for index in 0..passed.len() {
            if let Some(name) = names.get(index).filter(|name| Handover::is_for(name)) {
                // systemd's copy would keep the container's network namespace for ever.
                report(notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(name)]));
                if let Some(socket) = take_of_container(&mut passed, index) {
                    kept.containers.add(name, socket);
                }
                continue;
            }
            // A socket has one of the two types. Any other file descriptor is ignored.
            let (kind, socket) = if let Ok(Some(socket)) = passed.take_tcp_listener(index) {
                (Type::STREAM, Socket::from(socket))
            } else if let Ok(Some(socket)) = passed.take_udp_socket(index) {
                (Type::DGRAM, Socket::from(socket))
            } else {
                let socket = passed.take_unix_listener(index);
                kept.networks = socket.ok().flatten().or(kept.networks.take());
                continue;
            };
            kept.ports.extend(address_of(&socket).ok().map(|at| (kind, at, socket)));
        }
        kept
    }

    /// Takes the socket of this type and address, if there is one.
    pub(super) fn take(&mut self, kind: Type, at: SocketAddr) -> Option<Socket> {
        let index = self.ports.iter().position(|(of, address, _)| (*of, *address) == (kind, at))?;
        Some(self.ports.swap_remove(index).2)
    }
}

impl Drop for KeptPorts {
    /// Closes the sockets that nobody has taken, because the configuration has changed. Clients
    /// would wait there for ever.
    fn drop(&mut self) {
        for (kind, at, _) in &self.ports {
            report(notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(&name(*kind, *at))]));
        }
    }
}

/// Gives systemd a copy of a listening socket.
pub(super) fn keep(kind: Type, socket: &Socket) {
    report(address_of(socket).and_then(|at| keep_as(&name(kind, at), socket.as_fd())));
}

fn keep_as(name: &str, socket: BorrowedFd<'_>) -> io::Result<()> {
    notify_with_fds(&[NotifyState::FdStore, NotifyState::FdName(name)], &[socket])
}

/// Takes a listener, or the netlink socket that owns the rules of a container.
fn take_of_container(passed: &mut ListenFd, index: usize) -> Option<OwnedFd> {
    let (inet, netlink) = (AddressFamily::Inet as i32, AddressFamily::Netlink as i32);
    // The first family stands for IPv6 too.
    let kinds = [(inet, Type::DGRAM), (inet, Type::STREAM), (netlink, Type::RAW)];
    kinds.into_iter().find_map(|(family, kind)| {
        passed.take_custom(index, family, kind.into(), "socket of a container").ok().flatten()
    })
}

/// The names of the sockets that systemd has passed, in their order.
#[expect(clippy::disallowed_methods, reason = "no option, but a part of systemd's protocol")]
fn passed_names() -> Vec<String> {
    let names = std::env::var("LISTEN_FDNAMES").unwrap_or_default();
    names.split_terminator(':').map(str::to_owned).collect()
}

/// Makes systemd close the ports that it has passed, because this process can't start. The next one
/// will most likely fail too, and clients would wait there for ever.
pub fn close_kept_ports() {
    for name in &passed_names() {
        report(notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(name)]));
    }
}

fn address_of(socket: &Socket) -> io::Result<SocketAddr> {
    socket.local_addr()?.as_socket().ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

/// The name of a socket in systemd's store, which allows no colons.
fn name(kind: Type, at: SocketAddr) -> String {
    let kind = if kind == Type::STREAM { "tcp" } else { "udp" };
    format!("{kind}-{at}").replace(':', "_")
}

fn report(outcome: io::Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot keep a port open for the next restart");
    }
}
