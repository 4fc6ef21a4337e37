//! What the Engine has besides the scheduler's containers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use bollard::models::{ContainerInspectResponse, ContainerSummaryStateEnum as State};
use bollard::query_parameters::ListVolumesOptions;
use engines::proxy;
use fleet_types::{Port, labels};
use futures::stream::{self, StreamExt, TryStreamExt};
use host_data::saved_logs::LogKeeper;
use host_data::volumes::{Parking, Pooled};

use super::engine::{Engine, Inspection, Result, ask};
use super::observe::is_anonymous;
use super::runtime::{Docker, DockerOptions};
use super::watch::INSPECTIONS_MAX;
use super::{former, observe, volumes};
use crate::runtime::{FoundVolume, Inventory, Volumes};

impl Docker {
    pub(super) fn is_cut_off(&self) -> bool {
        self.options.overlay.as_ref().is_some_and(overlay::Overlay::is_cut_off)
    }

    pub(super) async fn describe_host(&self) -> Result<Inventory> {
        let engine = self.engine().await?;
        let (cached, changes) = {
            let cache = self.cache.lock();
            (cache.inventory.clone(), cache.host_changes)
        };
        let mut inventory = match cached {
            Some((inventory, read_at)) if read_at == changes => inventory,
            _ => {
                let (mut inventory, volumes) = read(&engine, &self.options).await?;
                self.cache.lock().volumes = Arc::new(volumes);
                if let Some(pool) = &self.options.pool {
                    inventory.standby = Some(Box::pin(pool.support()).await);
                }
                inventory
            }
        };
        let files = inventory.files.insert(self.options.files.inventory());
        files.has_restic = Some(engines::backups::Restic::is_installed());
        inventory.saved_logs = self.options.logs.as_ref().map(LogKeeper::inventory);
        let mut cache = self.cache.lock();
        if let Some(root) = engine.folders.first() {
            files.volume_bytes = cache.sizes.of(root, &inventory.volumes);
        }
        inventory.used = cache.usage.of(inventory.capacity);
        inventory.image_removals = cache.image_removals;
        let overlay = self.options.overlay.as_ref();
        inventory.is_cut_off = self.is_cut_off();
        let ports = overlay.map(overlay::Overlay::port_report);
        inventory.checked_ports = ports.as_ref().map(|ports| ports.checked.clone());
        cache.ports = ports.unwrap_or_default();
        inventory.closed_ports.clone_from(&cache.ports.problems);
        cache.inventory = Some((inventory.clone(), changes));
        Ok(inventory)
    }
}

async fn read(engine: &Engine, options: &DockerOptions) -> Result<(Inventory, Volumes)> {
    let (platform, capacity) = (engine.platform.clone(), engine.capacity);
    let mut inventory =
        Inventory { platform, capacity, takes_anonymous_volumes: true, ..Inventory::default() };
    let listed = ask(engine.client.list_volumes(None::<ListVolumesOptions>)).await?.volumes;
    let mut listed = listed.unwrap_or_default();
    let mut all_volumes = volumes::describe(engine, &listed).await?;
    for volume in &mut listed {
        let real = Parking::real_name(&volume.name).to_owned();
        if real != volume.name {
            // The stamp is on its way too, so it says nothing.
            all_volumes.insert(real.clone(), FoundVolume::default());
            volume.name = real;
        }
    }
    for mut volume in listed.into_iter().filter(|volume| !is_anonymous(&volume.name)) {
        // Such a volume has no data on this host, and must not count as a second one with its name.
        if Pooled::of(&volume.options).is_some_and(|pooled| pooled.is_closed()) {
            continue;
        }
        inventory.volumes.insert(volume.name, volume.labels.remove(labels::COMPOSE_PROJECT));
    }
    let networks = ask(engine.client.list_networks(None)).await?.into_iter();
    let local = networks.filter(|network| network.driver.as_deref() != Some(overlay::DRIVER));
    inventory.local_networks = local.filter_map(|network| network.name).collect();
    inventory.routes = overlay::routes().into_keys().collect();
    let mut inspections = Vec::new();
    for container in engine.list(None).await? {
        let node = container.labels.as_ref().and_then(|all| all.get(labels::NODE));
        if node == Some(&options.node_id) {
            continue;
        }
        volumes::add_writer(&mut all_volumes, &container);
        let all = container.labels.unwrap_or_default();
        if let Some((project, service)) = labels::compose_service(&all) {
            let name = labels::own_name(container.names.as_deref().unwrap_or_default());
            let containers = inventory.foreign_projects.entry(project.to_owned()).or_default();
            containers.insert(name.to_owned(), service.to_owned());
        }
        // A container in a loop of restarts keeps its ports, so that the inventory stays the same.
        let has_ports = container.ports.iter().flatten().any(|port| port.public_port.is_some());
        let holds_ports = has_ports || container.state == Some(State::RESTARTING);
        if holds_ports || all.contains_key(labels::NODE) || all.contains_key(proxy::LABEL) {
            let id = container.id.unwrap_or_default();
            inspections.push(async move {
                engine.inspect_unless_it_hangs(&id).await.map(|inspection| match inspection {
                    Inspection::Answered(found) => Some((*found?, holds_ports)),
                    Inspection::Hangs => None,
                })
            });
        }
    }
    let found: Vec<_> = stream::iter(inspections).buffered(INSPECTIONS_MAX).try_collect().await?;
    let found = found.iter().flatten();
    inventory.former_containers =
        former::among(found.clone().map(|(container, _)| container), options);
    let ports = found
        .filter(|(_, holds_ports)| *holds_ports)
        .map(|(container, _)| (observe::name(container).to_owned(), fixed_ports(container)));
    inventory.foreign_ports = ports.filter(|(_, ports)| !ports.is_empty()).collect();
    Ok((inventory, all_volumes))
}

/// The ports that the container has asked for by number.
fn fixed_ports(found: &ContainerInspectResponse) -> Vec<Port> {
    let all = found.host_config.iter().flat_map(|config| config.port_bindings.iter().flatten());
    let all = all.flat_map(|(inside, bindings)| {
        bindings.iter().flatten().filter_map(move |binding| {
            let number = binding.host_port.as_ref()?.parse().ok().filter(|number| *number != 0)?;
            let address =
                binding.host_ip.as_ref().and_then(|address| address.parse::<IpAddr>().ok());
            let protocol =
                inside.split_once('/').map_or("tcp", |(_, protocol)| protocol).to_owned();
            Some(Port {
                address: address.filter(|address| !address.is_unspecified()),
                number,
                protocol,
            })
        })
    });
    all.collect::<BTreeSet<_>>().into_iter().collect()
}
