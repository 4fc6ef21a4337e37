//! When the anonymous volumes of a replica count as data, and the records with which they move.
//!
//! Many images declare a `VOLUME` that nothing ever writes to. So the host looks into each anonymous volume, and reports
//! whether it is empty. A replica whose volumes are all empty is as free as one without any.
//!
//! # Invariants
//!
//! - **In doubt, a volume has data**: without a report, with that of an older agent, or with one that is no longer updated.
//! - **A volume that has had content is never reported as empty again.** The host remembers that with the volume.
//! - **A host that is up has the last word.** A program may write only when it stops, as Redis does. So the order to leave
//!   [spares content](crate::OrderOptions::spares_content), and the planner takes it back if there is some.
//! - **A failover can miss the last writes**, because a lost host can't be asked. If it returns, it keeps them as a volume
//!   that was [left behind](left_behind_name).
//! - **No prune deletes the volumes of a replica that a move has left without a container.** Its host [parks](parked_name) them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::records::old_name;
use crate::problem::Problem;
use crate::records::{Host, Instance, Report, Service};
use crate::state::{Standing, State};

/// What the name of a volume has whose replica went on without it.
const LEFT_BEHIND: &str = ".left-behind-";

/// An anonymous volume of a container, as its host reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AnonymousVolume {
    /// The name that the Engine has chosen.
    pub name: String,
    /// Whether the host has just looked into it, and has never found a file there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
}

/// A replica that a move takes along, with its anonymous volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MovedReplica {
    /// Its project.
    pub project: String,
    /// Its service.
    pub service: String,
    /// Its number.
    pub number: u32,
    /// The name of its container.
    pub container: String,
    /// The names of the volumes, by their paths in the container. They have the same names on the new host.
    pub volumes: BTreeMap<String, String>,
}

/// What a replica keeps while a move leaves it without a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Luggage {
    /// The id of the move.
    pub transfer: u64,
    /// The anonymous volumes that its next container gets, by their paths in it. Its host never creates them anew.
    pub volumes: BTreeMap<String, String>,
}

impl Instance {
    /// Whether only this record tells which anonymous volumes its next container gets.
    pub fn has_luggage(&self) -> bool {
        self.luggage.as_ref().is_some_and(|luggage| !luggage.volumes.is_empty())
    }
}

impl Report {
    /// Whether the container has anonymous volumes, and all of them are empty.
    pub fn has_only_empty_volumes(&self) -> bool {
        !self.anonymous.is_empty() && self.anonymous.values().all(|volume| volume.is_empty)
    }
}

impl State {
    /// Whether the only reason why a replica would stay on `host` are anonymous volumes, and these are known to be empty.
    pub fn has_only_empty_volumes(
        &self,
        service: &Service,
        host: &str,
        instance: &Instance,
        report: &Report,
    ) -> bool {
        if instance.has_luggage() || !service.placement.stays_only_for_anonymous() {
            return false;
        }

        // The host has removed the container for a transfer, which it does only after a last look.
        if report.id.is_empty() {
            return instance.options.vacates && instance.options.spares_content;
        }

        // The agent was stopped, and the container has gone on without it, or has written as the machine shut down.
        let is_unwatched = report.phase.is_alive()
            && self.standing(host) != Standing::Up
            && self.hosts.get(host).is_some_and(Host::is_unwatched);
        report.has_only_empty_volumes() && !is_unwatched
    }

    /// Whether a replica has data besides its named volumes and the paths of the home host, or may have some.
    pub fn has_own_data(&self, project: &str, host: &str, container: &str) -> bool {
        let assignment = self.assignments.get(project).and_then(|all| all.get(host));
        let Some(instance) = assignment.and_then(|assignment| assignment.instances.get(container))
        else {
            return false;
        };
        let service =
            self.projects.get(project).and_then(|record| record.services.get(&instance.service));
        let Some(service) = service.filter(|service| service.placement.stays.is_some()) else {
            return false;
        };

        let status = self.statuses.get(project).and_then(|all| all.get(host));
        let report = status.and_then(|status| status.reports.get(container));
        !report.is_some_and(|report| self.has_only_empty_volumes(service, host, instance, report))
    }

