//! Finds the projects that have to be compared, so that a step in one costs nothing for the containers of the others.
//!
//! A project is *at rest* if its last comparison has left nothing to do or to watch. It keeps its status until its
//! assignment or its containers change, or its time comes. The reconciler also compares all projects at intervals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fleet_types::Status;
use tokio::time::Instant;

use super::link::{Assignments, Statuses};
use super::route_ports::RoutePorts;
use crate::runtime::{Container, Containers, Guarded};

/// What is remembered of a project between two comparisons.
#[derive(Default)]
pub(super) struct Project {
    pub containers: Arc<[Container]>,
    /// The names of its [fenced](fleet_types::Instance::is_fenced) instances. They outlast the lease.
    fenced: BTreeSet<String>,
    has_singletons: bool,
    pub is_at_rest: bool,
    /// When it has to be compared although nothing has changed.
    pub due: Option<Instant>,
    /// `None` if it has no assignment.
    pub status: Option<Arc<Status>>,
    pub route_ports: RoutePorts,
}

impl Project {
    /// Its containers that are alive, and that must not run without a lease.
    pub(super) fn singletons(&self) -> impl Iterator<Item = &Container> {
        self.containers.iter().filter(|Container { instance, is_singleton, report, .. }| {
            let is_worker = self.fenced.contains(instance) && !report.listens();
            (*is_singleton || is_worker) && report.phase.is_alive()
        })
    }

    fn set_containers(&mut self, containers: &Arc<[Container]>) {
        if Arc::ptr_eq(&self.containers, containers) {
            return;
        }
        self.is_at_rest &= self.containers == *containers;
        self.containers = Arc::clone(containers);
        self.has_singletons = self.singletons().count() > 0;
    }
}

/// The projects that have an assignment, a container or an unfinished call on this host.
#[derive(Default)]
pub(super) struct Projects {
    all: BTreeMap<Arc<str>, Project>,
    assignments: Arc<Assignments>,
    has_resumed: bool,
}

impl Projects {
    /// Begins with the instances that the last agent knew as fenced.
    pub(super) fn with_fenced(guarded: &Guarded) -> Self {
        let mut projects = Self::default();
        for (name, instances) in &guarded.fenced {
            projects.get(name).fenced.clone_from(instances);
        }
        projects
    }

    pub(super) fn guarded(&self) -> Guarded {
        let mut guarded = Guarded::default();
        for (project, assignment) in self.assignments.iter() {
            for (name, instance) in assignment.iter().flat_map(|own| &own.instances) {
                if instance.is_fenced {
                    guarded.fenced.entry((**project).to_owned()).or_default().insert(name.clone());
                }
                if instance.volumes_with_data().next().is_some() {
                    guarded.with_data.insert(name.clone());
                }
            }
        }
        guarded
    }

    /// Returns a project, and adds it if it is new.
    pub(super) fn get(&mut self, name: &str) -> &mut Project {
        self.all.entry(name.into()).or_default()
    }

    /// Goes on from the reports of the last agent. Only the first call has an effect.
    pub(super) fn resume(&mut self, statuses: &Statuses) {
        if std::mem::replace(&mut self.has_resumed, true) {
            return;
        }
        for (name, status) in statuses {
            self.get(name).status = Some(Arc::clone(status));
        }
    }

    pub(super) fn follow_containers(&mut self, containers: &Containers) {
        for name in containers.keys() {
            self.all.entry(Arc::clone(name)).or_default();
        }
        let none = Arc::default();
        for (name, project) in &mut self.all {
            project.set_containers(containers.get(name).unwrap_or(&none));
        }
    }

    /// Returns whether they may have changed.
    pub(super) fn follow_assignments(&mut self, new: &Arc<Assignments>) -> bool {
        if Arc::ptr_eq(&self.assignments, new) {
            return false;
        }
        let old = std::mem::replace(&mut self.assignments, Arc::clone(new));
        for name in old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)) {
            let instances = new.get(name).into_iter().flatten().flat_map(|own| &own.instances);
            let fenced = instances.filter(|(_, instance)| instance.is_fenced);
            let project = self.get(name);
            project.fenced = fenced.map(|(name, _)| name.clone()).collect();
            project.has_singletons = project.singletons().count() > 0;
            project.is_at_rest = false;
        }
        true
    }

    pub(super) fn outdate_all(&mut self) {
        for project in self.all.values_mut() {
            project.is_at_rest = false;
        }
    }

    pub(super) fn with_singletons(&mut self) -> impl Iterator<Item = &mut Project> {
        self.all.values_mut().filter(|project| project.has_singletons)
    }

    /// The projects to compare now.
    pub(super) fn due(&mut self, now: Instant) -> impl Iterator<Item = (&str, &mut Project)> {
        let all = self.all.iter_mut().map(|(name, project)| (&**name, project));
        all.filter(move |(_, project)| {
            !project.is_at_rest || project.due.is_some_and(|at| at <= now)
        })
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.all.values().filter_map(|project| project.due).min()
    }

    pub(super) fn forget_ended(&mut self) {
        self.all.retain(|_, project| {
            project.status.is_some() || !project.is_at_rest || !project.containers.is_empty()
        });
    }

    pub(super) fn statuses(&self) -> Statuses {
        let all = self.all.iter();
        all.filter_map(|(name, project)| Some((Arc::clone(name), project.status.clone()?)))
            .collect()
    }
}
