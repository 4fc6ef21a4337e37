//! The cache of the scheduler's containers.
//!
//! An event or a call only marks a container as outdated, and the next read inspects it. Once a minute
//! all are inspected, because an event may be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base::time;
use bollard::models::{EventMessage, EventMessageTypeEnum};
use bollard::query_parameters::EventsOptions;
use engines::found;
use fleet_types::{Phase, labels};
use futures::future::OptionFuture;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use host_data::pool::Pool;
use host_data::volumes::Sizes;
use overlay::{CopyState, Overlay, PortReport};
use tokio::time::{Instant, sleep_until};

use super::anonymous::Contents;
use super::engine::{Engine, Inspection, Result, ask};
use super::files::Changes;
use super::observe;
use super::observe::ExitSigns;
use super::observe::{Observed, Outage};
use super::replaced::Replacements;
use super::roles::Roles;
use super::runtime::Docker;
use super::serving::Serving;
use super::set_aside;
use super::usage::Usage;
use crate::runtime::{Container, Inventory, ReplacedContainer, RuntimeError, Volumes};

/// The pause between two looks at what has no events: files, the host's load, and the time.
const TICK: Duration = Duration::from_secs(3);
/// The pause between two attempts to reach the Engine.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// The pause between two comparisons of everything.
const COMPARE_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum number of inspections at the same time.
pub(super) const INSPECTIONS_MAX: usize = 8;
/// The events that change a report or the inventory. Those of exec, which each health check causes,
/// are not among them.
const EVENTS: [&str; 12] = [
    "create",
    "start",
    "kill",
    "die",
    "oom",
    "destroy",
    "delete",
    "prune", // Engine 20.10 reports no `destroy` for the volumes of a prune
    "rename",
    "pause",
    "unpause",
    "health_status",
];

struct Connection {
    engine: Arc<Engine>,
    events: BoxStream<'static, std::result::Result<EventMessage, bollard::errors::Error>>,
    /// It is there until all containers have been inspected once.
    outage: Option<Outage>,
    /// When the containers were last listed.
    listed: Option<Instant>,
}

/// What is known of the Engine.
pub(super) struct Cache {
    node_id: String,
    connection: Option<Connection>,
    /// The scheduler's containers, by id.
    pub(super) containers: BTreeMap<String, Observed>,
    /// Those that were put aside, which are not among them.
    pub(super) set_aside: BTreeMap<String, ReplacedContainer>,
    /// The volumes of the last inventory.
    pub(super) volumes: Arc<Volumes>,
    /// Whether all containers have been inspected once.
    pub(super) is_complete: bool,
    pub(super) serving: Serving,
    pub(super) roles: Roles,
    /// What was last reported of the published ports.
    pub(super) ports: PortReport,
    /// The containers to inspect, each with the number of its last mark.
    outdated: BTreeMap<String, u64>,
    marks: u64,
    /// Those of them of which the kernel has killed a process for lack of memory.
    killed: BTreeSet<String>,
    /// What explains the next exit of a container, by id.
    pub(super) exit_signs: BTreeMap<String, ExitSigns>,
    /// The last inventory, and the value of `host_changes` before it was read.
    pub(super) inventory: Option<(Inventory, u64)>,
    /// Counts what may have changed the inventory.
    pub(super) host_changes: u64,
    /// Counts the images that the Engine has deleted.
    pub(super) image_removals: u64,
    pub(super) usage: Usage,
    /// The containers of Docker Compose that were taken over.
    pub(super) taken_over: BTreeSet<String>,
    files: Changes,
    pub(super) contents: Contents,
    replaced: Replacements,
    pub(super) sizes: Sizes,
    /// Whether `changed` has something to report.
    pub(super) has_news: bool,
    /// Whether `engine_runs` has ever seen the Engine. It doesn't see one with other options.
    has_run: bool,
    ticked: Instant,
}

impl Cache {
    /// Notes that the stop of a copy has ended or failed. Only the next inspection shows which.
    pub(super) fn end_absence(&mut self, id: &str) {
        self.serving.leaving.remove(id);
        self.serving.left.insert(id.to_owned());
        self.mark(id);
    }

