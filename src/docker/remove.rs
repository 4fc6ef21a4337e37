//! Removes the networks of the cluster from the Engine, for a host that needs them no longer.
//!
//! Without their driver, the Engine can't remove them, and waits for it whenever one of their containers
//! starts or stops.

use std::collections::BTreeMap;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{ContainerSummary, NetworkConnectRequest, NetworkDisconnectRequest};
use bollard::query_parameters::ListContainersOptions;

use super::networks::list_networks;
use crate::agent::engine_error;

/// The network through which the Engine connects the containers of our networks to the outside. It
/// creates this network whenever it needs it.
const GATEWAY_NETWORK: &str = "docker_gwbridge";
const DEFAULT_NETWORK: &str = "bridge";

/// What was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removal {
    /// A network was removed.
    Removed(String),
    /// A network stays, because containers use it.
    Kept(String),
    /// A container has lost a network.
    Disconnected {
        /// The container's name.
        container: String,
        /// The network's name.
        network: String,
    },
    /// A container that had no network left is on the default bridge, so that its ports stay published.
    Bridged(String),
}

/// The Engine can't be reached, or has refused a step.
#[derive(Debug, thiserror::Error)]
#[error("{}", engine_error(.0))]
pub struct RemovalError(Error);

/// Removes the networks of our driver, and reports each step. Those that containers use, also stopped
/// ones, stay with `keep_used`; otherwise their containers are disconnected. A host without an Engine
/// has nothing to remove.
///
/// # Errors
///
/// The first one. All other networks are still removed.
pub async fn remove_networks(
    keep_used: bool,
    report: &mut impl FnMut(Removal),
) -> Result<(), RemovalError> {
    let engine = match Docker::connect_with_defaults() {
        Err(Error::SocketNotFoundError(_)) => return Ok(()),
        engine => engine.map_err(RemovalError)?,
    };
    remove_from(&engine, keep_used, report).await.map_err(RemovalError)
}

async fn remove_from(
    engine: &Docker,
    keep_used: bool,
    report: &mut impl FnMut(Removal),
) -> Result<(), Error> {
    let networks = list_networks(engine).await?;
    if networks.is_empty() {
        return Ok(());
    }
    let all = ListContainersOptions { all: true, ..ListContainersOptions::default() };
    let containers = engine.list_containers(Some(all)).await?;
    let mut users: Vec<User> = containers.into_iter().map(User::new).collect();
    let mut outcome = Ok(());
    for network in networks {
        let (name, id) = (network.name.unwrap_or_default(), network.id.unwrap_or_default());
        let is_it = |key: &String, its: &String| *its == id || (its.is_empty() && *key == name);
        let uses = |user: &User| user.networks.iter().any(|(key, its)| is_it(key, its));
        if keep_used && users.iter().any(uses) {
            report(Removal::Kept(name));
            continue;
        }
        for user in users.iter_mut().filter(|user| uses(user)) {
            user.networks.retain(|key, its| !is_it(key, its));
            let is_internal = network.internal.unwrap_or_default();
            outcome = outcome.and(user.disconnect(engine, &name, is_internal, report).await);
        }
        let removed = engine.remove_network(&id).await;
        outcome = outcome.and(removed.map(|()| report(Removal::Removed(name))));
    }
    drop(engine.remove_network(GATEWAY_NETWORK).await); // the Engine refuses this while it is in use
    outcome
}

/// A container.
struct User {
    name: String,
    /// The ids of its networks by their names. A container that has never run may have no ids.
    networks: BTreeMap<String, String>,
    publishes: bool,
}

impl User {
    fn new(container: ContainerSummary) -> Self {
        let networks = container.network_settings.and_then(|settings| settings.networks);
        let networks = networks.unwrap_or_default().into_iter();
        // The other names are those of links: /web/db.
        let names = container.names.unwrap_or_default().into_iter();
        let mut names = names.map(|name| name.trim_start_matches('/').to_owned());
        Self {
            name: names.find(|name| !name.contains('/')).or(container.id).unwrap_or_default(),
            networks: networks.map(|(key, it)| (key, it.network_id.unwrap_or_default())).collect(),
            publishes: container.ports.iter().flatten().any(|port| port.public_port.is_some()),
        }
    }

    async fn disconnect(
        &self,
        engine: &Docker,
        network: &str,
        is_internal: bool,
        report: &mut impl FnMut(Removal),
    ) -> Result<(), Error> {
        let container = || self.name.clone();
        let request = NetworkDisconnectRequest { container: container(), force: Some(true) };
        engine.disconnect_network(network, request).await?;
        report(Removal::Disconnected { container: container(), network: network.to_owned() });
        if self.networks.is_empty() && self.publishes && !is_internal {
            let request = NetworkConnectRequest { container: container(), endpoint_config: None };
            engine.connect_network(DEFAULT_NETWORK, request).await?;
            report(Removal::Bridged(container()));
        }
        Ok(())
    }
}
