//! The last lines of the containers that have made a change fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::docker_log;
use bollard::container::LogOutput;
use bollard::query_parameters::LogsOptions;
use engines::Engines as _;
use engines::logs::split_log_time;
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::outcome::{Expectation, Obstacle, Outcome};
use fleet_types::{Health, Project, RolloutStatus, Setback};
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::time::timeout;

use crate::fleet::Fleet;

/// How many containers have their logs read at one time.
const CONTAINERS_MAX: usize = 3;
/// How many lines are read of each.
const LINES_MAX: usize = 20;
/// How long that may take for each.
const READ_MAX: Duration = Duration::from_secs(5);

/// The last lines of containers, by name. They are untrusted, and may have control characters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureLogs(pub BTreeMap<String, Vec<String>>);

impl FailureLogs {
    /// Reads the logs of the containers that fail in an update, before a rollback removes them.
    pub(crate) async fn save_failing(
        &mut self,
        fleet: &Fleet,
        view: &ProjectView,
        expectation: &Expectation,
    ) {
        for container in &view.containers {
            let ContainerView { name, instance, report, .. } = container;
            if instance.rollout_status(report) == Some(&RolloutStatus::Failing)
                && expectation.waits_for(&view.project, instance)
                && self.0.len() < CONTAINERS_MAX
                && !self.0.contains_key(name)
            {
                self.0.insert(name.clone(), last_lines(fleet, container).await);
            }
        }
    }

    /// Adds the logs that explain a failure, or forgets all after a success.
    pub(crate) async fn complete(&mut self, fleet: &Fleet, view: &ProjectView, outcome: &Outcome) {
        if *outcome == Outcome::Succeeded {
            return self.0.clear();
        }
        for container in culprits(view, outcome.obstacles()) {
            self.0.insert(container.name.clone(), last_lines(fleet, container).await);
        }
        if self.0.values().all(Vec::is_empty) {
            self.0.extend(stored_lines(view, outcome.obstacles()));
        }
    }
}

/// The lines that the host has kept of a container, if a rollback has removed it before this client saw it fail.
fn stored_lines(view: &ProjectView, obstacles: &[Obstacle]) -> Option<(String, Vec<String>)> {
    let mut failed = obstacles.iter().flat_map(|obstacle| match obstacle {
        Obstacle::UpdateFailed { services, .. } => services.as_slice(),
        _ => &[],
    });
    failed.find_map(|service| {
        let setback = view.project.services.get(service)?.setback.as_ref()?;
        let names = view.containers.iter().map(|container| &container.name);
        let name = logged_container(setback, names).unwrap_or(service);
        (!setback.last_lines.is_empty()).then(|| (name.clone(), setback.last_lines.clone()))
    })
}

/// The container whose lines a setback has, if it is still among the `names` of the project's containers.
fn logged_container<'a>(
    setback: &Setback,
    mut names: impl Iterator<Item = &'a String>,
) -> Option<&'a String> {
    match &setback.container {
        Some(container) => names.find(|name| *name == container),
        None => named_by_earlier_release(&setback.why, names),
    }
}

/// A leader of a release up to 0.6.0 names the container only in its sentence.
fn named_by_earlier_release<'a>(
    why: &str,
    mut names: impl Iterator<Item = &'a String>,
) -> Option<&'a String> {
    names.find(|name| why.split(' ').any(|word| word == *name))
}

/// The first containers whose logs may explain the obstacles.
fn culprits<'a>(view: &'a ProjectView, obstacles: &[Obstacle]) -> Vec<&'a ContainerView> {
    let [mut named, mut services, mut closed] = [(); 3].map(|()| BTreeSet::new());
    for obstacle in obstacles {
        match obstacle {
            Obstacle::Container { container, .. } => drop(named.insert(container)),
            Obstacle::RouteRefused { container, .. } => drop(closed.insert(container)),
            Obstacle::NoPrimary { service } => {
                let first = view.containers.iter().find(|copy| copy.instance.service == *service);
                closed.extend(first.map(|copy| &copy.name));
            }
            Obstacle::Stuck { name, .. } => drop(named.insert(name)),
            Obstacle::Blocked { service, .. } => add_needed(&view.project, service, &mut services),
            Obstacle::UpdateFailed { services: failed, .. } => services.extend(failed),
            _ => {}
        }
    }

    let is_late = obstacles == [Obstacle::TimedOut];
    let mut found = Vec::new();
    for container in &view.containers {
        let ContainerView { name, instance, report, .. } = container;
        let is_culprit = if is_late {
            report.health == Some(Health::Starting)
        } else if closed.first() == Some(&name) {
            // A program often logs the port on which it does listen, or why it is not the primary.
            true
        } else {
            // One copy stands for a service that is named as a whole.
            view.placed(container).diagnosis().trouble().is_some()
                && (services.remove(&instance.service) || named.contains(name))
        };

        if is_culprit {
            found.push(container);
        }
        if found.len() == CONTAINERS_MAX {
            break;
        }
    }
    found
}

/// Adds a service, and all that it depends on.
fn add_needed<'a>(project: &'a Project, service: &'a String, all: &mut BTreeSet<&'a String>) {
    let mut next = vec![service];
    while let Some(name) = next.pop() {
        if all.insert(name) {
            next.extend(
                project.services.get(name).into_iter().flat_map(|own| own.depends_on.keys()),
            );
        }
    }
}

/// The last lines of a container; none if they can't be read in time.
async fn last_lines(fleet: &Fleet, container: &ContainerView) -> Vec<String> {
    if !container.is_host_up {
        return Vec::new();
    }

    let (stdout, stderr, timestamps, tail) = (true, true, true, LINES_MAX.to_string());
    let options = LogsOptions { stdout, stderr, timestamps, tail, ..LogsOptions::default() };
    let read = async {
        let engine = fleet.connect(&container.host).await?;
        let log = docker_log::read(&engine, &container.report.id, options).take(LINES_MAX);
        log.map_ok(|part| text_without_time(&part)).try_collect::<Vec<_>>().await
    };
    timeout(READ_MAX, read).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn text_without_time(part: &LogOutput) -> String {
    String::from_utf8_lossy(split_log_time(part.as_ref()).1).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_of_a_setback_names_the_container_only_for_an_earlier_release() {
        let names = ["p-web-1", "p-web-2"].map(str::to_owned);
        let mut setback =
            Setback { why: "p-web-2 on h1 is unhealthy".into(), ..Setback::default() };
        assert_eq!(logged_container(&setback, names.iter()), Some(&names[1]));

        setback.container = Some(names[0].clone());
        assert_eq!(logged_container(&setback, names.iter()), Some(&names[0]));
    }
}
