//! The rules of placement: whether a host fits a service, and the sentence if it doesn't.
//!
//! Each rule is written once, in [`Rules`]. New replicas, updates, rebalancing, moves of volumes and standbys all ask there,
//! and so does the checker of plans. Dry runs, the refusal of an update and the forecast run the planner, so they follow.
//! Which of the fitting hosts is the best is decided in `plan::choose`, and where data ties a service in `plan::pins`.
//!
//! | question | what it depends on | a running replica on a host that fails it |
//! |---|---|---|
//! | [`Rules::suits`] | what the host is: labels, platform, networks, release | leaves |
//! | [`Rules::admits`] | also whether the host is up, drained or cut off | follows the rules for drains and losses |
//! | [`Rules::has_room`] | the other containers there, as a [`Load`]: ports, reservations | stays until its next update or start |
//! | [`Rules::allows_replicas`] | the service's own replicas there | stays |
//!
//! Comparisons that other crates need too are methods of the records: [`Constraint::is_met_by`], [`Platform::runs`] and
//! [`Port::collides_with`].
//!
//! # Add a key for placement
//!
//! The paths are below `src/scheduler`.
//!
//! 1. `src/base/versions/lib.rs`: add a `Feature`, because a server of an earlier release would drop the key.
//! 2. `types/records/placement.rs`: add a field to [`Placement`](fleet_types::Placement), with `skip_serializing_if`, and a row
//!    to [`Service::gated_keys`].
//! 3. `deploy/translate/deploy.rs`: fill the field in `add_placement_rules`. `extension` returns the value of an `x-` key, and
//!    `units` parses sizes and durations.
//! 4. `deploy/translate/keys.rs`: add the key's row, in alphabetical order.
//! 5. This file: add the sentence to [`Unfit`], and the condition to `suits` or `has_room`. `state` has the host's record with
//!    its real figures, and [`State::capacity`] has what containers may reserve there. If the rule needs more about the other
//!    containers of a host, count that in [`Load`].
//!
//! Then two tests fail until they are followed. `make docs` generates the key's row in the manual, which has a limit of words.
//! `deploy/translate/tests/confinement.txt` needs a line that says whether a token for one project may use the key.
//! The history calls a change of the key "other settings", unless `controller/differences.rs` names it.

use fleet_types::limits::CONTAINERS_A_HOST_MAX;
use fleet_types::{Constraint, Host, Platform, Port, Project, Resources, Service, Standing, State};

