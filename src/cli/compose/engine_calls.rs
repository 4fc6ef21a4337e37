//! Commands that call the Engines of containers themselves, as `docker` would on each host.

use std::time::Duration;

use anyhow::{Result, bail};
use bollard::Docker;
use cli_base::console::Console;
use deploy::Fleet;
use engines::Engines as _;
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::{Phase, Report, labels};
use futures::{Stream, StreamExt as _};
use tokio::time::timeout;

use super::containers::{Selection, engine_error, host_is_down, is_in_files, is_missing};
use super::invocation::Invocation;

/// How many containers are called at the same time.
pub(super) const CALLS_MAX: usize = 32;
/// How long a command waits until the hosts have reported what it has done.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The containers that a command names. A project that is not deployed has none.
pub(super) struct Named {
    pub(super) fleet: Fleet,
    pub(super) view: ProjectView,
    pub(super) selection: Selection,
}

impl Named {
    /// The containers of these services, or all of the project. Those of `run` are among them.
    pub(super) async fn in_project(invocation: &Invocation, services: &[String]) -> Result<Self> {
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let view =
            fleet.project(&name).await?.unwrap_or(ProjectView { name, ..ProjectView::default() });
        let selection = Selection { services: services.to_vec(), index: None, has_one_offs: true };
        Ok(Self { fleet, view, selection })
    }

    /// The same, but "all" are only the active services of the files, and another name is an error.
    pub(super) async fn in_files(invocation: &Invocation, services: &[String]) -> Result<Self> {
        let (_, files) = invocation.load_unless_named()?;
        let mut named = Self::in_project(invocation, services).await?;
        let is_known = |name: &String| {
            named.view.project.services.contains_key(name)
                || files.as_ref().is_none_or(|files| is_in_files(files, name))
        };
        if let Some(unknown) = services.iter().find(|name| !is_known(name)) {
            bail!("no such service: {unknown}");
        }
        if let Some(files) = files.filter(|_| services.is_empty()) {
            named.selection.limit_to(&files);
        }
        Ok(named)
    }

    /// The containers that exist.
    pub(super) fn existing(&self) -> Vec<&ContainerView> {
        let mut all = self.selection.of(&self.view);
        all.retain(|container| !container.report.id.is_empty());
        all
    }

    /// The containers that run, are paused or restart.
    pub(super) fn alive(&self) -> Vec<&ContainerView> {
        let mut all = self.existing();
        all.retain(|container| container.report.phase.is_alive());
        all
    }

    /// The old containers that still run beside their replacements. A report has only the new one, and the old one keeps the
    /// name until it is removed.
    pub(super) async fn predecessors(&self) -> Result<Vec<ContainerView>> {
        let mut found = Vec::new();
        for container in self.existing() {
            let Some(incarnation) = &container.instance.rollout.predecessor else { continue };
            if !container.is_host_up {
                continue;
            }

            let engine = self.fleet.connect(&container.host).await.map_err(engine_error)?;
            let inspected = match engine.inspect_container(&container.name, None).await {
                Err(error) if is_missing(&error) => continue,
                inspected => inspected.map_err(engine_error)?,
            };
            let all_labels = inspected.config.and_then(|config| config.labels).unwrap_or_default();
            let is_old = all_labels.get(labels::INCARNATION) == Some(incarnation);
            let is_running = inspected.state.is_some_and(|state| state.running == Some(true));
            let id = inspected.id.unwrap_or_default();
            if is_old && is_running && id != container.report.id {
                let report = Report { id, phase: Phase::Running, ..Report::default() };
                found.push(ContainerView { report, ..container.clone() });
            }
        }
        Ok(found)
    }

    /// Makes one call for each container, with its Engine and its id. The results come as the calls end.
    pub(super) fn call<'a, T, F: Future<Output = Result<T, bollard::errors::Error>>>(
        &'a self,
        containers: &'a [&'a ContainerView],
        call: &'a impl Fn(Docker, String) -> F,
    ) -> impl Stream<Item = (&'a ContainerView, Result<T>)> {
        let one = move |&container: &&'a ContainerView| async move {
            if !container.is_host_up {
                return (container, Err(host_is_down(container)));
            }
            let id = container.report.id.clone();
            let result = async { call(self.fleet.connect(&container.host).await?, id).await };
            (container, Box::pin(result).await.map_err(engine_error))
        };
        futures::stream::iter(containers).map(one).buffer_unordered(CALLS_MAX)
    }

    /// Makes a call that changes each container, unless this is a dry run, and reports it with a word. The
    /// first failure is returned at the end.
    pub(super) async fn change<F: Future<Output = Result<(), bollard::errors::Error>>>(
        &self,
        invocation: &Invocation,
        containers: &[&ContainerView],
        (word, call): (&str, &impl Fn(Docker, String) -> F),
        console: &mut Console<'_>,
    ) -> Result<()> {
        let call = |engine, id| async move {
            if invocation.dry_run { Ok(()) } else { call(engine, id).await }
        };
        let (mut results, mut first) = (Box::pin(self.call(containers, &call)), Ok(()));
        while let Some((container, result)) = results.next().await {
            if result.is_ok() {
                invocation.report(&format!("Container {}", container.name), word, console)?;
            }
            first = first.and(result);
        }
        first
    }

    /// Waits until the report of each of these containers shows a change, or the container is gone. The next
    /// command would otherwise plan with the state before this one.
    pub(super) async fn wait_for_reports(
        &self,
        changed: &[&ContainerView],
        shows_it: impl Fn(&ContainerView, &ContainerView) -> bool,
    ) -> Result<()> {
        let is_behind = |now: &ContainerView| {
            changed.iter().any(|before| before.report.id == now.report.id && !shows_it(before, now))
        };
        let wait = async {
            let mut view = self.fleet.project(&self.view.name).await?;
            while let Some(seen) = view.filter(|view| view.containers.iter().any(is_behind)) {
                view = self.fleet.project_after(&seen.name, seen.index).await?;
            }
            Ok(())
        };
        // The change itself is done, whether or not a host reports it.
        timeout(REPORT_WAIT_MAX, Box::pin(wait)).await.unwrap_or(Ok(()))
    }
}