    pub(super) fn new(node_id: String) -> Self {
        Self {
            node_id,
            connection: None,
            containers: BTreeMap::new(),
            set_aside: BTreeMap::new(),
            volumes: Arc::default(),
            is_complete: false,
            serving: Serving::default(),
            roles: Roles::default(),
            ports: PortReport::default(),
            outdated: BTreeMap::new(),
            marks: 0,
            killed: BTreeSet::new(),
            exit_signs: BTreeMap::new(),
            inventory: None,
            host_changes: 0,
            image_removals: 0,
            usage: Usage::new(),
            taken_over: BTreeSet::new(),
            files: Changes::default(),
            contents: Contents::new(),
            replaced: Replacements::default(),
            sizes: Sizes::default(),
            has_news: false,
            has_run: false,
            ticked: time::now(),
        }
    }

    /// The Engine, if it has not closed the connection.
    pub(super) fn connected(&self) -> Option<Arc<Engine>> {
        self.connection.as_ref().map(|connection| Arc::clone(&connection.engine))
    }

    fn mark(&mut self, id: &str) {
        self.marks += 1;
        self.outdated.insert(id.to_owned(), self.marks);
    }

    /// Notes that a gate has opened or closed. That changes the inventory, and may explain why containers have exited.
    fn note_gate(&mut self) {
        let users = self.containers.iter().filter(|(_, cached)| cached.notes.uses_standby);
        for id in users.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.mark(&id);
        }
        self.host_changes += 1;
        self.has_news = true;
    }

    /// Takes in the events that have arrived.
    fn receive(&mut self, context: &mut Context<'_>) {
        while let Some(connection) = &mut self.connection {
            let Poll::Ready(event) = connection.events.poll_next_unpin(context) else { return };
            self.has_news = true;
            let Some(Ok(event)) = event else {
                self.connection = None;
                return;
            };
            if event.typ == Some(EventMessageTypeEnum::IMAGE) {
                self.image_removals += u64::from(event.action.as_deref() == Some("delete"));
                continue;
            }
            let actor = event.actor.unwrap_or_default();
            let attributes = actor.attributes.unwrap_or_default();
            let is_own = event.typ == Some(EventMessageTypeEnum::CONTAINER)
                && attributes.contains_key(labels::INSTANCE)
                && attributes.get(labels::NODE) == Some(&self.node_id);
            match actor.id {
                Some(id) if event.action.as_deref() == Some("kill") => {
                    self.note_signal(id, attributes.get("signal"));
                }
                Some(id) if is_own => {
                    self.mark(&id);
                    if event.action.as_deref() == Some("die") {
                        let code = attributes.get("exitCode").and_then(|code| code.parse().ok());
                        self.exit_signs.entry(id.clone()).or_default().code = code;
                    }
                    self.killed.extend((event.action.as_deref() == Some("oom")).then_some(id));
                }
                _ => self.host_changes += 1,
            }
        }
    }

    /// Only the report of a singleton depends on who has stopped it.
    fn note_signal(&mut self, id: String, signal: Option<&String>) {
        if let Some(signal) = signal
            && let Some(target) = self.containers.get(&id).filter(|it| it.container.is_singleton)
        {
            self.exit_signs.entry(id).or_default().note_signal(
                signal,
                target,
                time::wall_seconds(),
            );
        }
    }

    fn tick(&mut self) {
        self.ticked = time::now();
        let listed = self.connection.as_ref().and_then(|connection| connection.listed);
        let must_list = listed.is_none_or(|listed| listed.elapsed() >= COMPARE_INTERVAL);
        let now = time::wall_seconds();
        let steady = self.containers.iter().filter(|(_, cached)| cached.has_become_steady(now));
        for id in steady.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.mark(&id);
        }
        let (usage, files) = (self.usage.sample(), self.check_files());
        self.has_news |= must_list || usage || files || !self.outdated.is_empty();
    }

    fn check_files(&mut self) -> bool {
        let mounting = self.containers.values().filter(|cached| !cached.notes.originals.is_empty());
        let has_news = self.replaced.check(
            mounting
                .filter_map(|cached| Some((cached.root.clone()?, cached.notes.originals.clone()))),
        );
        self.files.check(self.containers.values().flat_map(|cached| &cached.notes.writable))
            || has_news
    }

    fn report(&self, observed: &Observed) -> Container {
        let mut container = observed.container.clone();
        let changed = observed.notes.writable.iter().find(|file| self.files.is_changed(file));
        let changed = changed.map(|file| format!("has changed {}", file.name));
        container.report.keeps_data = changed.or(container.report.keeps_data);
        container.report.anonymous = self.contents.of(&container.report.id);
        if !container.report.anonymous.is_empty() {
            container.report.unwatched_volumes.clear();
        }
        container.report.has_no_port = self.serving.lacks_port(observed);
        container.report.role = self.roles.reported(&container.report);
        container.report.claims_primary = self.roles.claims_primary(&container.report);
        container.report.replaced_path =
            observed.root.as_deref().and_then(|root| self.replaced.path(root));
        container
    }
}

