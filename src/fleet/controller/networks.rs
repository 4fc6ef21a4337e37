//! Creates and removes the networks of a project.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use model::Network;
use overlay::{Directory, DirectoryError, NetworkRecord, NewNetwork, free_ipv6_prefix};
use tokio::time::sleep;

/// The label that names the project of a network.
const PROJECT_LABEL: &str = "com.docker.compose.project";
/// How long hosts may need to report that a network is gone or has no containers.
const PATIENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);

type Networks = BTreeMap<String, Network>;

fn project_of(network: &NetworkRecord) -> Option<String> {
    network.options().labels.remove(PROJECT_LABEL)
}

/// Why a network that exists is not as the project wants it.
pub(crate) fn difference(project: &str, wanted: &Network, found: &NetworkRecord) -> Option<String> {
    let name = &found.name;
    let is_same = wanted.subnet.is_none_or(|subnet| subnet == found.subnet)
        && wanted.has_ipv6 == found.ipv6.is_some()
        && wanted.options.internal == found.options().internal;
    if is_same {
        return None;
    }
    Some(if project_of(found).as_deref() == Some(project) {
        format!("network {name} exists with other settings; run \"compose down\" first")
    } else {
        format!("network {name} exists with other settings, and is not of this project")
    })
}

/// Creates the networks that are missing.
pub(crate) async fn create(
    directory: &Directory,
    host: &str,
    networks: &Networks,
) -> Result<(), DirectoryError> {
    let exists = async |name: &str| {
        Ok::<_, DirectoryError>(
            directory.networks().await?.iter().any(|network| network.name == name),
        )
    };
    for (name, network) in networks.iter().filter(|(_, network)| !network.is_external) {
        if exists(name).await? {
            continue;
        }
        let ipv6 = network.ipv6.or_else(|| network.has_ipv6.then(free_ipv6_prefix));
        let new =
            NewNetwork { name: name.clone(), subnet: network.subnet, ipv6, host: host.to_owned() };
        if let Err(error) = directory.create_with(&new, &network.options).await {
            // Another `up` may have been faster.
            if !exists(name).await? {
                return Err(error);
            }
        }
    }
    Ok(())
}

/// The same, just after a host has removed networks with these names.
pub(crate) async fn create_patiently(
    directory: &Directory,
    host: &str,
    networks: &Networks,
) -> Result<(), String> {
    let until = time::now() + PATIENCE * 3;
    loop {
        match create(directory, host, networks).await {
            Err(_) if time::now() < until => sleep(PAUSE).await,
            result => return result.map_err(|error| error.to_string()),
        }
    }
}

/// Removes the networks that the project has created. One that other containers use stays.
pub(crate) async fn remove(
    directory: &Directory,
    project: &str,
    networks: &Networks,
) -> Result<(), String> {
    let until = time::now() + PATIENCE;
    loop {
        let mut is_in_use = false;
        for found in directory.networks().await.map_err(|error| error.to_string())? {
            let is_wanted = networks.get(&found.name).is_some_and(|network| !network.is_external);
            if !is_wanted || project_of(&found).as_deref() != Some(project) {
                continue;
            }
            match directory.remove(&found.name).await {
                Ok(()) => {}
                Err(DirectoryError::Refused(_)) => is_in_use = true,
                Err(error) => return Err(error.to_string()),
            }
        }
        if !is_in_use || time::now() > until {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}
