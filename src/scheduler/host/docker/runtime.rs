//! The calls of [`Runtime`].

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::docker_log;
use base::time;
use bollard::models::ContainerInspectResponse;
use bollard::query_parameters::{
    LogsOptions, RemoveContainerOptions, RemoveVolumeOptions, RenameContainerOptions,
    StopContainerOptions,
};
use engines::starts::{Start, StartGate};
use engines::{found, images};
use fleet_types::images::KeptImages;
use fleet_types::limits::HOOK_MAX;
use fleet_types::template::{Credentials, Template};
use fleet_types::volumes::Luggage;
use fleet_types::{Sample, labels};
use futures::StreamExt as _;
use host_data::files::FileKeeper;
use host_data::pool::Pool;
use host_data::saved_logs::LogKeeper;
use host_data::volumes::Seeds;
use overlay::Overlay;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::boot;
use super::create::join_networks;
use super::engine::{Engine, Result, failure, is_conflict};
use super::files::Folders;
use super::measure::Meter;
use super::observe::{Observed, WritableFile, anonymous_volumes, label};
use super::store_ports::StorePorts;
use super::sweep::Sweeper;
use super::watch::Cache;
use super::{disks, hooks, luggage, observe, pre_start, set_aside};
use crate::Candidates;
use crate::runtime::{
    Container, Containers, Creation, FoundDisks, Guarded, Inventory, ReplacedContainer, Runtime,
    RuntimeError, Volumes, by_project,
};

/// How long a start waits until the container's names are in the store.
const NAMES_WAIT_MAX: Duration = Duration::from_secs(3);
/// How long a start waits for a command that attaches to the container.
const ATTACH_WAIT_MAX: Duration = Duration::from_secs(10);
/// The same for a singleton. It is a small part of the time that its lease has left at least.
const SINGLETON_ATTACH_WAIT_MAX: Duration = Duration::from_secs(1);
/// The Engine's default for the grace period, in seconds.
const STOP_SECONDS: u64 = 10;
/// How long the Engine may take to stop a container, beyond the grace period.
const KILL_MAX: Duration = Duration::from_mins(1);
/// How often an image is found to be unneeded before it is removed.
const SWEEPS_A_DELAY: u32 = 6;

/// How much time a stop has.
#[derive(Clone, Copy)]
pub(super) enum Pace {
    /// `pre_stop` runs to its end. The seconds take the place of the container's grace period.
    Ordered(Option<u32>),
    /// The same, and the container runs on if that fails.
    UnlessHookFails(Option<u32>),
    /// `pre_stop` gets one grace period.
    InTime,
}

/// What [`Docker`] needs to know of its host.
#[derive(Clone, Default)]
pub struct DockerOptions {
    /// What keeps the travelling files and configs.
    pub files: FileKeeper,
    /// What keeps the logs of removed containers. With `None`, none is saved.
    pub logs: Option<LogKeeper>,
    /// What keeps the data of projects with `x-standby`. With `None`, the host can't have any.
    pub pool: Option<Pool>,
    /// What announces starts to the commands that attach.
    pub starts: StartGate,
    /// The folder for secrets, which should be in memory. The Engine must see it at the same path.
    pub secrets: PathBuf,
    /// The node's id.
    pub node_id: String,
    /// The node's name.
    pub node_name: String,
    /// The networks of the cluster, if this host takes part in them.
    pub overlay: Option<Overlay>,
    /// What serves the containers with `x-store`.
    pub store_ports: Option<StorePorts>,
    /// Says without a request whether the Engine runs. systemd starts a stopped one at any connection.
    pub engine_runs: Option<fn() -> bool>,
    /// For how long nothing must have needed an image until it is removed. With `None`, none is.
    pub image_delay: Option<Duration>,
    /// Whether the containers of other agents on this Engine count as those of an earlier one.
    pub finds_former_containers: bool,
    /// The folder of this agent's ingress proxy.
    pub proxy_folder: PathBuf,
}

