//! What `ports.etcd` and `ports.zookeeper` share: they open only some time after the start.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use acl::Resolver;
use base::space::{Machine, Replicated as _};
use config::{AddressList, ListenAddress};
use server::replica::Replica;
use socket2::Type;

use super::{NodeError, listen};

/// How often a closed port looks whether it can open.
const WAIT_PERIOD: Duration = Duration::from_millis(50);
/// How often an open port looks for new addresses, and who can use it.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

pub(super) fn ip_addresses(list: &AddressList) -> impl Iterator<Item = SocketAddr> {
    list.resolve().into_iter().flatten().filter_map(|address| match address {
        ListenAddress::Ip(at) => Some(at),
        ListenAddress::Unix(_) => None,
    })
}

pub(super) fn is_loopback(at: &SocketAddr) -> bool {
    at.ip().to_canonical().is_loopback()
}

/// Fails at the start if the port could not be opened later.
pub(super) fn check_free(option: &'static str, list: &AddressList) -> Result<(), NodeError> {
    for at in ip_addresses(list) {
        let bound = listen::new_socket(Type::STREAM, at).and_then(|socket| socket.bind(&at.into()));
        if let Some(error) = bound.err().filter(|error| error.kind() != ErrorKind::AddrNotAvailable)
        {
            return Err(listen::failure(option, at, &error));
        }
    }
    Ok(())
}

/// Waits until all servers have the keyspace. A new server must also get its data, and learn whether its
/// cluster requires tokens.
pub(super) async fn wait_until_current<M: Machine>(replica: &Replica, acl: &Resolver) {
    let keyspace = replica.space::<M>();
    while !replica.serves(M::SPACE)
        || keyspace.barrier().await.is_err()
        || (acl.may_count() && !acl.mode().is_on)
    {
        tokio::time::sleep(WAIT_PERIOD).await;
    }
}

/// Resolves on another thread, because listing the interfaces of a host with many containers takes a while.
pub(super) async fn resolve(list: AddressList) -> Result<Vec<ListenAddress>, NodeError> {
    let found = support::tasks::blocking(move || list.resolve()).await;
    let found = found.map_err(|error| NodeError::Fault(error.to_string()))?;
    found.map_err(|error| NodeError::Config(error.to_string()))
}
