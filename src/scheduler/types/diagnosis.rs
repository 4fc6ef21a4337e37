//! Why a container doesn't run. [`Placed::diagnosis`] is the one place that answers this.
//!
//! ```text
//! Assignment  the order           ┐                           ┌─► `compose ps`   words.rs
//! Status      the host's report   │                           ├─► `status`       summary.rs
//! Progress    the planner's       ├─► Placed ─► Diagnosis ────┼─► `up`           outcome/expectation.rs
//!             reasons             │                           ├─► alerts         controller/alerts/services.rs
//! Host        its lease           ┘                           └─► the page       controller/overview, ui/pages/container.rs
//! ```
//!
//! A diagnosis has two parts, because a container can be unhealthy and unable to move at once: what is wrong with it, and what
//! its next step waits for. Each reader chooses its own words, and how long a fault must last until it counts.
//!
//! A container without a host has neither an order nor a report. [`Progress::unplaced`] has its reason. A reader that names a
//! whole service, and not each of its containers, takes the reason from [`Progress`] too.
//! [`reasons`](crate::reasons) says how to add a reason.

use std::fmt;
use std::sync::LazyLock;

use crate::api::{ContainerView, ProjectView};
use crate::reasons::{Awaited, Blocker, Hold, Reason, Severity, Stuck, Trouble};
use crate::records::{
    Assignment, Goal, Instance, Phase, Progress, Project, Report, RolloutStatus, Wanted,
};
use crate::state::{Standing, State};

static NO_REPORT: LazyLock<Report> = LazyLock::new(Report::default);
static NO_PROJECT: LazyLock<Project> = LazyLock::new(Project::default);
static NO_PROGRESS: LazyLock<Progress> = LazyLock::new(Progress::default);

/// A container that has a host, with all that the records say of it.
#[derive(Clone, Copy, Debug)]
pub struct Placed<'a> {
    /// The name of its project.
    pub project: &'a str,
    /// Its name.
    pub name: &'a str,
    /// Its host.
    pub host: &'a str,
    /// Whether that host can be relied on. If it can't, the report is the last one that it sent.
    pub standing: Standing,
    /// Why that host can't run containers although its agent has a lease, as when its Engine hangs.
    pub host_problem: Option<&'a str>,
    /// Its order.
    pub instance: &'a Instance,
    /// The report of its host. It is empty if there is none yet.
    pub report: &'a Report,
    /// The record of its project.
    pub record: &'a Project,
    /// What the planner says of that project.
    pub progress: &'a Progress,
}

/// Why a container doesn't run, or doesn't get on. Both parts are `None` if it does what it should.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis<'a> {
    /// What is wrong with it.
    pub fault: Option<Fault<'a>>,
    /// What its next step waits for.
    pub wait: Option<Wait<'a>>,
}

/// What is wrong with a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault<'a> {
    /// Its host is not up.
    HostDown {
        /// Whether the container should run now. Nobody misses one that is stopped, or on its way out.
        is_missed: bool,
    },
    /// It can't start, or doesn't work.
    Trouble(Trouble),
    /// Its host could start it, and doesn't.
    HeldBack(&'a Hold),
    /// A user has paused it.
    Paused,
}

/// What the next step of a container waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait<'a> {
    /// The last attempt of its host had this error. That is no fault while an image is on its way, or if a new order has come.
    Attempt(&'a str),
    /// The agent of its host reports that it can't run containers.
    Engine(&'a str),
    /// It should leave its host, and can't.
    Stuck(&'a Reason<Stuck>),
    /// Its host has not carried out the order yet.
    Host(&'a Reason<Hold>),
    /// Its service gets its next orders when something else has happened.
    Awaited(&'a Reason<Awaited>),
    /// Its service gets no further orders without help.
    Blocked(&'a Reason<Blocker>),
}

impl<'a> Placed<'a> {
    /// Why the container doesn't run, or doesn't get on.
    pub fn diagnosis(&self) -> Diagnosis<'a> {
        Diagnosis { fault: self.fault(), wait: self.wait() }
    }

    fn fault(&self) -> Option<Fault<'a>> {
        let Self { instance, report, .. } = *self;

        // The report of a host that is down is outdated. But the planner has noted itself how a kept container ended.
        if (self.is_host_up() || instance.wanted == Wanted::Keep)
            && let Some(trouble) = Trouble::of(instance, report)
        {
            return Some(Fault::Trouble(trouble));
        }
        if !self.is_host_up() {
            return Some(Fault::HostDown { is_missed: self.should_run() });
        }

        if report.phase == Phase::Paused {
            Some(Fault::Paused)
        } else {
            self.held_back().map(Fault::HeldBack)
        }
    }

    fn held_back(&self) -> Option<&'a Hold> {
        let hold = self.report.hold.as_ref()?.kind.as_ref()?;
        (hold.severity() == Severity::Problem && self.instance.wanted == Wanted::Run)
            .then_some(hold)
    }

    /// A container that was stopped for a transfer gets no order to start while its host is down.
    fn should_run(&self) -> bool {
        let instance = self.instance;
        let service = self.record.services.get(&instance.service);
        instance.wanted == Wanted::Run
            || instance.wanted == Wanted::Stop
                && instance.history.resumes
                && service.is_some_and(|service| service.goal == Goal::Running)
    }

    fn wait(&self) -> Option<Wait<'a>> {
        let Self { name, instance, report, progress, .. } = *self;
        // While the Engine doesn't answer, the report is outdated. A container that is to stay as it is doesn't need the Engine.
        let needs_engine = instance.wanted.is_active() || !self.is_order_done();
        if needs_engine && let Some(why) = self.host_problem {
            return Some(Wait::Engine(why));
        }
        if let Some(error) = &report.error {
            return Some(Wait::Attempt(error));
        }
        if let Some(why) = progress.stuck.get(name) {
            return Some(Wait::Stuck(why));
        }

        let awaited = progress.waiting.get(&instance.service).map(Wait::Awaited);
        let of_service =
            awaited.or_else(|| progress.blocked.get(&instance.service).map(Wait::Blocked));
        let Some(hold) = &report.hold else { return of_service };
        if !hold.kind.as_ref().is_some_and(Hold::is_ordinary) {
            return Some(Wait::Host(hold));
        }

        // A host that is down takes no step. Before the order to run, a pull says less than the dependency that comes after it.
        let of_host = self.is_host_up().then_some(Wait::Host(hold));
        if self.is_unstarted() { of_service.or(of_host) } else { of_host.or(of_service) }
    }

    /// Whether its host has a lease, and the Engine there answers.
    pub fn is_host_up(&self) -> bool {
        self.standing == Standing::Up
    }

    /// Whether the host has carried out the order.
    pub fn is_order_done(&self) -> bool {
        self.instance.wanted == Wanted::Keep || self.report.order == self.instance.order
    }

    /// How far its rollout check is, if it has one.
    pub fn rollout_status(&self) -> Option<&'a RolloutStatus> {
        self.instance.rollout_status(self.report)
    }
}

