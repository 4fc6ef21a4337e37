//! Follows the project of one `up`, and keeps a watcher for each host and a follower for each container.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use base::time;
use bollard::Docker;
use cli_base::console::FAILED;
use cli_base::moment;
use deploy::{Fleet, FleetSnapshot};
use engines::Engines as _;
use engines::starts::Interest;
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::{Phase, Restart, Wanted};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use jiff::Timestamp;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::container::{Container, Listing, Reported, time_of};
use super::follower::Follower;
use super::hosts::watch_host;
use super::spool::Spool;
use crate::containers::{Selection, engine_error};
use crate::log_printer::Printer;
use crate::logs::{is_at_rest, next_view};

/// The pause after a host could not be reached.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Maximum number of hosts that are called before the deployment only because they may get a container. In a larger
/// cluster, the others are called when they have got one, which may be after its start.
const EARLY_HOSTS_MAX: usize = 32;

/// How long the deployment waits for these hosts.
const PREPARATION_MAX: Duration = Duration::from_secs(10);

/// How long the rest of an ended container's output may fail to arrive.
const STALL_MAX: Duration = Duration::from_secs(30);

/// The pause between two checks whether that rest is printed.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);

/// The deployment is sent when all of these are dropped.
pub(super) type Preparing = watch::Receiver<()>;

enum Job {
    Host(String),
    Container(Rc<Container>),
}

pub(crate) struct Session<'a> {
    pub(super) fleet: Fleet,
    pub(super) interest: Interest,
    pub(super) spool: &'a Spool,
    pub(super) printer: RefCell<Printer<'a, 'a>>,
    selection: Selection,
    /// The project before the deployment.
    before: &'a ProjectView,
    /// The latest view. It is empty while the fleet doesn't have the project.
    view: watch::Sender<ProjectView>,
    is_deploying: Cell<bool>,
    has_lost_lines: Cell<bool>,
    /// When the command began, by its own clocks and by those of the hosts.
    began: Instant,
    began_at: Timestamp,
    began_on_hosts: RefCell<BTreeMap<String, Timestamp>>,
    hosts: RefCell<BTreeSet<String>>,
    engines: RefCell<BTreeMap<String, Docker>>,
    /// By their ids.
    containers: RefCell<BTreeMap<String, Rc<Container>>>,
    /// What [`Self::run`] has yet to begin.
    jobs: RefCell<Vec<(Job, Preparing)>>,
    has_jobs: Notify,
    preparation: watch::Sender<()>,
}

impl<'a> Session<'a> {
    /// Prints the containers of `services`. The printer must write to `spool`.
    pub(crate) fn new(
        snapshot: &FleetSnapshot,
        before: &'a ProjectView,
        services: &[String],
        printer: Printer<'a, 'a>,
        spool: &'a Spool,
    ) -> Self {
        let session = Self {
            fleet: snapshot.fleet.clone(),
            interest: Interest {
                project: before.name.clone(),
                services: services.iter().cloned().collect(),
            },
            spool,
            printer: RefCell::new(printer),
            selection: Selection { services: services.to_vec(), ..Selection::default() },
            before,
            view: watch::Sender::new(before.clone()),
            is_deploying: Cell::new(true),
            has_lost_lines: Cell::new(false),
            began: time::now(),
            began_at: moment::now(),
            began_on_hosts: RefCell::default(),
            hosts: RefCell::default(),
            engines: RefCell::default(),
            containers: RefCell::default(),
            jobs: RefCell::default(),
            has_jobs: Notify::new(),
            preparation: watch::Sender::new(()),
        };

        session.follow_view(before);
        let live = snapshot.hosts.hosts.iter().filter(|(_, host)| host.is_up);
        let mut live: Vec<_> = live.map(|(name, _)| name).collect();
        live.sort_by_key(|name| **name != snapshot.hosts.server);
        for host in live.into_iter().take(EARLY_HOSTS_MAX) {
            session.add_host(host);
        }
        session
    }

    /// Does all the printing, and must be polled beside the other methods. Fails if the output is closed.
    pub(crate) async fn run(&self) -> Result<Infallible> {
        tokio::select! {
            never = self.run_jobs() => match never {},
            failed = Box::pin(self.read_views()) => failed,
            error = self.spool.failure() => Err(error.into()),
        }
    }

    /// Returns when the hosts announce their starts, and the running containers are attached.
    pub(crate) async fn until_prepared(&self) {
        drop(timeout(PREPARATION_MAX, self.preparation.closed()).await);
    }

