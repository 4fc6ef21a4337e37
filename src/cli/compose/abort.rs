//! Stops the services of `up` when a container has exited, for `--abort-on-container-exit` and its like.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use cli_base::console::{Console, DONE, FAILED};
use deploy::ChangeRequest;
use fleet_types::api::{Change, ContainerView, ProjectView};
use fleet_types::{Phase, Report, Service, Wanted};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::invocation::ProgressStyle;
use super::logs::RETRY_PAUSE;
use super::progress::carry_out_in_style;
use super::up::Launch;

/// How long no server may answer, as during an election.
const OUTAGE_MAX: Duration = Duration::from_secs(45);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exits {
    All,
    Failures,
}

pub(super) struct Abort<'a> {
    pub(super) launch: &'a Launch<'a>,
    /// The project before the deployment.
    pub(super) before: &'a ProjectView,
    /// `None` if no flag asks for it.
    pub(super) at: Option<Exits>,
    /// The services whose exits count.
    pub(super) watched: BTreeSet<String>,
    pub(super) stopped: BTreeSet<String>,
    pub(super) exit_code_from: Option<&'a String>,
    /// The services that the one of `--exit-code-from` depends on, also through others.
    pub(super) prerequisites: BTreeSet<String>,
}

/// The exit that ends the project.
pub(super) struct Cause {
    container: String,
    service: String,
    code: i64,
}

