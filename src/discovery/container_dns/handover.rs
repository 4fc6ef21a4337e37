//! Lets the questions of containers wait while the agent restarts.
//!
//! A process that stops gives the service manager the listeners of each container, and the socket that
//! owns rules which lead there. The next process takes both over, and answers what has arrived in
//! between. If the service stops for good, the service manager closes the sockets, and the kernel removes
//! the rules at once. A process that crashes hands nothing over.
//!
//! The name of a socket says what it is for: `dns-NAMESPACE-RESOLVER` for both listeners, and
//! `dns-NAMESPACE-rules`. The number of a namespace stays in use as long as one of its sockets is open.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use base::netns::Namespace;
use socket2::{Socket, Type};

use super::relay::Listeners;

const PREFIX: &str = "dns-";
const RULES: &str = "rules";

/// Gives the service manager a copy of a socket, with a name.
pub type Keep = fn(&str, BorrowedFd<'_>) -> io::Result<()>;

/// What the previous process has left, and the way to the next one. The default has neither.
#[derive(Debug, Default)]
pub struct Handover {
    /// By name.
    sockets: BTreeMap<String, Vec<Socket>>,
    pub(super) keep: Option<Keep>,
}

impl Handover {
    /// For a process whose service manager keeps sockets.
    pub fn new(keep: Keep) -> Self {
        Self { sockets: BTreeMap::new(), keep: Some(keep) }
    }

    /// Whether a socket with this name is one of a container.
    pub fn is_for(name: &str) -> bool {
        name.starts_with(PREFIX)
    }

    /// Adds a socket that the previous process has left.
    pub fn add(&mut self, name: &str, socket: OwnedFd) {
        self.sockets.entry(name.to_owned()).or_default().push(socket.into());
    }

    /// Takes the listeners of one container, by resolver.
    pub(super) fn take(&mut self, namespace: u64) -> BTreeMap<IpAddr, Listeners> {
        let prefix = name(namespace, "");
        let take = |(name, sockets): (&String, &mut Vec<Socket>)| {
            let resolver = name.strip_prefix(&prefix)?.replace('_', ":").parse().ok()?;
            let mut take = |kind| {
                let at = sockets.iter().position(|it| it.r#type().is_ok_and(|it| it == kind))?;
                Some(sockets.swap_remove(at))
            };
            Some((resolver, Listeners { udp: take(Type::DGRAM)?, tcp: take(Type::STREAM)? }))
        };
        self.sockets.iter_mut().filter_map(take).collect()
    }

    /// Takes the sockets that own the rules of one container.
    pub(super) fn take_rules(&mut self, namespace: u64) -> Option<Vec<Socket>> {
        self.sockets.remove(&name(namespace, RULES))
    }

    /// Closes the sockets of all rules, and the listeners of containers that have ended in between.
    pub(super) fn close_rest(&mut self) {
        let sockets = std::mem::take(&mut self.sockets);
        if !sockets.is_empty() {
            // The kernel takes some milliseconds to remove each table.
            drop(tokio::task::spawn_blocking(move || drop(sockets)));
        }
    }
}

/// Gives the sockets of one container to the service manager. The rules come last: if the service manager
/// has no space left, they end with this process.
pub(super) fn give(
    keep: Keep,
    namespace: u64,
    listeners: &BTreeMap<IpAddr, Listeners>,
    rules: &Socket,
) -> io::Result<()> {
    for (resolver, Listeners { udp, tcp }) in listeners {
        // systemd allows no colons.
        let name = name(namespace, &resolver.to_string().replace(':', "_"));
        keep(&name, udp.as_fd())?;
        keep(&name, tcp.as_fd())?;
    }
    keep(&name(namespace, RULES), rules.as_fd())
}

fn name(namespace: u64, purpose: &str) -> String {
    format!("{PREFIX}{namespace}-{purpose}")
}

/// The number that the kernel has for a network namespace.
pub(super) fn namespace_id(namespace: &Namespace) -> io::Result<u64> {
    Ok(rustix::fs::fstat(namespace)?.st_ino)
}
