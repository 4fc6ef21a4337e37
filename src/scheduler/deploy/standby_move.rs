//! Follows a project with `x-standby` to its next active host.
//!
//! The leader carries the move out, also when the command ends. It first waits for a recent standby, which may need all the
//! data, so that wait is long. [`StandbyMove::step`] decides what one state means, and [`StandbyMove::follow`] repeats it.

use std::time::Duration;

use anyhow::{Context as _, Result};
use fleet_types::api::{ContainerView, FleetView, ProjectView};
use fleet_types::reasons::{Reason, Stuck};
use fleet_types::standby::{Rule, Standby, SwitchStep};
use fleet_types::{Goal, Health, Wanted};
use tokio::time::{Instant, sleep};

use crate::error::DeployError;
use crate::fleet::Fleet;
use crate::pending::OUTAGE_MAX;

const PAUSE: Duration = Duration::from_millis(300);
/// How long a problem may last. It may be from before the command, or a standby may be late for a moment.
const PROBLEM_MAX: Duration = Duration::from_secs(20);
/// How long one service may take to start. The host may have to get its image.
const START_MAX: Duration = Duration::from_mins(15);

/// A move that a command or a drain has asked for.
#[derive(Clone, Debug)]
pub struct StandbyMove {
    /// The project's name.
    pub project: String,
    /// Its record before the command.
    pub before: Standby,
    /// The host that was asked for. `None` for a drain, after which any other host will do.
    pub to: Option<String>,
}

/// Why a move has not ended well. The leader may still be trying.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum MoveError {
    #[error("{project} stays on {host}: {why}")]
    Stays { project: String, host: String, why: String },
    #[error("{project} has moved to {host}, but {why}")]
    NotStarted { project: String, host: String, why: String },
    #[error("{project} no longer has a standby")]
    Ended { project: String },
}

/// What one state means for a move.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Done,
    /// The command waits for this.
    Waits(String),
    /// The move fails if this lasts.
    Problem(String),
    Failed(String),
}

impl StandbyMove {
    /// The moves that a drain of this host causes.
    pub fn all_from(host: &str, fleet: &FleetView) -> Vec<Self> {
        let id = fleet.hosts.get(host).map(|view| &view.host.id);
        let mut moves = Vec::new();
        for (project, record) in &fleet.standbys {
            if !record.parts.is_empty() && Some(&record.active.id) == id {
                moves.push(Self { project: project.clone(), before: record.clone(), to: None });
            }
        }
        moves
    }

    /// Waits until the services run on the new active host, and returns its name. `show` gets each new reason for the wait.
    ///
    /// # Errors
    ///
    /// A [`MoveError`], those of `show`, and if the fleet doesn't answer for 45 seconds.
    pub async fn follow(
        &self,
        fleet: &Fleet,
        mut show: impl FnMut(&str) -> Result<()>,
    ) -> Result<String> {
        let mut last = Step::Done;
        let mut since = Instant::now();
        loop {
            let (hosts, view) = Box::pin(self.read(fleet)).await?;
            let record =
                hosts.standbys.get(&self.project).filter(|record| !record.parts.is_empty());
            let record =
                record.ok_or_else(|| MoveError::Ended { project: self.project.clone() })?;

            let step = self.step(record, &hosts, view.as_ref());
            if step != last {
                // The text of a problem may have a time in it, which must not prolong the wait.
                if !matches!((&last, &step), (Step::Problem(_), Step::Problem(_))) {
                    since = Instant::now();
                }
                if let Step::Waits(what) = &step {
                    show(&format!("{} waits for {what}.", self.project))?;
                }
                last = step.clone();
            }

            let wait_max = if self.has_moved(record) { START_MAX } else { Rule::TIME_MAX };
            let why = match step {
                Step::Done => return Ok(record.active.name.clone()),
                Step::Failed(why) => why,
                // The record keeps the wish, so the move must not come as a surprise later.
                Step::Problem(why) if since.elapsed() > PROBLEM_MAX && record.wanted.is_some() => {
                    let (project, host) = (&self.project, &record.active.name);
                    format!(
                        "{why}. It moves as soon as it can; \"portolan compose -p {project} home {host}\" cancels that"
                    )
                }
                Step::Problem(why) if since.elapsed() > PROBLEM_MAX => why,
                Step::Waits(what) if since.elapsed() > wait_max => {
                    format!("it still waits for {what}")
                }
                Step::Problem(_) | Step::Waits(_) => {
                    sleep(PAUSE).await;
                    continue;
                }
            };
            return Err(self.error(record, why).into());
        }
    }

