//! Removes the networks of the cluster from a host whose agent has stopped.

use std::{fs, io};

use docker::{Removal, RemovalError};

use super::options::NETWORKS_FOLDER;

/// Why networks stay on this host.
#[derive(Debug, thiserror::Error)]
pub enum RemoveNetworksError {
    /// It would create them again.
    #[error("the agent of this host runs; stop it first")]
    AgentRuns,
    /// The Docker Engine keeps networks.
    #[error("the Docker Engine keeps networks: {0}")]
    Engine(#[from] RemovalError),
    /// The kernel or a file refuses.
    #[error("cannot remove the networks from this host: {0}")]
    Host(#[from] io::Error),
}

/// Removes the networks from the Docker Engine and from the kernel, and reports each step. With
/// `keep_used`, those that have containers stay. An entry host loses its proxy in any case.
///
/// # Errors
///
/// Something stays that should not.
pub async fn remove_networks(
    keep_used: bool,
    mut report: impl FnMut(Removal),
) -> Result<(), RemoveNetworksError> {
    if plugin_proxy::agent_listens().await? {
        return Err(RemoveNetworksError::AgentRuns);
    }
    // The Engine asks the driver for each step.
    let (socket, path) = overlay::open_socket()?;
    // The second branch ends only if the first can't succeed.
    let removal = async {
        let proxy = host::ingress::remove_proxy().await;
        docker::remove_networks(keep_used, &mut report).await?;
        if proxy? {
            report(Removal::Removed("portolan-ingress".to_owned()));
        }
        Ok(())
    };
    let in_engine = tokio::select! {
        outcome = removal => outcome,
        outcome = plugin_proxy::stand_in(socket) => outcome.map_err(Into::into),
    };
    fs::remove_file(path)?;
    overlay::kernel::remove_networks(NETWORKS_FOLDER.into(), keep_used).await?;
    in_engine
}
