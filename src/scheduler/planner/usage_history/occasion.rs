//! Says when copies may be moved, and between which hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::{Occasion, Resources, Standing, State, Strain};

use super::moment::Moment;

/// The time between two occasions. At each, a host gives or gets at most one copy.
const INTERVAL: Duration = Duration::from_secs(10);
/// How long a host must be up, and a project without a command.
const STEADY: Duration = Duration::from_secs(30);
/// The lasting use of a host goes this fraction of the way to the present one at each look.
const SMOOTHING: u64 = 30;

/// What the leader remembers of hosts and projects.
#[derive(Default)]
pub struct Occasions {
    /// Since when each host takes containers, and its strain if that is known.
    hosts: BTreeMap<String, (Moment, Option<Strain>)>,
    /// Since when each project has its revision.
    projects: BTreeMap<String, (Moment, u64)>,
    last: Option<Moment>,
}

impl Occasions {
    /// Looks at the fleet, about once a second. The result is for one round of plans.
    pub fn look(&mut self, state: &State, now: Moment) -> Occasion {
        let is_open = |host: &str| state.standing(host) == Standing::Up && !state.is_drained(host);
        self.hosts.retain(|host, _| is_open(host));
        for host in state.hosts.keys().filter(|host| is_open(host)) {
            let (_, strain) = self.hosts.entry(host.clone()).or_insert((now, None));
            *strain = state.samples.get(host).map(|sample| {
                let present =
                    Resources { millicpus: sample.host.millicpus, memory: sample.host.memory };
                let before = strain.map_or(present, |strain| strain.lasting);
                let blend = |old: u64, new: u64| {
                    old.saturating_mul(SMOOTHING - 1).saturating_add(new) / SMOOTHING
                };
                let lasting = Resources {
                    millicpus: blend(before.millicpus, present.millicpus),
                    memory: blend(before.memory, present.memory),
                };
                Strain { present, lasting }
            });
        }
        self.projects.retain(|name, (_, seen)| {
            state.projects.get(name).is_some_and(|project| project.revision == *seen)
        });
        for (name, project) in &state.projects {
            self.projects.entry(name.clone()).or_insert((now, project.revision));
        }
        if !state.options.rebalances || self.last.is_some_and(|last| now - last < INTERVAL) {
            return Occasion::default();
        }
        self.last = Some(now);
        let hosts = self.hosts.iter().filter(|(_, (since, _))| now - *since >= STEADY);
        let hosts: BTreeMap<_, _> =
            hosts.map(|(host, (_, strain))| (host.clone(), strain.unwrap_or_default())).collect();
        let projects = self
            .projects
            .iter()
            .filter(|(_, (since, _))| now - *since >= STEADY && hosts.len() > 1);
        Occasion { projects: projects.map(|(name, _)| name.clone()).collect(), hosts }
    }
}
