//! Lets containers ask for each other by name.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use base::lifecycle::{Shutdown, Tasks};
use base::reach::Detours;
use container_dns::{ContainerDns, ContainerNames, Handover};
use dns::LocalNames;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use gossip::Gossip;
use host::StorePorts;
use overlay::Overlay;

use super::endpoints::Servers;
use super::{options, scheduling};

/// The names of the containers in the cluster's networks.
struct OverlayNames(Overlay);

impl ContainerNames for OverlayNames {
    fn addresses<'a>(
        &'a self,
        sandbox: &'a Path,
        name: &'a str,
    ) -> BoxFuture<'a, Option<Vec<IpAddr>>> {
        self.0.addresses(sandbox, name).boxed()
    }

    fn name<'a>(&'a self, sandbox: &'a Path, address: IpAddr) -> BoxFuture<'a, Option<String>> {
        self.0.name_of(sandbox, address).boxed()
    }
}

/// What answers the DNS questions of containers, and their requests to the store.
pub(super) struct Answering {
    pub(super) services: LocalNames,
    pub(super) handover: Handover,
    pub(super) stores: StorePorts,
    /// They end before the store does, so that no question gets an error instead of waiting for the
    /// next process.
    pub(super) tasks: Tasks,
}

impl Answering {
    pub(super) fn new(servers: &Servers, handover: Handover) -> Self {
        Self {
            services: servers.dns.local_names(),
            handover,
            stores: scheduling::store_ports(Arc::clone(&servers.http), servers.backends.clone()),
            tasks: servers.backends.tasks.clone(),
        }
    }

    /// Starts to answer. If that is not possible, the log says why.
    pub(super) fn start(self, overlay: Option<&Overlay>) -> Option<ContainerDns> {
        let Self { services, handover, tasks, .. } = self;
        let containers = overlay
            .map(|overlay| Arc::new(OverlayNames(overlay.clone())) as Arc<dyn ContainerNames>);
        let folder = options::network_namespaces();
        let started = ContainerDns::start_with(handover, services, containers, folder, &tasks);
        let warn = |error: &io::Error| {
            tracing::warn!(%error, "containers can't resolve the names of services");
        };
        let dns = started.inspect_err(warn).ok()?;
        if let Some(overlay) = overlay {
            tasks.spawn(answer_cni_containers(overlay.clone(), dns.clone(), tasks.shutdown()));
        }
        Some(dns)
    }
}

/// Makes each container wait with its start until the agent listens inside it.
pub(super) fn prepare_containers(overlay: &Overlay, dns: Option<ContainerDns>, stores: StorePorts) {
    overlay.before_start(move |sandbox| {
        let dns = dns.clone();
        let stores = stores.clone();
        Box::pin(async move {
            stores.prepare(sandbox.clone()).await;
            if let Some(dns) = dns {
                dns.prepare(sandbox).await;
            }
        })
    });
}

/// Returns a function that finds the gossip port of a member by its name.
pub(super) fn gossip_ports(
    gossip: Gossip,
    detours: Detours,
) -> impl Fn(&str) -> Option<SocketAddr> + Send + Sync + 'static {
    move |name| {
        let member = gossip.member_named(name)?;
        Some(detours.apply(SocketAddr::new(member.address.parse().ok()?, member.port)))
    }
}

/// Lets the containers of containerd and other runtimes ask for names, until the shutdown. Those of
/// the Docker Engine are found without this.
async fn answer_cni_containers(overlay: Overlay, dns: ContainerDns, mut shutdown: Shutdown) {
    let mut known = BTreeSet::new();
    loop {
        let changed = overlay.changed();
        let sandboxes = overlay.cni_sandboxes();
        for sandbox in sandboxes.difference(&known) {
            dns.add(sandbox.clone()).await;
        }
        known = sandboxes;
        tokio::select! {
            () = changed => {}
            () = shutdown.wait() => return,
        }
    }
}
