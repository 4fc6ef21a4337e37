//! The containers of a network that don't run.
//!
//! A container remembers the id of its network, and can't start if the Engine has that network anew, as
//! after `docker network prune`. So the agent connects it again.

use std::collections::HashMap;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{ContainerSummary, EndpointSettings, NetworkConnectRequest};
use bollard::query_parameters::ListContainersOptions;

use super::follow::ask;

/// All containers in the network with this name, whether they run or not.
pub(super) async fn containers_of(
    engine: &Docker,
    network: &str,
) -> Result<Vec<ContainerSummary>, Error> {
    let filters = HashMap::from([("network".to_owned(), vec![network.to_owned()])]);
    let options = ListContainersOptions { all: true, filters: Some(filters), ..Default::default() };
    ask(engine.list_containers(Some(options))).await
}

/// Lets the containers of an earlier network with this name start in the one with this id.
///
/// # Errors
///
/// The last one. All other containers are still connected.
pub(super) async fn connect_again(engine: &Docker, network: &str, id: &str) -> Result<(), Error> {
    let mut outcome = Ok(());
    for container in containers_of(engine, network).await?.into_iter().filter_map(|it| it.id) {
        outcome = connect(engine, container, network, id).await.and(outcome);
    }
    outcome
}

async fn connect(engine: &Docker, container: String, network: &str, id: &str) -> Result<(), Error> {
    let found = ask(engine.inspect_container(&container, None)).await?;
    let runs = found.state.is_some_and(|state| state.running == Some(true));
    let earlier = found.network_settings.and_then(|settings| settings.networks?.remove(network));
    let is_stale = |it: &EndpointSettings| {
        it.network_id.as_deref().is_some_and(|known| !known.is_empty() && known != id)
    };
    let Some(earlier) = earlier.filter(|it| !runs && is_stale(it)) else { return Ok(()) };
    let endpoint_config = Some(EndpointSettings { network_id: Some(id.to_owned()), ..earlier });
    ask(engine.connect_network(id, NetworkConnectRequest { container, endpoint_config })).await
}
