//! Replaces the networks whose subnets an `up` changes. Its sender stops their containers first, and the deployment starts
//! them again. A container remembers the id of the old network, so its host's agent connects it to the new one
//! (`networks/stopped.rs` in `discovery/docker`).

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::api::Deployment;
use fleet_types::{Network, State};
use futures::future::join_all;
use overlay::{NetworkRecord, NewNetwork};
use tokio::time::{sleep, timeout};

use super::error::{AdminError, refuse};
use super::handle::Admin;
use crate::networks;

/// How long the Engines get to drop a network that is removed.
const ENGINE_WAIT_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);

/// The networks to replace, each with its new settings.
pub(super) type Renewed = BTreeMap<String, Network>;

impl Admin {
    /// Returns the networks that a deployment replaces. Fails if one of the new ones can't be created.
    pub(super) async fn renewed_networks(
        &self,
        project: &str,
        deployment: &Deployment,
        existing: &[NetworkRecord],
    ) -> Result<Renewed, AdminError> {
        let mut renewed = Renewed::new();
        let mut replacements = Vec::new();
        for found in
            existing.iter().filter(|found| deployment.renewed_networks.contains(&found.name))
        {
            let Some(wanted) = deployment.networks.get(&found.name) else { continue };
            if networks::needs_renewal(project, wanted, found) {
                let new = NewNetwork {
                    name: found.name.clone(),
                    subnet: wanted.subnet,
                    ipv6: wanted.ipv6,
                    host: self.name.clone(),
                };
                replacements.push((new, wanted.options.clone()));
                renewed.insert(found.name.clone(), wanted.clone());
            }
        }

        if let Some(directory) = &self.networks
            && !replacements.is_empty()
        {
            directory.check_replacements(&replacements).await?;
        }
        Ok(renewed)
    }

    /// Removes the old networks, so that the deployment creates the new ones.
    pub(super) async fn remove_renewed(
        &self,
        state: &State,
        project: &str,
        renewed: &Renewed,
    ) -> Result<(), AdminError> {
        let Some(directory) = &self.networks else { return Ok(()) };
        if renewed.is_empty() {
            return Ok(());
        }

        networks::remove(directory, project, renewed).await?;
        let left = directory.networks().await?;
        if let Some(used) = left.iter().find(|network| renewed.contains_key(&network.name)) {
            return refuse(format!(
                "network {} can't be replaced, because containers still use it; remove them and run \"compose up\" again, which also \
                 starts the stopped services",
                used.name
            ));
        }

        // A host that lags behind would start the containers in the old networks.
        let hosts = state.assignments.get(project).into_iter().flat_map(BTreeMap::keys);
        let waits = hosts.map(|host| self.wait_until_dropped(host, renewed));
        drop(timeout(ENGINE_WAIT_MAX, join_all(waits)).await);
        Ok(())
    }

    async fn wait_until_dropped(&self, host: &str, renewed: &Renewed) {
        let Some(engines) = &self.engines else { return };
        let Ok(engine) = engines.connect(host).await else { return };
        for name in renewed.keys() {
            while engine.inspect_network(name, None).await.is_ok() {
                sleep(PAUSE).await;
            }
        }
    }
}