/// The Docker Engine of this host, at `DOCKER_HOST` or at Docker's default socket.
pub struct Docker {
    pub(super) options: DockerOptions,
    pub(super) cache: Mutex<Cache>,
    /// Notified when the caller of `changed` must look at the cache again.
    pub(super) wake: Notify,
    pub(super) connecting: tokio::sync::Mutex<()>,
    pub(super) refreshing: tokio::sync::Mutex<()>,
    /// Locked while files are written or removed, because the copies of a service share some.
    disk: Arc<Mutex<()>>,
    pub(super) meter: Arc<Mutex<Meter>>,
    sweeper: tokio::sync::Mutex<Sweeper>,
    /// Locked while the notes of content that is left behind are written or acted on.
    pub(super) leaving_behind: tokio::sync::Mutex<()>,
    /// The tasks that note stops by hand.
    pub(super) noting_stops: Mutex<tokio::task::JoinSet<()>>,
    pub(super) leased: tokio::sync::Mutex<super::leases::Leased>,
}

impl Docker {
    /// Connects at the first call that needs the Engine, and again after the Engine has restarted.
    pub fn new(options: DockerOptions) -> Self {
        let (wake, connecting, refreshing, disk, meter, sweeper) = Default::default();
        Self {
            cache: Mutex::new(Cache::new(options.node_id.clone())),
            options,
            wake,
            connecting,
            refreshing,
            disk,
            meter,
            sweeper,
            leaving_behind: tokio::sync::Mutex::default(),
            noting_stops: Mutex::default(),
            leased: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn is_own(&self, found: &ContainerInspectResponse) -> bool {
        label(found, labels::NODE) == Some(&self.options.node_id) && is_of_scheduler(found)
    }

    /// Inspects a container that the scheduler may touch. Returns `None` if it is gone.
    pub(super) async fn inspect_own(
        &self,
        engine: &Engine,
        id: &str,
    ) -> Result<Option<ContainerInspectResponse>> {
        let Some(found) = engine.inspect(id).await? else {
            self.touch(Some(id));
            return Ok(None);
        };
        if self.is_own(&found) || self.cache.lock().taken_over.contains(id) {
            return Ok(Some(found));
        }
        let name = observe::name(&found);
        Err(RuntimeError::Failed(format!("Portolan did not start {name}, and leaves it alone")))
    }

    pub(super) fn folders_of(&self, identity: [&str; 3]) -> Folders {
        Folders::new(self.options.files.root(), &self.options.secrets, identity)
    }

    pub(super) fn folders(&self, container: &Container) -> Folders {
        self.folders_of([&container.project, &container.instance, &container.incarnation])
    }

    pub(super) async fn on_disk(
        &self,
        what: &str,
        work: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> Result {
        let disk = Arc::clone(&self.disk);
        let done = tokio::task::spawn_blocking(move || {
            let _alone = disk.lock();
            work()
        });
        let done = done.await.unwrap_or_else(|error| Err(io::Error::other(error)));
        done.map_err(|error| RuntimeError::Failed(format!("can't {what}: {error}")))
    }

    /// Removes the files of a container that is gone or never came to be, unless another container has
    /// the same identity or mounts the same writable file.
    pub(super) async fn remove_files(
        &self,
        identity: [&str; 3],
        mut writable: Vec<WritableFile>,
    ) -> Result {
        let others = self.refresh().await?;
        if others
            .iter()
            .any(|other| [&other.project, &other.instance, &other.incarnation] == identity)
        {
            return Ok(());
        }
        writable.retain(|file| {
            let cache = self.cache.lock();
            let mut used = cache.containers.values().flat_map(|cached| &cached.notes.writable);
            !used.any(|other| other.path == file.path)
        });
        let folders = self.folders_of(identity);
        self.on_disk("remove the container's files", move || folders.remove(&writable)).await
    }

    pub(super) async fn image_reference(
        &self,
        engine: &Engine,
        template: &Template,
    ) -> Result<Option<String>> {
        let found = images::find(&engine.client, &template.image).await;
        found.map_err(|error| RuntimeError::Failed(error.to_string()))
    }

    pub(super) async fn stop_found(
        &self,
        engine: &Engine,
        container: &ContainerInspectResponse,
        pace: Pace,
    ) -> Result {
        let whole = Observed::new(container, time::wall_seconds());
        let (observed, id) = (&whole.container, &whole.container.report.id);
        let own_grace = grace_of(container);
        let (timeout, hook_limit) = match pace {
            Pace::Ordered(timeout) | Pace::UnlessHookFails(timeout) => {
                (timeout, HOOK_MAX.max(own_grace))
            }
            Pace::InTime => (None, own_grace),
        };
        let grace = timeout.map_or(own_grace, |seconds| Duration::from_secs(seconds.into()));
        // A container that waits for its restart has no process, so no exit follows.
        if observed.report.phase.is_alive()
            && observed.report.phase != fleet_types::Phase::Restarting
        {
            let began = Some(time::wall_seconds());
            self.cache.lock().exit_signs.entry(id.clone()).or_default().stop_began = began;
        }
        host_data::volumes::end_pause(self.options.files.root(), id);
        let _absence = Box::pin(self.leave(&whole, grace)).await;
        let mut hook = Ok(());
        if observed.report.phase == fleet_types::Phase::Running
            && let Ok(stored) = tokio::fs::read(self.folders(observed).hooks()).await
        {
            let all: Vec<_> = serde_json::from_slice(&stored).unwrap_or_default();
            if let Err(error) = hooks::run(engine, id, "pre_stop", &all, hook_limit).await {
                let why = error.to_string();
                let error = fleet_types::redact::cause(&why);
                tracing::warn!(container = observed.instance, error, "a hook has failed");
                if matches!(pace, Pace::UnlessHookFails(_))
                    && hooks::outlives(engine, container).await?
                {
                    self.cache.lock().exit_signs.entry(id.clone()).or_default().stop_began = None;
                    return Err(RuntimeError::NotStopped(format!(
                        "{why}; the container keeps running"
                    )));
                }
                hook = Err(RuntimeError::PreStop(why));
            }
        }
        self.send_stop(engine, container, timeout, grace).await.and(hook)
    }

    /// Stops a container that another call is stopping. The hook of that call gets one more grace period.
    async fn finish_stop(&self, engine: &Engine, found: &ContainerInspectResponse) -> Result {
        let grace = grace_of(found);
        let container = Observed::new(found, time::wall_seconds()).container;
        if self.folders(&container).hooks().exists() {
            let mut exits =
                std::pin::pin!(engine.client.wait_container(&container.report.id, None));
            drop(tokio::time::timeout(grace, exits.next()).await);
        }
        self.send_stop(engine, found, None, grace).await
    }

    /// Lets the Engine send the stop signal, and kill the container after `timeout` or its own grace period.
    async fn send_stop(
        &self,
        engine: &Engine,
        container: &ContainerInspectResponse,
        timeout: Option<u32>,
        grace: Duration,
    ) -> Result {
        let id = container.id.as_deref().unwrap_or_default();
        let client = engine.client.clone().with_timeout(grace + KILL_MAX);
        let t = timeout.map(|seconds| i32::try_from(seconds).unwrap_or(i32::MAX));
        let options = StopContainerOptions { t, signal: None };
        let stopped = client.stop_container(id, Some(options)).await;
        self.touch(self.is_own(container).then_some(id));
        found(stopped).map(drop).map_err(failure)
    }

    /// Writes the files that a container needs for its start. A reboot has erased its secrets.
    pub(super) async fn bring_files(
        &self,
        found: &ContainerInspectResponse,
        template: &Template,
    ) -> Result {
        let container = Observed::new(found, time::wall_seconds()).container;
        let sources = found.mounts.iter().flatten().filter_map(|mount| mount.source.as_ref());
        let mounted: Vec<_> = sources.map(PathBuf::from).collect();
        let folders = self.folders(&container);
        self.deliver(&folders, &container.project, template, (&mounted, true)).await?;
        self.note_nested(&folders, found.mounts.as_deref().unwrap_or_default()).await
    }

    /// Opens or closes the port of `x-store` in a container. `found` is `None` if the container is gone.
    pub(super) async fn follow_store(&self, id: &str, found: Option<&ContainerInspectResponse>) {
        if let Some(ports) = &self.options.store_ports {
            ports.follow(id, found).await;
        }
    }

    async fn announce_found(&self, id: &str, found: &ContainerInspectResponse) {
        let all = found.config.as_ref().and_then(|config| config.labels.as_ref());
        let Some((project, service)) = all.and_then(labels::compose_service) else { return };
        let started_at = found.state.as_ref().and_then(|state| state.started_at.clone());
        let start = Start {
            id: id.to_owned(),
            name: label(found, labels::INSTANCE).unwrap_or_default().to_owned(),
            started_at: started_at.unwrap_or_default(),
        };

        let is_singleton = label(found, labels::SINGLETON) == Some("true");
        let wait_max = if is_singleton { SINGLETON_ATTACH_WAIT_MAX } else { ATTACH_WAIT_MAX };
        self.options.starts.announce(project, service, &start, wait_max).await;
    }

    async fn wait_for_names(&self, engine: &Engine, id: &str) -> Result {
        let Some(overlay) = &self.options.overlay else { return Ok(()) };
        let networks = engine.inspect(id).await?.and_then(|found| found.network_settings?.networks);
        let endpoints =
            networks.into_iter().flatten().filter_map(|(_, endpoint)| endpoint.endpoint_id);
        overlay.wait_for_names(&endpoints.collect::<Vec<_>>(), NAMES_WAIT_MAX).await;
        Ok(())
    }
}

impl Runtime for Docker {
    async fn inventory(&self) -> Result<Inventory> {
        self.describe_host().await
    }

    fn volumes(&self) -> Arc<Volumes> {
        Arc::clone(&self.cache.lock().volumes)
    }

    async fn stamp(&self, volumes: BTreeSet<String>, stamp: u64) -> Result {
        self.write_stamps(volumes, stamp).await
    }

    async fn look_at(&self, paths: BTreeSet<String>) -> FoundDisks {
        tokio::task::spawn_blocking(move || disks::look_at(paths)).await.unwrap_or_default()
    }

    async fn lease_traffic(&self, leases: &crate::Leases) -> Option<BTreeSet<String>> {
        self.apply_leases(leases).await
    }

    fn remembered_guarded(&self) -> Guarded {
        boot::read_guarded(self.options.files.root())
    }

    async fn remember_guarded(&self, guarded: Guarded) -> Result {
        let root = self.options.files.root().to_owned();
        self.on_disk("note the guarded containers", move || boot::guard(&root, &guarded)).await
    }

    fn has_restored_volumes(&self, project: &str, service: &str, number: u32) -> bool {
        let seeds = Seeds::of(self.options.files.root(), project, service);
        [seeds.of_replica(number), seeds]
            .iter()
            .any(|own| own.read().is_ok_and(|all| !all.is_empty()))
    }

    async fn containers(&self) -> Result<Containers> {
        self.refresh().await.map(by_project)
    }

    async fn changed(&self) {
        self.wait_for_news().await;
    }

    async fn sample(&self, counted: &BTreeSet<String>) -> Result<Option<Sample>> {
        self.measure(counted).await
    }

    async fn listeners(&self, id: &str) -> Option<BTreeSet<u16>> {
        self.read_listeners(id).await
    }

    async fn check_roles(&self) -> std::convert::Infallible {
        self.keep_checking_roles().await
    }

    fn set_candidates(&self, candidates: Option<Candidates>) {
        self.cache.lock().roles.candidates = candidates;
    }

    async fn execute(&self, id: &str, command: &[String]) -> Result<i64> {
        let config =
            bollard::models::ExecConfig { cmd: Some(command.to_vec()), ..Default::default() };
        Ok(hooks::exec(&*self.engine().await?, id, config).await?.0)
    }

    async fn last_lines(&self, id: &str, count: usize) -> Vec<String> {
        let Ok(engine) = self.engine().await else { return Vec::new() };
        let tail = count.to_string();
        let options = LogsOptions { stdout: true, stderr: true, tail, ..LogsOptions::default() };
        let parts = docker_log::read(&engine.client, id, options).take(count);
        parts
            .filter_map(|part| {
                std::future::ready(part.ok().map(|output| output.to_string().trim_end().to_owned()))
            })
            .collect()
            .await
    }

    async fn has_image(&self, template: &Template) -> Result<bool> {
        Ok(self.image_reference(&*self.engine().await?, template).await?.is_some())
    }

    async fn pull(&self, template: &Template, credentials: Option<&Credentials>) -> Result {
        let (engine, image) = (self.engine().await?, &template.image);
        if image.digest.is_none() {
            return Err(RuntimeError::NoImage(format!("no registry has the image {}", image.name)));
        }
        let pulled = images::pull_pinned(&engine.client, image, credentials).await;
        pulled.map_err(|error| RuntimeError::NoImage(error.to_string()))
    }

    fn sweep_interval(&self) -> Option<Duration> {
        self.options.image_delay.map(|delay| delay / SWEEPS_A_DELAY)
    }

    async fn sweep_images(&self, kept: Option<&KeptImages>) -> Result {
        let mut sweeper = self.sweeper.lock().await;
        let engine = self.cache.lock().connected();
        let (Some(engine), Some(kept), Some(delay)) = (engine, kept, self.options.image_delay)
        else {
            *sweeper = Sweeper::default();
            return Ok(());
        };
        let swept = Box::pin(sweeper.sweep(&engine.client, kept, delay)).await;
        swept.map_err(|error| RuntimeError::Failed(error.to_string()))
    }

    async fn create(&self, creation: Creation<'_>) -> Result<String> {
        Box::pin(self.create_container(creation)).await
    }

    async fn rename(&self, id: &str, name: &str) -> Result {
        let engine = self.engine().await?;
        if observe::name(&self.inspect_own(&engine, id).await?.ok_or_else(gone)?) == name {
            self.touch(Some(id));
            return Ok(());
        }
        let options = RenameContainerOptions { name: name.to_owned() };
        let renamed = engine.client.rename_container(id, options).await;
        self.touch(Some(id));
        renamed.map_err(failure)
    }

    async fn pre_start(&self, id: &str, template: &Template) -> Result {
        let engine = self.engine().await?;
        let found = self.inspect_own(&engine, id).await?.ok_or_else(gone)?;
        self.check_gate(&found)?;
        luggage::bring_back(&engine, &found).await?;
        self.bring_files(&found, template).await?;
        Box::pin(pre_start::run(&engine, &found, template)).await
    }

    async fn end_pre_start(&self, id: &str) -> Result {
        pre_start::remove(&*self.engine().await?, id).await
    }

    async fn announce_start(&self, id: &str) {
        if !self.options.starts.has_subscribers() {
            return;
        }

        // The start meets the same errors, and reports them.
        if let Ok(engine) = self.engine().await
            && let Ok(Some(found)) = self.inspect_own(&engine, id).await
            && !is_running(&found)
            && self.check_gate(&found).is_ok()
        {
            self.announce_found(id, &found).await;
        }
    }

    async fn start(&self, id: &str, template: &Template) -> Result {
        let engine = self.engine().await?;
        let found = self.inspect_own(&engine, id).await?.ok_or_else(gone)?;
        if is_running(&found) {
            self.touch(Some(id));
            return self.wait_for_names(&engine, id).await;
        }
        self.check_gate(&found)?;
        luggage::bring_back(&engine, &found).await?;
        self.bring_files(&found, template).await?;
        join_networks(&engine, &found, template).await?;
        self.follow_store(id, Some(&found)).await;
        let started = engine.client.start_container(id, None).await;
        self.touch(Some(id));
        // A start that fails because the data has just been closed is not the container's fault.
        started.map_err(|error| self.check_gate(&found).err().unwrap_or_else(|| failure(error)))?;
        let hooks = hooks::run(&engine, id, "post_start", &template.post_start, HOOK_MAX).await;
        hooks.map_err(|error| RuntimeError::Hook(error.to_string()))?;
        self.wait_for_names(&engine, id).await
    }

    async fn stop(&self, id: &str, timeout: Option<u32>) -> Result {
        let engine = self.engine().await?;
        let Some(found) = self.inspect_own(&engine, id).await? else { return Ok(()) };
        self.stop_found(&engine, &found, Pace::Ordered(timeout)).await
    }

    async fn stop_unless_hook_fails(&self, id: &str, timeout: Option<u32>) -> Result {
        let engine = self.engine().await?;
        let Some(found) = self.inspect_own(&engine, id).await? else { return Ok(()) };
        self.stop_found(&engine, &found, Pace::UnlessHookFails(timeout)).await
    }

    async fn stop_in_time(&self, id: &str, has_begun: bool) -> Result {
        let engine = self.engine().await?;
        let Some(found) = self.inspect_own(&engine, id).await? else { return Ok(()) };
        let stopped = if has_begun {
            self.finish_stop(&engine, &found).await
        } else {
            self.stop_found(&engine, &found, Pace::InTime).await
        };
        if is_running(&found) {
            self.note_interruption(id, &found).await;
        }
        stopped
    }

    async fn remove(&self, id: &str, with_volumes: bool) -> Result {
        let engine = self.engine().await?;
        let Some(old) = self.inspect_own(&engine, id).await? else { return Ok(()) };
        let Observed { container, notes, .. } = Observed::new(&old, time::wall_seconds());
        if !container.report.started_at.is_empty() && set_aside::describe(&old).is_none() {
            Box::pin(self.save_log(&engine, &old)).await;
        }
        if label(&old, labels::PRE_START).is_some() {
            // An agent that was killed may have left the container of a step, which would keep the volumes in use.
            pre_start::remove(&engine, id).await?;
        }
        // The data goes first, because only the container tells a later attempt that there is any.
        if with_volumes && notes.has_pooled_anonymous && !container.report.phase.is_alive() {
            self.purge_anonymous(&old).await?;
        }

        // The Engine deletes no data with a volume that is bound into the pool, and the next container gets its own.
        let v = with_volumes || notes.has_pooled_anonymous;
        let options = RemoveContainerOptions { v, ..Default::default() };
        let removed = engine.client.remove_container(id, Some(options)).await;
        self.touch(self.is_own(&old).then_some(id));
        found(removed).map_err(failure)?;
        self.cache.lock().taken_over.remove(id);
        let anonymous = anonymous_volumes(&old).into_iter();
        for (_, name) in anonymous.filter(|(at, _)| with_volumes && notes.anonymous.contains(at)) {
            match found(engine.client.remove_volume(&name, None::<RemoveVolumeOptions>).await) {
                Err(error) if !is_conflict(&error) => return Err(failure(error)),
                _ => {} // the last container that uses it deletes it
            }
        }
        let identity = [&container.project, &container.instance, &container.incarnation];
        self.remove_files(identity.map(String::as_str), notes.writable).await
    }

    fn replaced_containers(&self) -> Vec<ReplacedContainer> {
        self.cache.lock().set_aside.values().cloned().collect()
    }

    async fn remove_stray(&self, id: &str) -> Result {
        if Box::pin(self.set_aside(id)).await? {
            return Ok(());
        }
        Box::pin(self.remove_and_keep_content(id)).await
    }

    async fn remove_for_move(&self, id: &str, luggage: &Luggage) -> Result {
        Box::pin(self.park_and_remove(id, &luggage.volumes)).await
    }

    async fn remove_former(&self, id: &str) -> Result {
        Box::pin(self.stop_and_remove_former(id)).await
    }

    async fn keep_left_behind(&self) -> std::convert::Infallible {
        self.retry_left_behind().await
    }

    fn may_have_content(&self, volume: &str) -> bool {
        !self.cache.lock().contents.is_empty(volume, None)
    }

    async fn delete_volumes(&self, names: &BTreeSet<String>) -> Result {
        let engine = self.engine().await?;
        for name in names {
            let removed = engine.client.remove_volume(name, None::<RemoveVolumeOptions>).await;
            self.touch(None);
            match found(removed) {
                Err(error) if !is_conflict(&error) => return Err(failure(error)),
                _ => {} // one that another container uses stays
            }
        }
        Ok(())
    }

    async fn take_over(&self, project: &str) -> Result<Vec<Container>> {
        Box::pin(self.stop_compose(project)).await
    }
}

/// `docker commit` passes the labels on to other containers, which have another name and image.
pub(super) fn is_of_scheduler(found: &ContainerInspectResponse) -> bool {
    label(found, labels::INSTANCE).is_some_and(|name| observe::name(found).ends_with(name))
        || label(found, labels::COMPOSE_IMAGE) == found.image.as_deref()
        || set_aside::describe(found).is_some()
}

fn is_running(container: &ContainerInspectResponse) -> bool {
    container.state.as_ref().is_some_and(|state| state.running == Some(true))
}

fn grace_of(container: &ContainerInspectResponse) -> Duration {
    let seconds = container.config.as_ref().and_then(|config| config.stop_timeout);
    Duration::from_secs(seconds.map_or(STOP_SECONDS, i64::unsigned_abs))
}

fn gone() -> RuntimeError {
    RuntimeError::Failed("the container is gone".to_owned())
}