    fn error(&self, record: &Standby, why: String) -> MoveError {
        let project = self.project.clone();
        let host = record.active.name.clone();
        if self.has_moved(record) {
            MoveError::NotStarted { project, host, why }
        } else {
            MoveError::Stays { project, host, why }
        }
    }

    /// The lost host may have been the leader, so an election may come in between.
    async fn read(&self, fleet: &Fleet) -> Result<(FleetView, Option<ProjectView>)> {
        let until = Instant::now() + OUTAGE_MAX;
        loop {
            let read =
                async { anyhow::Ok((fleet.hosts().await?, fleet.project(&self.project).await?)) };
            let read = read.await;
            if read.is_ok() || Instant::now() >= until {
                return read.context(DeployError::ProgressUnreadable);
            }
            sleep(PAUSE).await;
        }
    }

    fn has_moved(&self, record: &Standby) -> bool {
        match &self.to {
            Some(to) => record.active.name == *to,
            None => record.active != self.before.active,
        }
    }

    /// `view` is `None` after `down`, when only the data moves.
    fn step(&self, record: &Standby, hosts: &FleetView, view: Option<&ProjectView>) -> Step {
        let active = &record.active.name;
        if self.has_moved(record) {
            return view.map_or(Step::Done, |view| start_step(record, view));
        }
        if let Some(why) = &record.failure
            && record.failed_at != self.before.failed_at
        {
            return Step::Failed(why.clone());
        }

        let next = record.standby.as_ref().map_or("its standby host", |host| &host.name);
        if record.is_failover_confirmed {
            return Step::Waits(format!("{next} to take over"));
        }
        if !hosts.hosts.get(active).is_some_and(|host| host.is_up) {
            return Step::Problem(format!(
                "that host is down. \"portolan compose -p {} failover\" starts it on {next}",
                self.project
            ));
        }

        match record.switch.as_ref().map(|switch| switch.step) {
            Some(SwitchStep::Stopping) => Step::Waits(format!("its services to stop on {active}")),
            Some(SwitchStep::Flushing) => Step::Waits(format!("the last snapshot to reach {next}")),
            None if self.to.is_some() && record.wanted != self.to => {
                Step::Problem("the move was given up, or another command has replaced it".into())
            }
            None => self.step_before_switch(record, view),
        }
    }

    fn step_before_switch(&self, record: &Standby, view: Option<&ProjectView>) -> Step {
        if let Some(why) = view.and_then(|view| why_stuck(record, view)) {
            return Step::Problem(why.to_string());
        }
        if record.conversion.is_some() {
            return Step::Waits("the conversion of its data".to_owned());
        }
        if let Some(candidate) = &record.candidate {
            return Step::Waits(format!("{} to receive its data", candidate.name));
        }

        match &record.standby {
            Some(host) if self.to.as_ref().is_none_or(|to| *to == host.name) => {
                Step::Waits(format!("{} to be ready", host.name))
            }
            _ => Step::Problem("no host can take its data; \"portolan status\" shows why".into()),
        }
    }
}

/// Why the leader can't move the services with data.
fn why_stuck<'a>(record: &Standby, view: &'a ProjectView) -> Option<&'a Reason<Stuck>> {
    let mut users = view.containers.iter().filter(|own| record.is_user(&own.instance.service));
    let stuck = &view.progress.stuck;
    stuck.get(&view.name).or_else(|| users.find_map(|container| stuck.get(&container.name)))
}

/// Whether the services with data run on the active host. The containers on the former one may never report again.
fn start_step(record: &Standby, view: &ProjectView) -> Step {
    let host = &record.active.name;
    let jobs = view.project.jobs();
    let mut waits = None;
    for (name, service) in &view.project.services {
        let should_run = service.goal == Goal::Running
            && service.replicas > 0
            && service.one_off_of.is_none()
            && !jobs.contains(name.as_str());
        if !should_run || !record.is_user(name) {
            continue;
        }
        if let Some(why) = view.progress.blocked.get(name) {
            return Step::Problem(format!("{name} can't start: {why}"));
        }
        if view.progress.unplaced_services.contains(name) {
            return Step::Problem(format!("{name} doesn't fit there; \"compose ps -a\" shows why"));
        }

        let all = view.containers.iter().filter(|own| own.instance.service == *name);
        let (here, elsewhere): (Vec<_>, Vec<_>) = all.partition(|own| own.host == *host);
        for container in &here {
            if let Some(trouble) = view.placed(container).diagnosis().trouble() {
                return Step::Problem(format!("{} {trouble}", container.name));
            }
        }

        // A service that has ended by itself doesn't run again for a move.
        let is_done = if here.is_empty() {
            !elsewhere.is_empty() && elsewhere.into_iter().all(has_ended)
        } else {
            here.into_iter().all(|own| has_started(own) || has_ended(own))
        };
        if !is_done {
            waits.get_or_insert_with(|| format!("{name} to start on {host}"));
        }
    }
    waits.map_or(Step::Done, Step::Waits)
}