    /// Whether a service has replicas, and none of them [has data of its own](Self::has_own_data).
    pub(crate) fn are_replicas_empty(&self, project: &str, service: &str) -> bool {
        let all = self.instances_of(project);
        let mut own = all.filter(|(_, _, instance)| instance.service == service).peekable();
        own.peek().is_some() && own.all(|(host, name, _)| !self.has_own_data(project, host, name))
    }

    /// Whether the records of an `earlier` state would start a replica of a project without its present anonymous volumes.
    pub fn has_moved_replica_data(&self, earlier: &Self, project: &str) -> bool {
        let Some(record) = earlier.projects.get(project) else { return false };

        // The record of a move outlasts a restore, and has to fit those of its replicas.
        let mut moving = self.transfers.open().flat_map(|transfer| &transfer.replicas);
        if moving.any(|replica| replica.project == project)
            || [self, earlier].iter().any(|state| state.replica_with_luggage(project).is_some())
        {
            return true;
        }

        let mut hosts_then = BTreeMap::<_, Vec<_>>::new();
        for (host, _, instance) in earlier.instances_of(project) {
            hosts_then.entry((&instance.service, instance.number)).or_default().push(host);
        }
        self.instances_of(project).any(|(host, name, instance)| {
            let Instance { service, number, run, .. } = instance;
            let was_wanted = record
                .services
                .get(service)
                .is_some_and(|then| !then.is_global && *number <= then.replicas);
            let was_here = hosts_then.get(&(service, *number)).is_some_and(|all| *all == [host]);
            run.is_none() && was_wanted && !was_here && self.has_own_data(project, host, name)
        })
    }

    /// The name of a replica of a project that [has luggage](Instance::has_luggage).
    pub fn replica_with_luggage(&self, project: &str) -> Option<&String> {
        self.instances_of(project)
            .find(|(_, _, instance)| instance.has_luggage())
            .map(|(_, name, _)| name)
    }

    /// The instances of a project, each after its host and its name.
    pub(super) fn instances_of<'a>(
        &'a self,
        project: &str,
    ) -> impl Iterator<Item = (&'a String, &'a String, &'a Instance)> + use<'a> {
        let assignments = self.assignments.get(project).into_iter().flatten();
        assignments.flat_map(|(host, assignment)| {
            assignment.instances.iter().map(move |(name, instance)| (host, name, instance))
        })
    }
}

/// The name of the volume that has the content of an anonymous one while that is [`Luggage`] without a container.
pub fn parked_name(volume: &str) -> String {
    format!("{volume}.parked")
}

/// The name for the content of a container's anonymous volume at `target`, after its replica has gone on without it.
pub fn left_behind_name(container: &str, target: &str, seconds: u64) -> String {
    /// With the rest, the name must be that of a folder.
    const PART_CHARS_MAX: usize = 80;

    let signs = [container, target].into_iter().flat_map(|part| part.chars().take(PART_CHARS_MAX));
    let name: String = signs
        .map(|sign| if sign.is_ascii_alphanumeric() || sign == '_' { sign } else { '-' })
        .collect();
    old_name(&name, seconds).replace(".old-", LEFT_BEHIND)
}

/// A problem for each volume with a name from [`left_behind_name`], while its project is deployed.
pub(crate) fn left_behind(state: &State) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (host, record) in &state.hosts {
        for (volume, project) in
            record.volumes.iter().filter(|(name, _)| name.contains(LEFT_BEHIND))
        {
            if let Some(project) = project.clone().filter(|name| state.projects.contains_key(name))
            {
                problems.push(Problem::LeftBehind {
                    project,
                    volume: volume.clone(),
                    host: host.clone(),
                });
            }
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::is_volume_name;

    #[test]
    fn a_volume_that_was_left_behind_is_a_problem_of_its_project() {
        let name = left_behind_name("shop-db-1", "/var/my data", 0);
        assert_eq!(name, "shop-db-1-var-my-data.left-behind-19700101-000000");
        assert!(is_volume_name(&name));

        let mut state = State::default();
        let volumes = &mut state.hosts.entry("h2".to_owned()).or_default().volumes;
        volumes.extend([name, "shop_data".to_owned()].map(|name| (name, Some("shop".to_owned()))));
        assert!(left_behind(&state).is_empty());
        state.projects.entry("shop".to_owned()).or_default();
        assert_eq!(left_behind(&state).len(), 1);
    }
}