    /// The latest views of the project.
    pub(crate) fn views(&self) -> watch::Receiver<ProjectView> {
        self.view.subscribe()
    }

    /// Notes that the deployment is over, and the project's state after it.
    pub(crate) fn end_deployment(&self, view: ProjectView) {
        self.is_deploying.set(false);
        let latest = self.view.borrow().clone();
        self.take_view(if latest.index > view.index { latest } else { view });
    }

    /// Returns when all shown containers have stopped for good or the project is gone, and all is printed.
    pub(crate) async fn until_over(&self) {
        loop {
            drop(self.views().wait_for(|view| self.is_over(view)).await);
            self.catch_up().await;
            if self.is_over(&self.view.borrow()) {
                return;
            }
        }
    }

    /// Returns when the runs that have ended are printed with their exits.
    pub(crate) async fn catch_up(&self) {
        let mut last_progress = 0;
        let mut moved_at = time::now();
        loop {
            let behind = self.containers_behind();
            if behind.is_empty() {
                return;
            }

            let progress = behind.iter().map(|container| container.progress.get()).sum();
            if progress != last_progress || self.spool.is_full() {
                last_progress = progress;
                moved_at = time::now();
            } else if moved_at.elapsed() > STALL_MAX {
                for container in behind {
                    let Container { name, host, .. } = &*container;
                    self.report_loss(format_args!(
                        "the last lines of {name} on {host} have not arrived"
                    ));
                }
                return;
            }
            sleep(CATCH_UP_PAUSE).await;
        }
    }

    fn containers_behind(&self) -> Vec<Rc<Container>> {
        let is_gone = self.view.borrow().project.revision == 0;
        let all = self.containers.borrow();
        all.values()
            .filter(|container| container.track.borrow().is_behind(is_gone))
            .cloned()
            .collect()
    }

    fn is_over(&self, view: &ProjectView) -> bool {
        view.project.revision == 0 || is_at_rest(view, &self.selection)
    }

    async fn run_jobs(&self) -> Infallible {
        let mut running = FuturesUnordered::new();
        loop {
            let jobs = self.jobs.take().into_iter();
            running.extend(jobs.map(|(job, preparing)| self.run_job(job, preparing)));
            tokio::select! {
                () = self.has_jobs.notified() => {}
                Some(()) = running.next() => {}
            }
        }
    }

    async fn run_job(&self, job: Job, preparing: Preparing) {
        match job {
            Job::Host(host) => Box::pin(watch_host(self, &host, preparing)).await,
            Job::Container(container) => {
                Box::pin(Follower::new(self, &container).run(preparing)).await;
            }
        }
    }

    fn add_job(&self, job: Job) {
        self.jobs.borrow_mut().push((job, self.preparation.subscribe()));
        self.has_jobs.notify_one();
    }

    fn add_host(&self, host: &str) {
        if self.hosts.borrow_mut().insert(host.to_owned()) {
            self.add_job(Job::Host(host.to_owned()));
        }
    }

    /// Returns a container, which gets its follower if it is new.
    pub(super) fn container(&self, host: &str, id: &str, name: &str) -> Rc<Container> {
        if let Some(known) = self.containers.borrow().get(id) {
            return Rc::clone(known);
        }

        let container = Rc::new(Container {
            id: id.to_owned(),
            name: name.to_owned(),
            host: host.to_owned(),
            track: watch::Sender::default(),
            progress: Cell::new(0),
        });
        self.printer.borrow_mut().add_name(name);
        self.containers.borrow_mut().insert(id.to_owned(), Rc::clone(&container));
        self.add_job(Job::Container(Rc::clone(&container)));
        container
    }

    async fn read_views(&self) -> Result<Infallible> {
        loop {
            let index = self.view.borrow().index;
            let next = next_view(&self.fleet, &self.before.name, index, &self.printer).await?;
            if next.as_ref().is_none_or(|next| next.index >= self.view.borrow().index) {
                self.take_view(next.unwrap_or_default());
            }
        }
    }

    fn take_view(&self, view: ProjectView) {
        self.follow_view(&view);
        self.view.send_replace(view);
    }

