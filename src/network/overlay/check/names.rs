//! Asks for names inside the containers of this host.
//!
//! Each container asks for its own name in each of its networks of the cluster. Docker's resolver knows
//! these names too, so only an answer of this program counts, and the store must have the name for the
//! other hosts. Each container also asks for [`TEST_NAME`], which is all that one without a name can do.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use base::netns::{Found, Namespace, Visitor};
use base::time;
use futures::future::join_all;
use tokio::net::UdpSocket;
use tokio::time::{sleep_until, timeout_at};

use crate::cni;
use crate::host::Overlay;
use crate::names::is_short_id;

/// The name that every container can resolve to the address of its host. No domain ends with
/// `invalid`, so other resolvers don't look for it. Source: RFC 6761, section 6.4.
pub(crate) const TEST_NAME: &str = "check.portolan.invalid";
/// The resolver of every container in a network that a user has created.
const RESOLVER: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 11), 53);
/// The largest number of containers that are asked. They all have the same resolver.
const CONTAINERS_MAX: usize = 8;
/// How long an answer may take, and how often the question is sent. Questions can get lost when a
/// container has just started.
const ANSWER_MAX: Duration = Duration::from_millis(800);
const ATTEMPTS: usize = 3;

/// Returns in how many containers this host has asked, and the names of those without an answer.
pub(super) async fn check(overlay: &Overlay) -> io::Result<(usize, Vec<String>)> {
    let visitor = Visitor::start()?;
    let state = overlay.state();
    let containers = state.endpoints.values().filter_map(|endpoint| {
        let sandbox = endpoint.sandbox.as_deref()?;
        let names = &endpoint.names;
        let name = names.iter().find(|name| !is_short_id(name)).or(names.first());
        let name = name.cloned().unwrap_or_else(|| endpoint.address.to_string());
        matches!(Found::at(sandbox), Ok(Found::Container)).then_some((sandbox, name))
    });
    let containers: BTreeMap<_, _> = containers.collect(); // one may be in several networks
    let resolved = containers.into_iter().take(CONTAINERS_MAX).map(|(sandbox, name)| {
        let visitor = visitor.clone();
        async move {
            let resolves = resolves(overlay, sandbox, visitor).await;
            (!matches!(resolves, Ok(true))).then_some(name)
        }
    });
    let unresolved = join_all(resolved).await;
    Ok((unresolved.len(), unresolved.into_iter().flatten().collect()))
}

/// Whether names resolve in the container with this network namespace.
async fn resolves(overlay: &Overlay, sandbox: &Path, visitor: Visitor) -> io::Result<bool> {
    let namespace = Namespace::open(sandbox, visitor)?;
    for _ in 0..ATTEMPTS {
        let until = time::now() + ANSWER_MAX;
        if let Ok(Ok(true)) = timeout_at(until, ask_all(overlay, sandbox, &namespace)).await {
            return Ok(true);
        }
        sleep_until(until).await;
    }
    Ok(false)
}

async fn ask_all(overlay: &Overlay, sandbox: &Path, namespace: &Namespace) -> io::Result<bool> {
    let open = || {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect(RESOLVER)?;
        socket.set_nonblocking(true)?;
        Ok(socket)
    };
    let socket = UdpSocket::from_std(namespace.run(open).await?)?;
    let state = overlay.state();
    let own = state.endpoints.iter().filter(|(_, it)| it.sandbox.as_deref() == Some(sandbox));
    for (id, endpoint) in own {
        let names = &endpoint.names;
        // No other container has the same id.
        let name = names.iter().find(|name| is_short_id(name)).or(names.first());
        let (Some(name), Some(network)) = (name, state.network(endpoint.network)) else {
            if cni::is_attachment(id) {
                continue; // a runtime with CNI need not give a name
            }
            return Ok(false);
        };
        let published = overlay.directory().addresses(network.number, name).await;
        if !published.is_ok_and(|addresses| addresses.contains(&endpoint.address.into()))
            || !ask(&socket, &format!("{name}.{}", network.name), endpoint.address).await?
        {
            return Ok(false);
        }
    }
    ask(&socket, TEST_NAME, overlay.inner.options.address).await
}

/// Whether this program answers with this address. A name that DNS can't carry is not asked for.
async fn ask(socket: &UdpSocket, name: &str, address: Ipv4Addr) -> io::Result<bool> {
    let Some(question) = question(name) else { return Ok(true) };
    socket.send(&question).await?;
    let mut answer = [0; 512];
    let length = socket.recv(&mut answer).await?;
    // The end of a record: a TTL of 0, where Docker has 600, and the address with its length.
    let record = [&[0, 0, 0, 0, 0, 4], &address.octets()[..]].concat();
    Ok(answer[..length].windows(record.len()).any(|bytes| bytes == record))
}

/// A question for the address of a name. Source: RFC 1035, section 4.1.
fn question(name: &str) -> Option<Vec<u8>> {
    let mut question = vec![0x50, 0x4f, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]; // any id; one question
    for label in name.split('.') {
        question.push(u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length))?);
        question.extend(label.bytes());
    }
    question.extend([0, 0, 1, 0, 1]); // the end of the name, A, IN
    Some(question)
}
