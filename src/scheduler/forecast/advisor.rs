//! Chooses the advice for a service that the loss of a host would stop.
//!
//! The advice must be safe for any application, and `up` must accept it. So it never names `x-per-replica`: nothing here
//! tells a database that replicates its data from a folder of uploads, which that key would split. And `x-standby` is first
//! tried on the code that would accept or refuse it.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::{Change, Deployment};
use fleet_types::standby::Rule;
use fleet_types::template::Blobs;
use fleet_types::{Project, Service, State, Volume, peers};
use planner::standby;

use crate::remedy::{MAX_LOSS_SECONDS, Remedy};

/// The number of replicas or peers that keep a majority without one of them.
const MEMBERS_MIN: usize = 3;

/// Gives advice for one state. It remembers what many services of a project would ask again.
#[derive(Debug)]
pub struct Advisor<'a> {
    pub(crate) blobs: &'a Blobs,
    peers: BTreeMap<String, Vec<Vec<String>>>,
    /// The services whose data a standby would keep, or why there can't be one.
    trials: BTreeMap<Trial, Result<BTreeSet<String>, String>>,
}

/// A service that no other host takes from `host`.
#[derive(Clone, Copy)]
pub(crate) struct Outage<'a> {
    pub state: &'a State,
    pub host: &'a str,
    pub project: (&'a str, &'a Project),
    pub service: (&'a str, &'a Service),
}

/// A deployment with `x-standby`, after the other advice has been followed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Trial {
    project: String,
    /// The volumes that all hosts reach by then.
    remote: BTreeSet<String>,
    /// The services that have left the project by then.
    without: BTreeSet<String>,
    /// Whether the hosts or the constraints are different by then, so that no standby host can be chosen now.
    has_other_hosts: bool,
}

impl<'a> Advisor<'a> {
    /// `blobs` has the templates of the services.
    #[must_use]
    pub fn new(blobs: &'a Blobs) -> Self {
        Self { blobs, peers: BTreeMap::new(), trials: BTreeMap::new() }
    }

    /// All steps that it takes to prevent an outage. There are none if no key helps, as for a service with a device.
    pub(crate) fn for_outage(&mut self, outage: Outage<'_>) -> Vec<Remedy> {
        let service = outage.service.1;
        if outage.follows_standby() {
            return vec![Remedy::ReadyStandby];
        }
        if service.has_copy_volumes() {
            return outage.for_replicas();
        }
        if let Some(remedies) = self.for_peer(outage) {
            return remedies;
        }

        // Each replica of a global service has its own data, so it only needs a second host.
        let for_host = outage.for_host();
        if service.is_global {
            return Vec::from_iter(for_host);
        }

        let Some(mut remedies) = self.for_data(outage, for_host.is_some()) else {
            return Vec::new();
        };
        remedies.extend(for_host);
        // Nothing ties it to its host, so the others lack room.
        if remedies.is_empty() {
            remedies.push(Remedy::AnotherHost);
        }
        remedies
    }

    fn peers_of(&mut self, (name, project): (&str, &Project)) -> &[Vec<String>] {
        self.peers.entry(name.to_owned()).or_insert_with(|| {
            let sets = peers::of(project).into_iter();
            sets.map(|set| set.into_iter().map(str::to_owned).collect()).collect()
        })
    }

    fn for_peer(&mut self, outage: Outage<'_>) -> Option<Vec<Remedy>> {
        let Outage { state, host, project, service } = outage;
        let mut sets = self.peers_of(project).iter();
        let set = sets.find(|set| set.iter().any(|peer| peer == service.0))?;

        let assignments = state.assignments.get(project.0)?;
        let elsewhere = assignments.iter().filter(|(other, _)| *other != host);
        let instances = elsewhere.flat_map(|(_, assignment)| assignment.instances.values());
        let running: BTreeSet<_> = instances.map(|instance| &instance.service).collect();
        let left = set.iter().filter(|peer| running.contains(peer)).count();

        Some(if left * 2 > set.len() {
            vec![Remedy::PeersGoOn]
        } else if set.len() < MEMBERS_MIN {
            let trial = Trial { project: project.0.to_owned(), ..Trial::default() };
            vec![Remedy::ThirdPeer { allows_standby: self.attempt(outage, trial).is_ok() }]
        } else if state.hosts.len() < MEMBERS_MIN {
            vec![Remedy::PeersApart, Remedy::AnotherHost]
        } else {
            vec![Remedy::PeersApart]
        })
    }

