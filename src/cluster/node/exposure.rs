//! Warns while other machines can write or read the gossip key without a token.
//!
//! The warning goes to the log and to `/v1/agent/self`. In a secure cluster it also goes to the catalog, so that
//! `status` shows it on every host. Other clusters keep exactly the metadata that Consul would have.
//!
//! The rights of the anonymous token and of the agent's default token count as rights without a token. HTTPS with `verify_incoming`
//! causes no warning. A firewall doesn't end the warning, because the agent can't see whom the firewall admits.
//!
//! In a cluster that is not secure, `status` shows the warning only on the host that it concerns.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::Stage;
use acl::{Level, Resolver, Resource};
use base::lifecycle::Tasks;
use http_api::{Backends, Guards, Options};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::endpoints::Servers;

/// Maximum number of addresses that the warning names.
const NAMED_MAX: usize = 3;
/// How often an open port is examined without a notification. A cluster becomes secure without one.
const ROUND: Duration = Duration::from_secs(10);

/// The addresses at which other machines reach the HTTP API without a certificate. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct OpenPorts(watch::Sender<BTreeSet<SocketAddr>>);

/// Keeps an address in [`OpenPorts`] until it is dropped.
pub(super) struct OpenPort(OpenPorts, SocketAddr);

impl OpenPorts {
    /// Adds the address of a listener, unless it is on loopback.
    pub(super) fn add(&self, listener: &TcpListener) -> Option<OpenPort> {
        let at = listener.local_addr().ok().filter(|at| !at.ip().to_canonical().is_loopback())?;
        self.0.send_if_modified(|all| all.insert(at));
        Some(OpenPort(self.clone(), at))
    }
}

impl Drop for OpenPort {
    fn drop(&mut self) {
        let Self(ports, at) = self;
        ports.0.send_if_modified(|all| all.remove(at));
    }
}

struct Exposure {
    ports: OpenPorts,
    etcd: watch::Sender<Option<String>>,
    zookeeper: watch::Sender<Option<String>>,
    acl: Resolver,
    options: Arc<Options>,
    guards: Guards,
    backends: Backends,
}

/// Keeps the warning current until the shutdown of `tasks`.
pub(super) fn start(servers: &Servers, tasks: &Tasks) {
    let Some(acl) = servers.guards.acl.clone() else { return };
    let (ports, options) = (servers.open_ports.clone(), Arc::clone(&servers.http));
    let (guards, backends) = (servers.guards.clone(), servers.backends.clone());
    let (etcd, zookeeper) = (servers.etcd_warning.clone(), servers.zookeeper_warning.clone());
    tasks.spawn_until_shutdown(
        Exposure { ports, etcd, zookeeper, acl, options, guards, backends }.follow(),
    );
}

impl Exposure {
    async fn follow(self) {
        let (mut ports, mut etcd) = (self.ports.0.subscribe(), self.etcd.subscribe());
        let mut zookeeper = self.zookeeper.subscribe();
        loop {
            let (changed, open) = (self.acl.changed(), ports.borrow_and_update().clone());
            let of_http = if open.is_empty() { None } else { self.warning(&open).await };
            let all = of_http.into_iter().chain(etcd.borrow_and_update().clone());
            let all = all.chain(zookeeper.borrow_and_update().clone());
            self.publish(all.reduce(|first, second| format!("{first}; {second}"))).await;
            // All branches are cancel safe, because the next round reads everything again.
            tokio::select! {
                _ = ports.changed() => {}
                _ = etcd.changed() => {}
                _ = zookeeper.changed() => {}
                _ = tokio::time::timeout(ROUND, changed), if !open.is_empty() => {}
            }
        }
    }

    async fn warning(&self, open: &BTreeSet<SocketAddr>) -> Option<String> {
        let (mode, access) = (self.acl.mode(), &self.options.access);
        let mut writes = access.has_remote_writers();
        let mut has_key = self.guards.replica.is_some()
            && self.backends.gossip.is_encrypted()
            && !access.blocks("/v1/operator/keyring")
            && (mode.denies || !self.acl.limits_local_users());
        if mode.is_on {
            // Without rights, the agent refuses these clients too.
            let rights = self.acl.rights(&self.acl.credential(None)).await.ok()?;
            writes &= Resource::ALL.into_iter().any(|resource| rights.writes_any(resource));
            has_key &= rights.allows(Resource::Keyring, "", Level::Read);
        }
        let what = match (writes, has_key) {
            (true, true) => "write, and read the gossip key,",
            (true, false) => "write",
            (false, true) => "read the gossip key",
            (false, false) => return None,
        };
        let cure = if mode.denies {
            "Take these rights from the anonymous token and from the agent's default token"
        } else {
            "Require tokens with \"portolan secure --acl\", or listen only on 127.0.0.1"
        };
        let named: Vec<_> = open.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        Some(format!(
            "anyone who reaches {} may {what} without a token. {cure}",
            named.join(" or ")
        ))
    }

    async fn publish(&self, warning: Option<String>) {
        let last = std::mem::replace(&mut *self.guards.exposure.lock(), warning.clone());
        match &warning {
            None if last.is_none() => return,
            None => tracing::info!("no port lets other machines write without a token any more"),
            Some(text) if last != warning => tracing::warn!("{text}"),
            Some(_) => {}
        }
        if self.guards.identity.as_ref().is_some_and(|own| own.stage() != Stage::Open) {
            self.backends.agent.set_port_problem(warning).await;
        }
    }
}