    /// Passes what a view says to the containers.
    fn follow_view(&self, view: &ProjectView) {
        let listed = self.selection.of(view);
        self.printer.borrow_mut().make_room(&listed);
        for ContainerView { host, is_host_up, .. } in &listed {
            if *is_host_up {
                self.add_host(host);
            }
        }

        let mut by_id = BTreeMap::new();
        for container in listed {
            let reported = self.reported(container);
            if reported.is_some() {
                self.container(&container.host, &container.report.id, &container.name);
            }
            let is_up = container.is_host_up;
            let listing = if is_up { Listing::OnLiveHost } else { Listing::OnDownHost };
            by_id.insert(&container.report.id, (listing, reported));
        }

        self.containers.borrow_mut().retain(|id, container| {
            container.track.send_modify(|track| track.follow(by_id.get(id).copied()));
            by_id.contains_key(id) || !container.track.borrow().is_finished
        });
    }

    /// `None` unless the container has run since the command began.
    fn reported(&self, container: &ContainerView) -> Option<Reported> {
        let report = &container.report;
        let had_ended = self.earlier(&report.id).is_some_and(|earlier| {
            !earlier.report.phase.is_alive() && earlier.report.started_at == report.started_at
        });
        if had_ended || report.started_at.is_empty() || report.phase == Phase::Created {
            return None;
        }

        let is_running = matches!(report.phase, Phase::Running | Phase::Paused);
        let stays = is_running && !self.is_deploying.get();
        Some(Reported { started_at: time_of(Some(&report.started_at)), is_running, stays })
    }

    /// A container as it was before the deployment.
    pub(super) fn earlier(&self, id: &str) -> Option<&'a ContainerView> {
        self.before.containers.iter().find(|container| container.report.id == id)
    }

    /// Waits until the deployment is stored, and returns whether it leaves the containers of a service as they are.
    pub(super) async fn until_planned(&self, service: &str) -> bool {
        let earlier = self.before.project.revision;
        let mut views = self.views();
        drop(
            views
                .wait_for(|view| view.project.revision != earlier || !self.is_deploying.get())
                .await,
        );
        self.view.borrow().project.services.get(service).is_some_and(|record| !record.is_changing())
    }

    /// Whether the host starts a container again after this exit. It does that for a singleton, in place of the Engine.
    pub(super) fn host_restarts(&self, name: &str, code: i64) -> bool {
        let view = self.view.borrow();
        let found = view.containers.iter().find(|container| container.name == name);
        found.is_some_and(|ContainerView { instance, .. }| {
            let restarts = match instance.spec.restart {
                Restart::Never => false,
                Restart::OnFailure => code != 0,
                Restart::Always => true,
            };
            restarts && instance.spec.is_singleton && instance.wanted == Wanted::Run
        })
    }

    /// Notes what the clock of a host shows now.
    pub(super) fn note_clock(&self, host: &str, now: Timestamp) {
        let began = now.checked_sub(self.began.elapsed()).unwrap_or(now);
        self.began_on_hosts.borrow_mut().entry(host.to_owned()).or_insert(began);
    }

    /// When the command began by the clock of a host. A host of an earlier release doesn't say.
    pub(super) fn clock(&self, host: &str) -> Option<Timestamp> {
        self.began_on_hosts.borrow().get(host).copied()
    }

    /// The time after which the lines in a container's log are shown.
    pub(super) fn first_time(&self, container: &Container) -> Timestamp {
        // All lines of a new container are due, whatever the clock of its host says.
        let is_new = self.earlier(&container.id).is_none();
        let assumed = if is_new { Timestamp::UNIX_EPOCH } else { self.began_at };
        self.clock(&container.host).unwrap_or(assumed)
    }

    pub(super) async fn engine(&self, host: &str) -> Result<Docker> {
        if let Some(known) = self.engines.borrow().get(host) {
            return Ok(known.clone());
        }
        let engine = self.fleet.connect(host).await.map_err(engine_error)?;
        self.engines.borrow_mut().insert(host.to_owned(), engine.clone());
        Ok(engine)
    }

    pub(super) fn warn(&self, text: impl Display) {
        drop(self.printer.borrow_mut().warn(text)); // the spool takes everything
    }

    /// Warns of lines that the command should have printed, and makes it fail at its end.
    pub(super) fn report_loss(&self, text: impl Display) {
        self.has_lost_lines.set(true);
        self.warn(text);
    }

    /// The exit code of a command that has otherwise ended with `code`.
    pub(crate) fn exit_code(&self, code: u8) -> u8 {
        if self.has_lost_lines.get() { code.max(FAILED) } else { code }
    }
}
