//! Compares the connections that the overlay knows with those that the Engine has.
//!
//! The Engine gives up a call after 30 s, and goes on as if it had succeeded. So the overlay can't rely
//! on learning that a connection has ended.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::query_parameters::ListContainersOptions;
use overlay::{Overlay, Problem};
use tokio::sync::watch;

use super::follow::{COMPARE_INTERVAL, ask};

/// What one comparison tells the next.
#[derive(Default)]
pub(super) struct Endpoints {
    /// The connections that only the Engine had last time. They may have begun and ended meanwhile.
    unknown: BTreeSet<String>,
    problems: watch::Sender<Vec<Problem>>,
}

impl Endpoints {
    /// The containers that the Engine regards as connected, and that are not.
    pub(super) fn problems(&self) -> watch::Receiver<Vec<Problem>> {
        self.problems.subscribe()
    }

    /// Returns the time until the next comparison.
    pub(super) async fn compare(
        &mut self,
        engine: &Docker,
        overlay: &Overlay,
    ) -> Result<Duration, Error> {
        // First, so that the Engine's lists are newer.
        let (known, networks) = (overlay.engine_endpoints(), overlay.engine_networks());
        let running = connections(engine, &networks).await?;
        let mut missing: BTreeMap<_, _> = known
            .iter()
            .filter_map(|(id, network)| Some((id, (*network)?)))
            .filter(|(id, _)| !running.contains_key(*id))
            .collect();
        // A container that is starting or stopping is in no list of containers, but in that of its network.
        missing.retain(|_, number| networks.values().any(|known| known == number));
        for (network, number) in &networks {
            if missing.values().any(|of| of == number) {
                let present = endpoints_of(engine, network).await?;
                missing.retain(|id, _| !present.contains(*id));
            }
        }
        overlay.forget_endpoints(&missing.into_keys().cloned().collect()).await;

        let (known, host) = (overlay.engine_endpoints(), overlay.host());
        let unknown: BTreeMap<_, _> =
            running.into_iter().filter(|(id, _)| !known.contains_key(id)).collect();
        let lost = unknown.iter().filter(|(id, _)| self.unknown.contains(*id));
        let lost = lost.map(|(_, (container, network))| Problem {
            problem: format!("The container {container} on {host} has lost the network {network}."),
            cure: format!("On {host}: docker restart {container}"),
        });
        self.problems.send_replace(lost.collect());
        self.unknown = unknown.into_keys().collect();
        Ok(COMPARE_INTERVAL)
    }
}

/// The connections of running containers to these networks, each with the names of both.
async fn connections(
    engine: &Docker,
    networks: &BTreeMap<String, u32>,
) -> Result<BTreeMap<String, (String, String)>, Error> {
    let mut found = BTreeMap::new();
    if networks.is_empty() {
        return Ok(found);
    }
    let filters = HashMap::from([("status".to_owned(), vec!["running".to_owned()])]);
    let options = ListContainersOptions { filters: Some(filters), ..Default::default() };
    for container in ask(engine.list_containers(Some(options))).await? {
        let name = container.names.unwrap_or_default().into_iter().min_by_key(String::len);
        let name = name.unwrap_or_default().trim_start_matches('/').to_owned();
        let connected = container.network_settings.and_then(|settings| settings.networks);
        found.extend(connected.into_iter().flatten().filter_map(|(network, endpoint)| {
            networks.get(&endpoint.network_id?)?;
            let id = endpoint.endpoint_id.filter(|id| !id.is_empty())?;
            Some((id, (name.clone(), network)))
        }));
    }
    Ok(found)
}

/// All connections to a network. None if the Engine has no such network.
async fn endpoints_of(engine: &Docker, network: &str) -> Result<BTreeSet<String>, Error> {
    match ask(engine.inspect_network(network, None)).await {
        Ok(found) => {
            let endpoints = found.containers.unwrap_or_default().into_values();
            Ok(endpoints.filter_map(|endpoint| endpoint.endpoint_id).collect())
        }
        Err(Error::DockerResponseServerError { status_code: 404, .. }) => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}