/// Why a host doesn't fit. The text follows the host's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Unfit<'a> {
    #[error("is down")]
    Down,
    #[error("is not in the fleet, or has no Docker Engine")]
    Unknown,
    #[error("is another machine now")]
    Replaced,
    #[error("is drained")]
    Drained,
    #[error("can't be reached by the containers of other hosts (\"portolan status\" says why)")]
    CutOff,
    #[error("runs a release without x-per-replica, x-primary, x-store or pre_start")]
    OldRelease,
    #[error("doesn't meet {0}")]
    Constraint(&'a Constraint),
    #[error("is {0}, which the image is not made for")]
    Platform(&'a Platform),
    #[error("doesn't have the network {0}")]
    Network(&'a str),
    #[error("has only old data of the volume {0}")]
    OldData(&'a str),
    #[error("has port {}/{} in use by {}", .0.number, .0.protocol, .1)]
    Port(&'a Port, &'a str),
    #[error("has too few CPUs left to reserve")]
    Processors,
    #[error("has too little memory left to reserve")]
    Memory,
    #[error("has {0} of these containers, and may have no more")]
    Copies(usize),
    #[error("has {CONTAINERS_A_HOST_MAX} containers")]
    Full,
    #[error("uses most of its memory")]
    MemoryInUse,
    #[error("has too little room for the whole project")]
    TooSmallForProject,
}

/// The values of a host for the attributes of `spread_over`, or the first of them.
pub(crate) type Zone<'a> = Vec<Option<&'a str>>;

/// The rules for the hosts of one service. Each check returns the first rule that a host breaks.
#[derive(Clone, Copy)]
pub(crate) struct Rules<'a> {
    pub state: &'a State,
    pub project_name: &'a str,
    pub project: &'a Project,
    pub service: &'a Service,
}

impl<'a> Rules<'a> {
    /// Checks what a host is, whether or not it is up.
    pub(crate) fn suits(self, host: &str) -> Result<(), Unfit<'a>> {
        let Self { state, project, service, .. } = self;
        let record = self.record(host)?;
        self.meets_constraints(host)?;

        if service.is_replicating() && !record.knows_replication
            || service.has_pre_start && !record.knows_pre_start
        {
            return Err(Unfit::OldRelease);
        }

        let mut volumes = service.placement.volumes.iter();
        if let Some(volume) = volumes.find(|volume| state.transfers.is_leftover(host, volume)) {
            return Err(Unfit::OldData(volume));
        }

        self.runs_image(host)?;

        // All hosts have the networks of the cluster, but a local one exists only where it was created.
        for network in &service.placement.external_networks {
            if project.local_networks.contains(network) && !record.local_networks.contains(network)
            {
                return Err(Unfit::Network(network));
            }
        }
        Ok(())
    }

    /// Checks `deploy.placement.constraints`.
    pub(crate) fn meets_constraints(self, host: &str) -> Result<(), Unfit<'a>> {
        let mut constraints = self.service.placement.constraints.iter();
        match constraints.find(|constraint| !self.state.meets(host, constraint)) {
            Some(unmet) => Err(Unfit::Constraint(unmet)),
            None => Ok(()),
        }
    }

    /// Checks that the image is made for the host's platform.
    pub(crate) fn runs_image(self, host: &str) -> Result<(), Unfit<'a>> {
        let platform = &self.record(host)?.platform;
        if platform.runs(&self.service.image.platforms) {
            Ok(())
        } else {
            Err(Unfit::Platform(platform))
        }
    }

    /// Checks whether a host takes new containers of the service, apart from its load.
    pub(crate) fn admits(self, host: &str) -> Result<(), Unfit<'a>> {
        self.suits(host)?;

        if self.state.standing(host) != Standing::Up {
            Err(Unfit::Down)
        } else if self.state.is_drained(host) {
            Err(Unfit::Drained)
        } else if self.record(host)?.is_cut_off && self.uses_cluster_network() {
            Err(Unfit::CutOff)
        } else {
            Ok(())
        }
    }

    /// Checks whether a host with this load has room for one more container.
    pub(crate) fn has_room(self, host: &str, load: &Load<'a>) -> Result<(), Unfit<'a>> {
        let record = self.record(host)?;
        for port in &self.service.placement.ports {
            let mut taken = load.ports.iter().copied().chain(self.foreign_ports(record));
            if let Some((_, user)) = taken.find(|(taken, _)| taken.collides_with(port)) {
                return Err(Unfit::Port(port, user));
            }
        }

        self.has_capacity(host, load)
    }

    /// Checks only the reservations and the number of containers.
    pub(crate) fn has_capacity(self, host: &str, load: &Load<'_>) -> Result<(), Unfit<'a>> {
        let wanted = self.service.placement.reserved;
        let capacity = self.state.capacity(host);

        if exceeds(wanted.millicpus, load.reserved.millicpus, capacity.millicpus) {
            Err(Unfit::Processors)
        } else if exceeds(wanted.memory, load.reserved.memory, capacity.memory) {
            Err(Unfit::Memory)
        } else if load.containers >= CONTAINERS_A_HOST_MAX {
            Err(Unfit::Full)
        } else {
            Ok(())
        }
    }

    /// Checks `max_replicas_per_node` for a host that has `present` replicas, and is to get `added` more.
    pub(crate) fn allows_replicas(self, present: usize, added: usize) -> Result<(), Unfit<'a>> {
        let limit = self.service.placement.copies_a_host.map_or(usize::MAX, |limit| limit as usize);
        if present + added <= limit {
            return Ok(());
        }

        // A host keeps its replicas when the limit is lowered, so it may have more than that.
        Err(Unfit::Copies(present.max(limit)))
    }

    /// The zone of a host for `deploy.placement.preferences`. Unlike in a constraint, letter case counts.
    pub(crate) fn zone(self, host: &'a str) -> Zone<'a> {
        let attributes = self.service.placement.spread_over.iter();
        attributes.map(|attribute| self.state.attribute(host, attribute)).collect()
    }

    fn record(self, host: &str) -> Result<&'a Host, Unfit<'a>> {
        self.state.hosts.get(host).ok_or(Unfit::Unknown)
    }

    fn uses_cluster_network(self) -> bool {
        let Service { reach, placement, .. } = self.service;
        let mut networks = reach.networks.keys().chain(&placement.external_networks);
        networks.any(|name| !self.project.local_networks.contains(name))
    }

    /// The ports of the containers that Portolan did not start, each with its container.
    fn foreign_ports(self, host: &'a Host) -> impl Iterator<Item = (&'a Port, &'a str)> {
        // The containers that Docker Compose runs for this project are replaced, which frees their ports.
        let replaced = host.foreign_projects.get(self.project_name);
        host.foreign_ports
            .iter()
            .filter(move |(name, _)| replaced.is_none_or(|replaced| !replaced.contains_key(*name)))
            .flat_map(|(name, ports)| ports.iter().map(|port| (port, name.as_str())))
    }
}

/// Whether a reservation is too much. A service that reserves nothing also fits a host that is overbooked.
fn exceeds(wanted: u64, reserved: u64, capacity: u64) -> bool {
    wanted > 0 && wanted.saturating_add(reserved) > capacity
}

/// What the containers of all projects take of one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct Load<'a> {
    reserved: Resources,
    containers: u32,
    /// Each port with its service.
    ports: Vec<(&'a Port, &'a str)>,
}

impl<'a> Load<'a> {
    /// Counts one container of a service.
    pub(crate) fn add(&mut self, name: &'a str, service: &'a Service) {
        let wanted = service.placement.reserved;
        self.reserved.millicpus = self.reserved.millicpus.saturating_add(wanted.millicpus);
        self.reserved.memory = self.reserved.memory.saturating_add(wanted.memory);
        self.containers += 1;
        self.ports.extend(service.placement.ports.iter().map(|port| (port, name)));
    }

    /// Counts a container that reserves nothing and has no port, such as a stopped one.
    pub(crate) fn add_idle(&mut self) {
        self.containers += 1;
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.reserved.millicpus = self.reserved.millicpus.saturating_add(other.reserved.millicpus);
        self.reserved.memory = self.reserved.memory.saturating_add(other.reserved.memory);
        self.containers += other.containers;
        self.ports.extend(&other.ports);
    }

    /// The load without one container of this service.
    pub(crate) fn without(&self, service: &Service) -> Self {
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
    pub(crate) fn fullness(&self, state: &State, host: &str) -> u64 {
        const A_CONTAINER: u64 = 20;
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

/// A part of a whole, in thousandths.
fn share(part: u64, whole: u64) -> u64 {
    part.saturating_mul(1000) / whole.max(1)
}