    /// What frees a service from the data and the home host that it needs. `None` if nothing does.
    fn for_data(&mut self, outage: Outage<'_>, has_other_hosts: bool) -> Option<Vec<Remedy>> {
        let (name, project) = outage.project;
        let group = outage.group();
        let mut trial = Trial { project: name.to_owned(), has_other_hosts, ..Trial::default() };
        let mut remedies = BTreeSet::new();
        let mut has_data = group.iter().any(|(member, service)| {
            outage.has_own_data(member) || service.placement.is_home_for_project_path()
        });

        let volumes = group.iter().flat_map(|(_, service)| local_volumes(project, service));
        for (volume, record) in volumes {
            if let Some(remedy) = outage.for_foreign_volume(volume, record) {
                remedies.insert(remedy);
                trial.remote.insert(volume.clone());
            } else {
                has_data = true;
            }
        }

        // The standby host becomes the home host, so the services that need that one follow the data of any other.
        let is_at_home = group.iter().any(|(_, service)| service.needs_home());
        if has_data || is_at_home && outage.has_project_data() {
            remedies.insert(self.for_standby(outage, trial)?);
        } else if is_at_home {
            return None;
        }
        Some(remedies.into_iter().collect())
    }

    /// `None` if the service would not follow a standby, as with a volume in memory.
    fn for_standby(&mut self, outage: Outage<'_>, mut trial: Trial) -> Option<Remedy> {
        let mut result = self.attempt(outage, trial.clone());

        // The refusal would advise to gather the members of a cluster on one host.
        if result.is_err() {
            let services = outage.project.1.services.iter();
            let replicating = services.filter(|(_, service)| service.has_copy_volumes());
            trial.without.extend(replicating.map(|(name, _)| name.clone()));
            trial.without.extend(self.peers_of(outage.project).iter().flatten().cloned());
            result = self.attempt(outage, trial.clone());
        }

        let users = match result {
            Ok(users) => users,
            Err(why) => return Some(Remedy::StandbyAfter(why)),
        };
        let follows = outage.group().into_iter().any(|(name, service)| {
            users.contains(name) || service.needs_home() && !users.is_empty()
        });
        let without: Vec<_> = trial.without.iter().map(String::as_str).collect();
        follows.then(|| {
            if without.is_empty() {
                Remedy::Standby
            } else {
                Remedy::StandbyWithout(peers::listed(&without))
            }
        })
    }

    fn attempt(&mut self, outage: Outage<'_>, trial: Trial) -> Result<BTreeSet<String>, String> {
        let blobs = self.blobs;
        let result = self.trials.entry(trial);
        result.or_insert_with_key(|trial| trial.run(outage.state, outage.project.1, blobs)).clone()
    }
}

impl Trial {
    /// Returns the services whose data the standby would keep. The error is a sentence for the user.
    fn run(
        &self,
        state: &State,
        project: &Project,
        blobs: &Blobs,
    ) -> Result<BTreeSet<String>, String> {
        let mut project = project.clone();
        project.services.retain(|name, _| !self.without.contains(name));
        for (name, volume) in &mut project.volumes {
            volume.is_remote |= self.remote.contains(name);
        }

        let change = Change::Up(Box::new(Deployment {
            standby: Some(Rule { max_loss_ms: Some(MAX_LOSS_SECONDS * 1000), ..Rule::default() }),
            knows_standby: true,
            converts_standby: true,
            ..Deployment::default()
        }));
        let name = self.project.as_str();
        let commanded = standby::apply(state, (name, &project), &change, &|id| blobs.get(name, id));
        let changed = commanded.map_err(|refusal| refusal.to_string())?.record;

        // The key may be there already, while the data still moves in.
        let record = changed.or_else(|| state.standbys.get(name).cloned()).unwrap_or_default();
        if !self.has_other_hosts && record.standby.is_none() {
            standby::best_host(state, name, &record).map_err(|error| error.to_string())?;
        }
        Ok(record.users.into_keys().collect())
    }
}

