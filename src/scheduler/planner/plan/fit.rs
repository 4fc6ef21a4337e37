//! Whether a host fits a service.

use std::collections::BTreeMap;

use fleet_types::limits::CONTAINERS_A_HOST_MAX;
use fleet_types::{Port, Resources, Service, Standing, State, Wanted};

use super::view::PlanningView;
use crate::reasons::Unfit;

/// What the containers of all projects take of one host.
#[derive(Clone, Debug, Default)]
pub(super) struct Load<'a> {
    reserved: Resources,
    containers: u32,
    /// Each port with its service.
    ports: Vec<(&'a Port, &'a str)>,
}

impl<'a> Load<'a> {
    pub(super) fn add(&mut self, name: &'a str, service: &'a Service) {
        let wanted = service.placement.reserved;
        self.reserved.millicpus = self.reserved.millicpus.saturating_add(wanted.millicpus);
        self.reserved.memory = self.reserved.memory.saturating_add(wanted.memory);
        self.containers += 1;
        self.ports.extend(service.placement.ports.iter().map(|port| (port, name)));
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.reserved.millicpus = self.reserved.millicpus.saturating_add(other.reserved.millicpus);
        self.reserved.memory = self.reserved.memory.saturating_add(other.reserved.memory);
        self.containers += other.containers;
        self.ports.extend(&other.ports);
    }

    /// The load without one container of this service.
    pub(super) fn without(&self, service: &Service) -> Self {
        let (mut rest, freed) = (self.clone(), service.placement.reserved);
        rest.reserved.millicpus = rest.reserved.millicpus.saturating_sub(freed.millicpus);
        rest.reserved.memory = rest.reserved.memory.saturating_sub(freed.memory);
        rest.containers = rest.containers.saturating_sub(1);
        for port in &service.placement.ports {
            if let Some(at) = rest.ports.iter().position(|(taken, _)| std::ptr::eq(*taken, port)) {
                rest.ports.remove(at);
            }
        }
        rest
    }

    /// How full a host is, in thousandths. What is reserved counts, or what is used if that is more. A
    /// container also counts by itself, because a new one has used nothing yet.
    pub(super) fn fullness(&self, state: &State, host: &str) -> u64 {
        const A_CONTAINER: u64 = 20;
        let share = |part: u64, whole: u64| part.saturating_mul(1000) / whole.max(1);
        let (capacity, Some(record)) = (state.capacity(host), state.hosts.get(host)) else {
            return u64::MAX;
        };
        let shares = [
            share(self.reserved.millicpus, capacity.millicpus),
            share(self.reserved.memory, capacity.memory),
            share(record.used.millicpus, record.capacity.millicpus),
            share(record.used.memory, record.capacity.memory),
        ];
        let most = shares.into_iter().max().unwrap_or_default();
        most.saturating_add(A_CONTAINER * u64::from(self.containers))
    }
}

/// The loads of all hosts. They are counted only if a plan needs them.
pub(super) struct Loads<'a> {
    state: &'a State,
    counted: Option<BTreeMap<&'a str, Load<'a>>>,
}

impl<'a> Loads<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        Self { state, counted: None }
    }

    pub(super) fn of(&mut self, host: &'a str) -> &mut Load<'a> {
        self.counted.get_or_insert_with(|| count(self.state)).entry(host).or_default()
    }
}

fn count(state: &State) -> BTreeMap<&str, Load<'_>> {
    let mut loads = BTreeMap::<_, Load<'_>>::new();
    for (project, assignments) in &state.assignments {
        let Some(project) = state.projects.get(project) else { continue };
        for (host, assignment) in assignments {
            let load = loads.entry(host.as_str()).or_default();
            for instance in assignment.instances.values() {
                match project.services.get_key_value(&instance.service) {
                    Some((name, service))
                        if instance.wanted.is_active() || instance.wanted == Wanted::Retire =>
                    {
                        load.add(name, service);
                    }
                    _ => load.containers += 1,
                }
            }
        }
    }
    loads
}

