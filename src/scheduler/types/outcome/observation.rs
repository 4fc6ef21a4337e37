//! A project with its containers at one moment, borrowed from a client's view or the controller's records.

use super::unreachable::Unreachable;
use crate::api::ProjectView;
use crate::diagnosis::Placed;
use crate::records::{Progress, Project};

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
    pub containers: Vec<Placed<'a>>,
    /// The published ports and the routes that don't lead to their services.
    pub unreachable: &'a Unreachable,
}

impl Observation<'_> {
    /// Whether a container is on its way out, which frees its ports and its reservation.
    pub(super) fn has_leaving_containers(&self) -> bool {
        self.containers
            .iter()
            .any(|container| container.is_host_up() && container.instance.wanted.is_leaving())
    }
}

impl<'a> From<&'a ProjectView> for Observation<'a> {
    fn from(view: &'a ProjectView) -> Self {
        Self {
            project: &view.project,
            progress: &view.progress,
            host_errors: view.errors.iter().map(|(host, error)| (&**host, &**error)).collect(),
            containers: view.containers.iter().map(|container| view.placed(container)).collect(),
            unreachable: &view.unreachable,
        }
    }
}