impl Diagnosis<'_> {
    /// Whether it should work and doesn't. A pause is what a user has asked for.
    pub fn is_failing(&self) -> bool {
        match self.fault {
            Some(Fault::HostDown { is_missed }) => is_missed,
            Some(Fault::Trouble(_) | Fault::HeldBack(_)) => true,
            Some(Fault::Paused) | None => false,
        }
    }

    /// The fault, if it is one of the container itself.
    pub fn trouble(self) -> Option<Trouble> {
        if let Some(Fault::Trouble(trouble)) = self.fault { Some(trouble) } else { None }
    }
}

impl fmt::Display for Wait<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attempt(error) => f.write_str(error),
            Self::Engine(why) => write!(f, "its host can't run containers: {why}"),
            Self::Stuck(why) => why.fmt(f),
            Self::Host(why) => why.fmt(f),
            Self::Awaited(what) => write!(f, "waits for {what}"),
            Self::Blocked(why) => why.fmt(f),
        }
    }
}

impl State {
    /// The containers of a project that have a host, by host and then by name.
    pub fn containers<'a>(&'a self, project: &'a str) -> impl Iterator<Item = Placed<'a>> {
        let assignments = self.assignments.get(project).into_iter().flatten();
        assignments.flat_map(move |(host, assignment)| self.join(project, host, assignment))
    }

    /// Joins each order of an assignment with its report. The assignment may be one that is not stored yet.
    pub fn join<'a>(
        &'a self,
        project: &'a str,
        host: &'a str,
        assignment: &'a Assignment,
    ) -> impl Iterator<Item = Placed<'a>> {
        let record = self.projects.get(project).unwrap_or(&NO_PROJECT);
        let progress = self.progress.get(project).unwrap_or(&NO_PROGRESS);
        let status = self.statuses.get(project).and_then(|statuses| statuses.get(host));
        let standing = self.standing(host);
        let host_problem = if self.live.contains(host) {
            self.hosts.get(host).and_then(|host| host.problem.as_deref())
        } else {
            None
        };

        assignment.instances.iter().map(move |(name, instance)| {
            let report = status.and_then(|status| status.reports.get(name)).unwrap_or(&NO_REPORT);
            Placed {
                project,
                name,
                host,
                standing,
                host_problem,
                instance,
                report,
                record,
                progress,
            }
        })
    }

    /// A container as an answer of the API has it.
    pub fn container_view(&self, container: &Placed<'_>) -> ContainerView {
        ContainerView {
            name: container.name.to_owned(),
            host: container.host.to_owned(),
            address: self.hosts.get(container.host).map_or_default(|host| host.address.clone()),
            is_host_up: container.is_host_up(),
            host_problem: container.host_problem.map(str::to_owned),
            instance: container.instance.clone(),
            report: container.report.clone(),
        }
    }
}

impl ProjectView {
    /// One of its containers, as a client sees it.
    pub fn placed<'a>(&'a self, container: &'a ContainerView) -> Placed<'a> {
        Placed {
            project: &self.name,
            record: &self.project,
            progress: &self.progress,
            ..container.placed()
        }
    }
}

impl ContainerView {
    /// The container without its project, so its diagnosis lacks the reasons of the planner.
    pub fn placed(&self) -> Placed<'_> {
        let Self { name, host, is_host_up, instance, report, .. } = self;
        let standing = if *is_host_up { Standing::Up } else { Standing::Down };
        Placed {
            project: "",
            name,
            host,
            standing,
            host_problem: self.host_problem.as_deref(),
            instance,
            report,
            record: &NO_PROJECT,
            progress: &NO_PROGRESS,
        }
    }
}