impl Abort<'_> {
    /// Waits for an exit, stops the services, and returns the exit code. `None` if no exit is going to count.
    pub(super) async fn run(
        &self,
        mut view: ProjectView,
        console: &mut Console<'_>,
    ) -> Result<Option<u8>> {
        while self.at.is_some() {
            if let Some(cause) = self.find_exit(&view, |_| true) {
                return Box::pin(self.stop(&cause, console)).await.map(Some);
            }
            if self.started(&view).all(|container| container.instance.wanted == Wanted::Keep) {
                break;
            }
            let Some(next) = self.next_view(&view).await? else { break };
            view = next;
        }
        Ok(None)
    }

    /// Waits for an exit that need not wait for the end of the deployment. An update is not interrupted, because it
    /// may have to be rolled back.
    pub(super) async fn during_deployment(&self, mut views: watch::Receiver<ProjectView>) -> Cause {
        while views.changed().await.is_ok() {
            let view = views.borrow_and_update();
            let is_stored = view.project.revision > self.before.project.revision;
            let cause = self.find_exit(&view, |container| {
                has_run(self.before, container)
                    && !self.prerequisites.contains(&container.instance.service)
            });
            if let Some(cause) = cause
                && is_stored
                && !view.project.services.values().any(Service::is_changing)
            {
                return cause;
            }
        }
        std::future::pending().await
    }

    /// The same as [`Self::run`] for a deployment that has failed, where nothing is waited for.
    pub(super) async fn after_failure(
        &self,
        view: &ProjectView,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        match self.find_exit(view, |_| true) {
            Some(cause) => self.stop(&cause, console).await,
            None => Ok(FAILED),
        }
    }

    fn started<'v>(&self, view: &'v ProjectView) -> impl Iterator<Item = &'v ContainerView> {
        view.containers.iter().filter(|ContainerView { instance, .. }| {
            self.watched.contains(&instance.service)
                && instance.run.is_none()
                && matches!(instance.wanted, Wanted::Run | Wanted::Keep)
        })
    }

    /// The code with which a container has ended by itself.
    fn exit_code(&self, ContainerView { instance, report, .. }: &ContainerView) -> Option<i64> {
        if report.order != instance.order {
            return None;
        }
        if matches!(report.phase, Phase::Exited | Phase::Restarting) {
            return Some(report.exit_code);
        }

        // The Engine may have restarted it between two reports.
        let earlier = earlier(self.before, report).and_then(|earlier| earlier.last_exit);
        report.last_exit.filter(|exit| Some(*exit) != earlier).map(|exit| exit.code)
    }

    /// A job counts only if it has just run. It never counts for a service that waits for it and whose result is asked
    /// for, because there would be no result.
    fn counts_success(&self, view: &ProjectView, container: &ContainerView) -> bool {
        let service = &container.instance.service;
        !view.project.is_job(service)
            || self.exit_code_from == Some(service)
            || has_run(self.before, container) && !self.prerequisites.contains(service)
    }

    /// The first exit that counts, among the containers that `is_candidate` accepts.
    fn find_exit(
        &self,
        view: &ProjectView,
        is_candidate: impl Fn(&ContainerView) -> bool,
    ) -> Option<Cause> {
        let at = self.at?;
        let exits = self.started(view).filter_map(|container| {
            let code = self.exit_code(container)?;
            let counts = code != 0 || at == Exits::All && self.counts_success(view, container);
            (counts && is_candidate(container)).then_some((container, code))
        });

        // Times have whole seconds. Within one, a failure must not hide behind a success.
        let (container, code) = exits.min_by_key(|(container, code)| {
            (container.report.last_exit.map_or(u64::MAX, |exit| exit.at), *code == 0)
        })?;
        let service = container.instance.service.clone();
        Some(Cause { container: container.name.clone(), service, code })
    }

    /// Stops the services, and returns the exit code.
    pub(super) async fn stop(&self, cause: &Cause, console: &mut Console<'_>) -> Result<u8> {
        let Launch { invocation, fleet, project, .. } = *self.launch;
        let Cause { container, code, .. } = cause;
        invocation
            .remark(&format!("Aborting, because {container} exited with code {code}"), console)?;

        let style = match invocation.progress() {
            ProgressStyle::Json => ProgressStyle::Json,
            _ => ProgressStyle::Quiet,
        };
        let request = ChangeRequest::new(
            &project.name,
            Change::Stop(self.stopped.clone()),
            invocation.manner(None),
        );
        let Some(ending) = carry_out_in_style(request, invocation, fleet, style, console).await?
        else {
            return Ok(FAILED);
        };

        if let Some(view) = &ending.view
            && let Some(warning) = warning_of_skipped(self.before, view, &self.watched, cause)
        {
            invocation.warn(warning, console)?;
        }

        let code = match self.exit_code_from.filter(|service| **service != cause.service) {
            None => byte_of(cause.code),
            Some(service) => {
                // A container that has never run has the code 0 too, and the code of an earlier run is no result.
                let mut all = ending.view.iter().flat_map(|view| &view.containers);
                let found = all.find(|container| {
                    container.instance.service == *service
                        && container.report.phase == Phase::Exited
                        && has_run(self.before, container)
                });
                found.map_or(byte_of(cause.code).max(FAILED), |found| {
                    byte_of(found.report.exit_code)
                })
            }
        };
        Ok(if code == DONE { ending.code } else { code })
    }

    async fn next_view(&self, view: &ProjectView) -> Result<Option<ProjectView>> {
        let until = Instant::now() + OUTAGE_MAX;
        loop {
            let read = self.launch.fleet.project_after(&view.name, view.index).await;
            if read.is_ok() || Instant::now() >= until {
                return read;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

fn earlier<'v>(before: &'v ProjectView, report: &Report) -> Option<&'v Report> {
    let mut reports = before.containers.iter().map(|container| &container.report);
    reports.find(|earlier| earlier.id == report.id)
}

/// Whether a container has run since this command began.
fn has_run(before: &ProjectView, ContainerView { report, .. }: &ContainerView) -> bool {
    !report.started_at.is_empty()
        && earlier(before, report).is_none_or(|earlier| {
            earlier.phase.is_alive() || earlier.started_at != report.started_at
        })
}

/// Names the watched services that the abort has kept from running, because the exit code may be 0 without them.
fn warning_of_skipped(
    before: &ProjectView,
    after: &ProjectView,
    watched: &BTreeSet<String>,
    cause: &Cause,
) -> Option<String> {
    let skipped = after.project.services.iter().filter(|(name, service)| {
        let mut containers = after.containers.iter().filter(|container| {
            container.instance.service == **name && container.instance.run.is_none()
        });
        // One that waits for the cause may have started in the moment before the stop.
        let has_had_its_turn = if service.awaits_end_of(&cause.service) {
            containers.any(|container| {
                earlier(before, &container.report).is_some_and(|earlier| earlier.phase.is_alive())
            })
        } else {
            containers.any(|container| has_run(before, container))
        };
        watched.contains(*name) && (service.replicas > 0 || service.is_global) && !has_had_its_turn
    });
    let names: Vec<_> = skipped.map(|(name, _)| name.as_str()).collect();
    if names.is_empty() {
        return None;
    }

    let advice = match cause.code {
        0 => ". With --exit-code-from, the jobs that its service depends on don't abort",
        _ => "",
    };
    Some(format!(
        "these services had not run when {} exited: {}{advice}",
        cause.container,
        names.join(", ")
    ))
}

fn byte_of(code: i64) -> u8 {
    u8::try_from(code).unwrap_or(FAILED)
}

#[cfg(test)]
mod tests {
    use fleet_types::{Condition, Dependency};

    use super::*;

    /// A service with one container, which has started at this time.
    fn add(view: &mut ProjectView, name: &str, phase: Phase, started_at: &str) {
        let mut container = ContainerView::default();
        container.instance.service = name.into();
        container.report =
            Report { id: name.into(), phase, started_at: started_at.into(), ..Report::default() };
        view.containers.push(container);
        view.project.services.insert(name.into(), Service { replicas: 1, ..Service::default() });
    }

    #[test]
    fn an_abort_names_the_watched_services_that_have_not_run() {
        let mut before = ProjectView::default();
        add(&mut before, "db", Phase::Running, "1");
        add(&mut before, "stale", Phase::Exited, "1");
        let mut after = ProjectView::default();
        for (name, phase, started_at) in [
            ("db", Phase::Exited, "1"),
            ("stale", Phase::Exited, "1"),
            ("migrate", Phase::Exited, "2"),
            ("tests", Phase::Exited, "3"),
            ("created", Phase::Created, ""),
            ("unwatched", Phase::Created, ""),
        ] {
            add(&mut after, name, phase, started_at);
        }
        let on_end = Dependency { condition: Condition::Completed, ..Dependency::default() };
        after
            .project
            .services
            .get_mut("tests")
            .unwrap()
            .depends_on
            .insert("migrate".into(), on_end);
        after
            .project
            .services
            .insert("unscaled".into(), Service { replicas: 0, ..Service::default() });
        let cause = Cause { container: "ci-migrate-1".into(), service: "migrate".into(), code: 0 };

        let mut watched: BTreeSet<_> = ["db", "migrate", "unscaled"].map(String::from).into();
        assert_eq!(warning_of_skipped(&before, &after, &watched, &cause), None);

        watched.extend(["stale", "tests", "created"].map(String::from));
        let warning = warning_of_skipped(&before, &after, &watched, &cause).unwrap();
        assert!(warning.contains("ci-migrate-1 exited: created, stale, tests. With"), "{warning}");
    }
}
