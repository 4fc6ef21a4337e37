//! A project with its containers at one moment, borrowed from a client's view or the controller's records.

use super::unreachable::Unreachable;
use crate::api::{ContainerView, ProjectView};
use crate::records::{Instance, Progress, Project, Report};

/// What an [`Expectation`](super::Expectation) is compared with.
#[derive(Clone, Debug)]
pub struct Observation<'a> {
    /// The project's record.
    pub project: &'a Project,
    /// What the planner reports.
    pub progress: &'a Progress,
    /// The errors that concern no single container, each after the name of its host.
    pub host_errors: Vec<(&'a str, &'a str)>,
    /// The containers that have a host, in any order.
    pub containers: Vec<ObservedContainer<'a>>,
    /// The published ports and the routes that don't lead to their services.
    pub unreachable: &'a Unreachable,
}

impl Observation<'_> {
    /// Whether a container is on its way out, which frees its ports and its reservation.
    pub(super) fn has_leaving_containers(&self) -> bool {
        self.containers.iter().any(|own| own.is_host_up && own.instance.wanted.is_leaving())
    }
}

/// A container that has a host.
#[derive(Clone, Copy, Debug)]
pub struct ObservedContainer<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its host.
    pub host: &'a str,
    /// Whether the host is up.
    pub is_host_up: bool,
    /// Its assignment.
    pub instance: &'a Instance,
    /// The last report of its host.
    pub report: &'a Report,
}

impl<'a> From<&'a ContainerView> for ObservedContainer<'a> {
    fn from(container: &'a ContainerView) -> Self {
        let ContainerView { name, host, is_host_up, instance, report, .. } = container;
        Self { name, host, is_host_up: *is_host_up, instance, report }
    }
}

impl<'a> From<&'a ProjectView> for Observation<'a> {
    fn from(view: &'a ProjectView) -> Self {
        Self {
            project: &view.project,
            progress: &view.progress,
            host_errors: view.errors.iter().map(|(host, error)| (&**host, &**error)).collect(),
            containers: view.containers.iter().map(ObservedContainer::from).collect(),
            unreachable: &view.unreachable,
        }
    }
}