impl Docker {
    /// Returns the Engine, and connects to it if necessary.
    pub(super) async fn engine(&self) -> Result<Arc<Engine>> {
        let current = || {
            let mut cache = self.cache.lock();
            cache.receive(&mut Context::from_waker(Waker::noop()));
            self.wake.notify_one(); // this poll has replaced the waker of the waiting task
            cache.connected()
        };
        let _connecting = self.connecting.lock().await;
        self.check_that_it_runs()?;
        if let Some(engine) = current() {
            return Ok(engine);
        }
        let engine = Arc::new(Engine::connect().await?);
        // The Engine creates its default network anew at each start.
        let bridge =
            ask(async { found(engine.client.inspect_network("bridge", None).await) }).await?;
        let engine_start = bridge.and_then(|network| observe::seconds(&network.created?));
        let outage = Outage { boot: procfs::boot_time_secs().unwrap_or(0), engine_start };
        let filters =
            [("type", &["container", "volume", "network", "image"][..]), ("event", &EVENTS)].map(
                |(name, of)| {
                    (name.to_owned(), of.iter().map(|value| (*value).to_owned()).collect())
                },
            );
        // The request may arrive after the first list. The Engine repeats the events in between.
        let since = Some(time::wall_seconds().saturating_sub(1).to_string());
        let options = EventsOptions { since, until: None, filters: Some(filters.into()) };
        let events = engine.client.events(Some(options)).boxed();
        let connection =
            Connection { engine: Arc::clone(&engine), events, outage: Some(outage), listed: None };
        let mut cache = self.cache.lock();
        (cache.connection, cache.has_news) = (Some(connection), true);
        cache.host_changes += 1;
        self.wake.notify_one();
        Ok(engine)
    }

    /// A request would start an Engine again that an administrator has stopped.
    fn check_that_it_runs(&self) -> Result {
        let runs = self.options.engine_runs.is_some_and(|runs| runs());
        let mut cache = self.cache.lock();
        cache.has_run |= runs;
        if cache.has_run && !runs {
            cache.connection = None;
            return Err(RuntimeError::Unreachable("it is stopped".to_owned()));
        }
        Ok(())
    }

    /// Notes that a call may have changed a container, or with `None` the inventory.
    pub(super) fn touch(&self, id: Option<&str>) {
        let mut cache = self.cache.lock();
        match id {
            Some(id) => cache.mark(id),
            None => cache.host_changes += 1,
        }
        cache.has_news = true;
        self.wake.notify_one();
    }

