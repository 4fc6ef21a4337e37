//! Stops a project that Docker Compose runs, so that the scheduler's containers can replace its own.

use base::time;
use bollard::models::ContainerInspectResponse;
use engines::found;
use fleet_types::labels;
use futures::future::try_join_all;

use super::engine::{Result, ask, failure};
use super::observe;
use super::observe::{Observed, anonymous_volumes, label};
use super::runtime::{Docker, Pace};
use crate::runtime::{Container, RuntimeError};

impl Docker {
    pub(super) async fn stop_compose(&self, project: &str) -> Result<Vec<Container>> {
        let engine = self.engine().await?;
        let listed = engine.list(Some(&format!("{}={project}", labels::COMPOSE_PROJECT))).await?;
        let mut running = Vec::new();
        for id in listed.into_iter().filter_map(|container| container.id) {
            running.extend(engine.inspect(&id).await?.filter(|container| {
                !self.is_own(container)
                    && label(container, labels::COMPOSE_ONE_OFF) == Some("False")
            }));
        }
        let id = |found: &ContainerInspectResponse| found.id.clone().unwrap_or_default();
        let ids: Vec<_> = running.iter().map(id).collect();
        self.cache.lock().taken_over.extend(ids.iter().cloned());
        // A service stops after those that depend on it.
        while !running.is_empty() {
            let (mut next, mut later): (Vec<_>, Vec<_>) =
                running.iter().cloned().partition(|container| !is_needed(container, &running));
            if next.is_empty() {
                next.append(&mut later);
            }
            try_join_all(
                next.iter()
                    .map(|container| self.stop_found(&engine, container, Pace::Ordered(None))),
            )
            .await?;
            running = later;
        }
        for network in ask(engine.client.list_networks(None)).await? {
            let owner = network.labels.as_ref().and_then(|all| all.get(labels::COMPOSE_PROJECT));
            if owner.is_some_and(|name| name == project)
                && network.driver.as_deref() != Some(overlay::DRIVER)
            {
                let removed = engine.client.remove_network(&network.id.unwrap_or_default()).await;
                self.touch(None);
                found(removed).map_err(|error| {
                    let (name, why) = (network.name.unwrap_or_default(), failure(error));
                    RuntimeError::Failed(format!("can't replace the local network {name}: {why}"))
                })?;
            }
        }
        let mut containers = Vec::new();
        for id in &ids {
            containers.extend(engine.inspect(id).await?.map(|found| describe(project, &found)));
        }
        Ok(containers)
    }
}

fn is_needed(container: &ContainerInspectResponse, running: &[ContainerInspectResponse]) -> bool {
    let lists = running.iter().filter_map(|other| label(other, labels::COMPOSE_DEPENDS_ON));
    let mut needed = lists.flat_map(|list| list.split(',')).map(|entry| entry.split(':').next());
    needed.any(|service| service == label(container, labels::COMPOSE_SERVICE))
}

fn describe(project: &str, found: &ContainerInspectResponse) -> Container {
    let mut report = Observed::new(found, time::wall_seconds()).container.report;
    report.unwatched_volumes = anonymous_volumes(found);
    let target = report.unwatched_volumes.keys().next();
    report.keeps_data = target.map(|at| format!("has an anonymous volume at {at}"));
    let (project, instance) = (project.to_owned(), observe::name(found).to_owned());
    Container { project, instance, report, ..Container::default() }
}