impl<'a> Outage<'a> {
    /// The service, and those that have to share its host.
    fn group(&self) -> Vec<(&'a str, &'a Service)> {
        let (name, service) = self.service;
        let all = self.project.1.services.iter().map(|(other, record)| (other.as_str(), record));
        all.filter(|(other, record)| {
            *other == name
                || service.placement.with.contains_key(*other)
                || record.placement.with.contains_key(name)
        })
        .collect()
    }

    /// Whether it runs wherever the data of its project's standby is.
    pub(crate) fn follows_standby(&self) -> bool {
        self.state.standby(self.project.0).is_some_and(|record| {
            let mut group = self.group().into_iter();
            group.any(|(name, service)| record.is_user(name) || service.needs_home())
        })
    }

    /// How many hosts meet the constraints of its group.
    fn allowed_hosts(&self) -> usize {
        let group = self.group();
        let constraints = group.iter().flat_map(|(_, service)| &service.placement.constraints);
        let hosts = self.state.hosts.keys();
        hosts.filter(|host| constraints.clone().all(|rule| self.state.meets(host, rule))).count()
    }

    /// What it takes before any other host may run the service.
    fn for_host(&self) -> Option<Remedy> {
        if self.state.hosts.len() < 2 {
            Some(Remedy::AnotherHost)
        } else {
            (self.allowed_hosts() < 2).then_some(Remedy::Constraints)
        }
    }

    /// The advice for a service with `x-per-replica`.
    fn for_replicas(&self) -> Vec<Remedy> {
        let project = self.project.1;
        let service = self.service.1;
        let is_tied = service.needs_home()
            || local_volumes(project, service).next().is_some()
            || self.group().len() > 1;
        if is_tied || allows_one_replica(service) {
            return Vec::new();
        }

        let for_host = self.for_host();
        let remedy = if service.replicas > 1 {
            Remedy::ReplicasApart
        } else {
            Remedy::Replicas(self.allowed_hosts().clamp(2, MEMBERS_MIN))
        };
        [remedy].into_iter().chain(for_host).collect()
    }

    /// The advice for a volume that doesn't belong to this project alone, or that is no folder of its host.
    fn for_foreign_volume(&self, name: &str, volume: &Volume) -> Option<Remedy> {
        let mut others = self.state.projects.iter().filter(|(other, _)| *other != self.project.0);
        if volume.has_plugin {
            Some(Remedy::SharedPlugin)
        } else if volume.is_external || others.any(|(_, other)| other.volumes.contains_key(name)) {
            Some(Remedy::FileServer)
        } else {
            None
        }
    }

    /// Whether a container of a service has data of its own on the host. An empty anonymous volume is none.
    pub(crate) fn has_own_data(&self, service: &str) -> bool {
        let Self { state, host, project, .. } = *self;
        let assignment = state.assignments.get(project.0).and_then(|all| all.get(host));
        let mut instances = assignment.into_iter().flat_map(|assignment| &assignment.instances);
        instances.any(|(name, instance)| {
            instance.service == service && state.has_own_data(project.0, host, name)
        })
    }

    /// Whether a standby would keep any data of the project.
    fn has_project_data(&self) -> bool {
        let (name, project) = self.project;
        let mut services = project.services.values().filter(|service| !service.is_global);
        self.state.data_homes.contains_key(name)
            || services.any(|service| {
                local_volumes(project, service).next().is_some()
                    || service.placement.stays.is_some()
                    || service.placement.is_home_for_project_path()
            })
    }
}

/// Whether `up` refuses a second replica, or would make it a second writer of a volume.
pub(crate) fn allows_one_replica(service: &Service) -> bool {
    let has_address = service.reach.networks.values().any(|presence| !presence.fixed.is_empty());
    service.is_singleton || service.container_name.is_some() || has_address
}

/// The named volumes that the replicas of a service share, and that are on one host.
pub(crate) fn local_volumes<'a>(
    project: &'a Project,
    service: &'a Service,
) -> impl Iterator<Item = (&'a String, &'a Volume)> {
    let all = service.placement.volumes.iter();
    all.filter_map(|name| project.volumes.get_key_value(name))
        .filter(|(_, volume)| !volume.is_remote)
}