    /// Brings the cache up to date, and returns its containers.
    pub(super) async fn refresh(&self) -> Result<Vec<Container>> {
        let _refreshing = self.refreshing.lock().await;
        let engine = self.engine().await?;
        let state = self
            .cache
            .lock()
            .connection
            .as_ref()
            .map(|connection| (connection.listed, connection.outage));
        let lost = || RuntimeError::Unreachable("it has closed the connection".to_owned());
        let (listed, outage) = state.ok_or_else(lost)?;
        let must_list = listed.is_none_or(|listed| listed.elapsed() >= COMPARE_INTERVAL);
        if must_list {
            let listed = engine.list(Some(labels::INSTANCE)).await?;
            let mut cache = self.cache.lock();
            let known: Vec<_> =
                cache.containers.keys().chain(cache.set_aside.keys()).cloned().collect();
            for id in listed.into_iter().filter_map(|summary| summary.id).chain(known) {
                cache.mark(&id);
            }
            cache.host_changes += 1;
        }
        let outdated = self.cache.lock().outdated.clone();
        let inspections =
            outdated.into_iter().map(|(id, mark)| self.update(&engine, id, mark, outage));
        let inspections: Vec<_> = inspections.collect();
        stream::iter(inspections).buffer_unordered(INSPECTIONS_MAX).try_collect::<()>().await?;
        {
            let cache = &mut *self.cache.lock();
            cache.serving.follow(&cache.containers);
            cache.serving.left.retain(|id| cache.outdated.contains_key(id));
        }
        self.look_for_listeners().await;
        self.look_into_volumes().await;
        let mut cache = self.cache.lock();
        let connection =
            cache.connection.as_mut().filter(|connection| Arc::ptr_eq(&connection.engine, &engine));
        let connection = connection.ok_or_else(lost)?;
        if must_list {
            (connection.listed, connection.outage) = (Some(time::now()), None);
        }
        cache.check_files();
        if cache.contents.take_news() {
            // The caller may not be the one that makes the reports.
            cache.has_news = true;
            self.wake.notify_one();
        }
        cache.is_complete = true;
        cache.start_role_checks();
        self.announce(&cache);
        Ok(self.reports(&mut cache))
    }

    fn reports(&self, cache: &mut Cache) -> Vec<Container> {
        let (overlay, mut unstored) = (self.options.overlay.as_ref(), Vec::new());
        let reports = cache.containers.iter().map(|(id, observed)| {
            let mut container = cache.report(observed);
            if cache.serving.state(observed) == Some(CopyState::Ready) {
                container.report.is_serving =
                    overlay.is_none_or(|overlay| overlay.is_copy_stored(id));
                unstored.extend((!container.report.is_serving).then(|| id.clone()));
            }
            container
        });
        let reports = reports.collect();
        cache.serving.unstored = unstored;
        reports
    }

    /// Returns when a container has begun to serve, or the report of the ports has changed. Cancel safe.
    async fn serving_changed(&self) {
        let (unstored, reported) = {
            let cache = self.cache.lock();
            (cache.serving.unstored.clone(), cache.ports.clone())
        };
        let overlay = self.options.overlay.as_ref();
        let listens = async {
            loop {
                let next = self.cache.lock().serving.next_look();
                let Some(next) = next else { return std::future::pending().await };
                sleep_until(next).await;
                if self.look_for_listeners().await {
                    return;
                }
            }
        };
        let ports = overlay.map(|overlay| overlay.port_report_changed(&reported));
        tokio::select! {
            () = listens => {}
            Some(()) = OptionFuture::from(overlay.map(|overlay| overlay.copy_stored(&unstored))) => {
                self.cache.lock().serving.unstored.clear();
            }
            Some(()) = OptionFuture::from(ports) => {
                self.cache.lock().ports = overlay.map_or_default(Overlay::port_report);
            }
        }
    }