/// Checks what a host is, whether or not it is up.
pub(super) fn suits<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    host: &str,
) -> Result<(), Unfit<'a>> {
    let state = view.state;
    let record = state.hosts.get(host).ok_or(Unfit::Unknown)?;
    for constraint in &service.placement.constraints {
        if !state.meets(host, constraint) {
            return Err(Unfit::Constraint(constraint));
        }
    }
    if service.is_replicating() && !record.knows_replication
        || service.has_pre_start && !record.knows_pre_start
    {
        return Err(Unfit::OldRelease);
    }
    let is_old = |name: &&String| state.transfers.is_leftover(host, name);
    if let Some(name) = service.placement.volumes.iter().find(is_old) {
        return Err(Unfit::OldData(name));
    }
    let platforms = &service.image.platforms;
    if !platforms.is_empty() && !platforms.contains(&record.platform) {
        return Err(Unfit::Platform(&record.platform));
    }
    let is_local = |name: &String| view.project.local_networks.contains(name);
    let mut networks = service.placement.external_networks.iter().filter(|name| is_local(name));
    networks
        .find(|name| !record.local_networks.contains(*name))
        .map_or(Ok(()), |name| Err(Unfit::Network(name)))
}

/// Checks whether a host takes new containers of a service, apart from its load.
pub(super) fn admits<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    host: &str,
) -> Result<(), Unfit<'a>> {
    suits(view, service, host)?;
    if view.state.standing(host) != Standing::Up {
        return Err(Unfit::Down);
    }
    if view.state.is_drained(host) {
        return Err(Unfit::Drained);
    }
    let is_cut_off = view.state.hosts.get(host).is_some_and(|record| record.is_cut_off);
    if is_cut_off && uses_cluster_network(view, service) { Err(Unfit::CutOff) } else { Ok(()) }
}

fn uses_cluster_network(view: &PlanningView<'_>, service: &Service) -> bool {
    let mut networks = service.reach.networks.keys().chain(&service.placement.external_networks);
    networks.any(|name| !view.project.local_networks.contains(name))
}

/// Checks whether a host with this load has room for one more container.
pub(super) fn has_room<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    host: &str,
    load: &Load<'a>,
) -> Result<(), Unfit<'a>> {
    let record = view.state.hosts.get(host).ok_or(Unfit::Unknown)?;
    for port in &service.placement.ports {
        let own = record.foreign_projects.get(view.name);
        let is_replaced = |name: &String| own.is_some_and(|own| own.contains_key(name));
        let foreign = record.foreign_ports.iter().filter(|(name, _)| !is_replaced(name));
        let foreign =
            foreign.flat_map(|(name, ports)| ports.iter().map(|port| (port, name.as_str())));
        let mut taken = load.ports.iter().copied().chain(foreign);
        if let Some((_, user)) = taken.find(|(taken, _)| taken.collides_with(port)) {
            return Err(Unfit::Port(port, user));
        }
    }
    has_capacity(view.state, service, host, load)
}

/// The same without the ports.
pub(super) fn has_capacity(
    state: &State,
    service: &Service,
    host: &str,
    load: &Load<'_>,
) -> Result<(), Unfit<'static>> {
    let exceeds = |wanted: u64, reserved: u64, capacity| {
        wanted > 0 && wanted.saturating_add(reserved) > capacity
    };
    let (wanted, reserved) = (service.placement.reserved, load.reserved);
    let capacity = state.capacity(host);
    if exceeds(wanted.millicpus, reserved.millicpus, capacity.millicpus) {
        Err(Unfit::Processors)
    } else if exceeds(wanted.memory, reserved.memory, capacity.memory) {
        Err(Unfit::Memory)
    } else if load.containers >= CONTAINERS_A_HOST_MAX {
        Err(Unfit::Full)
    } else {
        Ok(())
    }
}
