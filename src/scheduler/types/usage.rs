//! What services and hosts use, for the metrics (pure).

use std::collections::BTreeMap;

use crate::records::Resources;
use crate::sample::{ContainerUse, HostUse};
use crate::standby::StandbyLine;
use crate::state::State;

/// Maximum number of services that have metrics. Each has up to eight series.
const SERVICES_MAX: usize = 2_000;

/// The latest samples, summed up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The services of which a container has a sample.
    pub services: Vec<ServiceUse>,
    /// The hosts that have a sample.
    pub hosts: BTreeMap<String, HostFigures>,
    /// The standbys of projects.
    pub standbys: Vec<StandbyLine>,
}

/// What a service uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceUse {
    /// Its project.
    pub project: String,
    /// Its name.
    pub service: String,
    /// The number of its containers that have a sample.
    pub containers: u64,
    /// What these use together.
    pub used: ContainerUse,
}

/// What a host has and uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostFigures {
    /// What it has.
    pub capacity: Resources,
    /// What it uses.
    pub used: HostUse,
}

impl Usage {
    /// Sums up. Only containers that are assigned to their host count, so a host can't invent a service.
    pub fn of(state: &State) -> Self {
        let mut services = Vec::new();
        for (project, assignments) in &state.assignments {
            let mut sums = BTreeMap::<&str, (u64, ContainerUse)>::new();
            let measured = assignments.iter().flat_map(|(host, assignment)| {
                let sample =
                    state.samples.get(host).and_then(|sample| sample.containers.get(project));
                let all = sample.into_iter().flatten();
                all.filter_map(|(name, used)| Some((assignment.instances.get(name)?, used)))
            });
            for (instance, used) in measured {
                let (containers, sum) = sums.entry(&instance.service).or_default();
                (*containers, *sum) = (*containers + 1, sum.plus(used));
            }
            let sums = sums.into_iter().take(SERVICES_MAX - services.len());
            services.extend(sums.map(|(service, (containers, used))| ServiceUse {
                project: project.clone(),
                service: service.to_owned(),
                containers,
                used,
            }));
        }
        let hosts = state.samples.iter().filter_map(|(name, sample)| {
            let capacity = state.hosts.get(name)?.capacity;
            Some((name.clone(), HostFigures { capacity, used: sample.host.clone() }))
        });
        Self { services, hosts: hosts.collect(), standbys: StandbyLine::all(state) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Instance;

    #[test]
    fn a_service_has_the_sum_of_its_assigned_containers() {
        let mut state = State::default();
        for (host, name, is_assigned) in [("h1", "a", true), ("h2", "b", true), ("h2", "a", false)]
        {
            let used = ContainerUse { millicpus: 100, ..ContainerUse::default() };
            state.samples.entry(host.to_owned()).or_default().add("shop", name, used);
            let hosts = state.assignments.entry("shop".to_owned()).or_default();
            let instance = Instance { service: "web".to_owned(), ..Instance::default() };
            let assigned = is_assigned.then(|| (name.to_owned(), instance));
            hosts.entry(host.to_owned()).or_default().instances.extend(assigned);
        }
        let [web] = &Usage::of(&state).services[..] else { panic!("not one service") };
        assert_eq!((web.service.as_str(), web.containers, web.used.millicpus), ("web", 2, 200));
    }
}