    async fn update(
        &self,
        engine: &Engine,
        id: String,
        mark: u64,
        outage: Option<Outage>,
    ) -> Result {
        // The code of a later exit would not belong to this description.
        let code = self.cache.lock().exit_signs.get(&id).and_then(|signs| signs.code);
        let Inspection::Answered(found) = engine.inspect_unless_it_hangs(&id).await? else {
            return self.mark_unknown(engine, id).await;
        };
        let mut found = found.map(|found| *found).filter(|found| self.is_own(found));
        let replaced = found.as_ref().and_then(set_aside::describe);
        if replaced.is_some() {
            found = None;
        }
        self.follow_store(&id, found.as_ref()).await;
        let was_fenced = self.follow_interruption(&id, found.as_ref());
        let mut cache = self.cache.lock();
        match replaced {
            Some(replaced) => cache.set_aside.insert(id.clone(), replaced),
            None => cache.set_aside.remove(&id),
        };
        if cache.outdated.get(&id) == Some(&mark) {
            cache.outdated.remove(&id);
        }
        let (before, was_killed) = (cache.containers.remove(&id), cache.killed.remove(&id));
        let latest = cache.exit_signs.remove(&id).unwrap_or_default();
        cache.contents.forget(&id);
        let Some(found) = found else { return Ok(()) };
        let mut observed = Observed::new(&found, time::wall_seconds());
        observed.remember(before.as_ref(), was_killed, time::wall_seconds());

        let signalled = match outage {
            Some(outage) => self.stop_by_hand(&observed, outage),
            None => latest.signalled,
        };
        let mut signs = ExitSigns { code, signalled, ..latest };
        observed.note_exit(before.as_ref(), &mut signs);
        if latest.code != code {
            signs.code = latest.code;
        }
        if signs != ExitSigns::default() {
            cache.exit_signs.insert(id.clone(), signs);
        }

        let lacks_secrets = observed.container.report.phase == Phase::Exited
            && observed.has_error
            && observed.notes.has_secrets
            && !self.folders(&observed.container).has_secrets();
        observed.container.was_interrupted = lacks_secrets
            || was_fenced
            || self.was_stopped_by_gate(&found, &observed)
            || observed.was_interrupted(before.as_ref(), outage.filter(|_| signalled.is_none()));
        observed.settle_stop(before.as_ref(), signs);
        self.note_stop_by_hand(engine, &observed, before.as_ref());
        self.note_run(&mut cache.roles, &observed.container);
        cache.contents.note(engine, &found, &observed);
        cache.containers.insert(id, observed);
        Ok(())
    }

    /// Keeps what is known of a container whose inspection hangs. It stays outdated, so each tick looks at it again.
    async fn mark_unknown(&self, engine: &Engine, id: String) -> Result {
        if !self.cache.lock().containers.contains_key(&id) {
            let own = format!("{}={}", labels::NODE, self.options.node_id);
            let listed = engine.list(Some(&own)).await?;
            let summary = listed.iter().find(|summary| summary.id.as_ref() == Some(&id));
            let Some(summary) = summary else { return Ok(()) };
            self.cache.lock().containers.insert(id.clone(), Observed::of_summary(summary));
        }
        if let Some(observed) = self.cache.lock().containers.get_mut(&id) {
            observed.container.is_unknown = true;
        }
        Ok(())
    }

    /// Waits until there is something new. All state is in the cache, so the future may be dropped.
    pub(super) async fn wait_for_news(&self) {
        loop {
            let next_tick = {
                let mut cache = self.cache.lock();
                if std::mem::take(&mut cache.has_news) {
                    return;
                }
                cache.ticked + if cache.connection.is_some() { TICK } else { RECONNECT_PAUSE }
            };
            let event = poll_fn(|context| {
                let mut cache = self.cache.lock();
                cache.receive(context);
                if cache.has_news { Poll::Ready(()) } else { Poll::Pending }
            });
            tokio::select! {
                () = event => {}
                () = self.wake.notified() => {}
                () = self.serving_changed() => return,
                () = self.contents_changed() => return,
                Some(()) = OptionFuture::from(self.options.pool.as_ref().map(Pool::changed)) => {
                    self.cache.lock().note_gate();
                }
                () = sleep_until(next_tick) => {
                    let is_cut_off = self.is_cut_off();
                    let mut cache = self.cache.lock();
                    cache.tick();
                    let reported = cache.inventory.as_ref().map(|(host, _)| host.is_cut_off);
                    cache.has_news |= reported == Some(!is_cut_off);
                }
            }
        }
    }
}