fn has_started(ContainerView { instance, report, .. }: &ContainerView) -> bool {
    instance.wanted == Wanted::Run
        && report.order == instance.order
        && report.health != Some(Health::Starting)
}

fn has_ended(ContainerView { instance, .. }: &ContainerView) -> bool {
    matches!(instance.wanted, Wanted::Run | Wanted::Keep) && instance.history.ended == Some(0)
}

#[cfg(test)]
mod tests {
    use fleet_types::Service;
    use fleet_types::api::HostView;
    use fleet_types::standby::{Machine, Part, Switch};

    use super::*;

    fn machine(name: &str) -> Machine {
        Machine { name: name.into(), id: name.into() }
    }

    /// The service `db` runs on `a`, and `s` is its standby host. An earlier move has failed.
    struct Scene {
        record: Standby,
        hosts: FleetView,
        view: ProjectView,
    }

    impl Scene {
        fn new() -> Self {
            let parts = [Part::Volume("v".into())];
            let record = Standby {
                active: machine("a"),
                standby: Some(machine("s")),
                parts: parts.clone().into(),
                users: [("db".into(), parts.into())].into(),
                failure: Some("full".into()),
                failed_at: 1,
                ..Standby::default()
            };
            let mut hosts = FleetView::default();
            hosts.hosts.insert("a".into(), HostView { is_up: true, ..HostView::default() });
            let mut view = ProjectView::default();
            let service = Service { goal: Goal::Running, replicas: 1, ..Service::default() };
            view.project.services.insert("db".into(), service);
            view.containers.push(container("a"));
            Self { record, hosts, view }
        }

        fn step(&self, to: Option<&str>) -> Step {
            let before = Self::new().record;
            let moving = StandbyMove { project: "p".into(), before, to: to.map(str::to_owned) };
            moving.step(&self.record, &self.hosts, Some(&self.view))
        }
    }

    fn container(host: &str) -> ContainerView {
        let mut container = ContainerView { host: host.into(), ..ContainerView::default() };
        container.name = "p-db-1".into();
        container.instance.service = "db".into();
        container.instance.wanted = Wanted::Run;
        container.report.phase = fleet_types::Phase::Running;
        container
    }

    fn waits(what: &str) -> Step {
        Step::Waits(what.into())
    }

    #[test]
    fn a_move_ends_when_the_services_run_on_the_new_host() {
        let mut scene = Scene::new();
        scene.record.wanted = Some("s".into());
        assert_eq!(scene.step(Some("s")), waits("s to be ready"));
        scene.record.switch = Some(Switch::default());
        assert_eq!(scene.step(Some("s")), waits("its services to stop on a"));

        scene.record = Standby { active: machine("s"), ..Scene::new().record };
        assert_eq!(scene.step(Some("s")), waits("db to start on s"));
        scene.view.containers.push(container("s"));
        scene.view.containers[1].instance.order = 2;
        assert_eq!(scene.step(None), waits("db to start on s"));
        scene.view.containers[1].report.order = 2;
        assert_eq!(scene.step(Some("s")), Step::Done);
    }

    #[test]
    fn only_a_new_failure_ends_a_move() {
        let mut scene = Scene::new();
        assert_eq!(scene.step(None), waits("s to be ready"));
        scene.record.failed_at = 2;
        assert_eq!(scene.step(None), Step::Failed("full".into()));
    }

    #[test]
    fn a_move_off_a_lost_host_needs_a_confirmed_failover() {
        let mut scene = Scene::new();
        scene.hosts.hosts.clear();
        assert!(matches!(scene.step(None), Step::Problem(why) if why.contains("-p p failover")));
        scene.record.is_failover_confirmed = true;
        assert_eq!(scene.step(Some("s")), waits("s to take over"));
    }

    #[test]
    fn a_drain_waits_for_a_candidate_but_not_for_what_is_stuck() {
        let mut scene = Scene::new();
        scene.record.candidate = Some(machine("c"));
        assert_eq!(scene.step(None), waits("c to receive its data"));
        assert!(matches!(scene.step(Some("c")), Step::Problem(_)), "c is no longer wanted");
        scene.view.progress.stuck.insert("p-db-1".into(), "no room".into());
        assert_eq!(scene.step(None), Step::Problem("no room".into()));
    }
}
