//! The part of each host: makes its Caddy match the leader's records for this host.
//!
//! Each pass starts from what the Engine and the folder have, so an agent may end at any moment. Until the
//! store has answered, nothing is touched. A host without routes only waits for its first one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use base::docker_engine;
use base::lifecycle::Shutdown;
use base::telemetry::LastProblem;
use base::time;
use bollard::Docker;
use bollard::query_parameters::InspectImageOptions;
use client::{Client, Raw, Record as _, StoreError, Watcher};
use engines::proxy::{LocalProxy, local_proxy};
use engines::{found, images};
use fleet_types::ingress::{Bundle, Entry, KEY, ROUTES, Route, Served, USERS, Users};
use fleet_types::keys;
use fleet_types::limits::ERROR_CHARS_MAX;
use futures::future::BoxFuture;
use overlay::Overlay;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::container::{Container, Found, Problem};
use super::folder::{Addresses, CONFIGURATION, COPIES, Files, VERSION};
use super::setup::{Local, Setup};
use super::witness::Witness;
use super::{caddy, folder};
use crate::store;

/// How often a host with routes looks at its Caddy, and the longest pause after a failure.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest pause after a failure. Most are brief, such as a network that has not arrived yet.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a failure lasts before the host reports it.
const PATIENCE: Duration = Duration::from_secs(5);
/// The same for a Caddy that was just started. A busy host needs a while until it answers in all its networks.
const START_PATIENCE: Duration = Duration::from_secs(30);
/// How long requests may still use a route that is replaced or removed.
const LINGER: Duration = Duration::from_millis(500);
/// How long Caddy may take for a reload before it is asked again.
const RELOAD_MAX: Duration = Duration::from_secs(10);
/// How often the copies behind sticky routes are compared. One that leaves must get no further request.
const COPIES_INTERVAL: Duration = Duration::from_millis(50);
/// The pauses between pulls that fail. Registries limit the number of requests.
const PULL_PAUSE_MIN: Duration = Duration::from_secs(10);
const PULL_PAUSE_MAX: Duration = Duration::from_mins(10);

/// The ingress on one host.
#[derive(Clone)]
pub struct EntryHost {
    /// The store.
    pub client: Client,
    /// The node's name.
    pub name: String,
    /// The folder for Caddy's files. The Engine must see it at the same path.
    pub folder: PathBuf,
    /// The networks of the cluster, if this host takes part in them.
    pub overlay: Option<Overlay>,
    /// Says without a request whether the Engine runs. systemd starts a stopped one at any connection.
    pub engine_runs: fn() -> bool,
}

/// What the leader wants of this host.
struct Orders {
    entry: Entry,
    bundles: BTreeMap<String, Bundle>,
    users: BTreeMap<String, Users>,
}

impl EntryHost {
    /// Runs until the shutdown. Caddy goes on then.
    pub fn run(self, mut shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = Box::pin(self.follow()) => {}
                () = shutdown.wait() => {}
            }
        })
    }

    async fn follow(&self) {
        let mut watcher = store::records_of::<Raw>(&self.client, keys::ENTRY, &self.name).watch();
        let mut keeper = Keeper::new(self);
        let mut witness = Witness::default();
        let (mut failing_since, mut last_problem) = (None, LastProblem::default());
        let path = self.folder.clone();
        if let Err(error) = on_disk(move || folder::forget_addresses(&path)).await {
            tracing::warn!(%error, "Caddy may use addresses that the kernel no longer balances");
        }
        watcher.next().await;
        if !watcher.records().is_empty() {
            drop(timeout(LOOK_INTERVAL, keeper.withdraw_old_report()).await);
        }

        loop {
            let Ok(orders) = orders(&watcher) else {
                tracing::warn!("a newer version wrote the routes; Caddy keeps those that it has");
                watcher.next().await;
                continue;
            };
            let seen =
                witness.follow(orders.as_ref().map_or(&Entry::default(), |orders| &orders.entry));
            if orders.is_none() && !self.folder.exists() && keeper.reported.is_none() {
                watcher.next().await;
                continue;
            }
            let mut served = Served {
                options: Some(BTreeMap::new()),
                reach: Some(seen.clone()),
                ..Served::default()
            };
            let addresses = self.addresses(orders.as_ref());
            let result = match &orders {
                Some(orders) => keeper.serve(orders, &addresses, &mut served).await,
                None => keeper.retire().await,
            };
            failing_since = result.is_err().then(|| failing_since.unwrap_or_else(time::now));
            // The time that an earlier problem has lasted, such as a missing image, doesn't count for a new Caddy.
            keeper.started =
                keeper.started.filter(|_| !matches!(result, Ok(()) | Err(Problem::OldCaddy)));
            let patience = if keeper.started.is_some() { START_PATIENCE } else { PATIENCE };
            let failing_for = keeper.started.or(failing_since).map(|since| since.elapsed());
            if let (Err(problem), true) = (result, failing_for > Some(patience)) {
                served.is_port_taken = matches!(problem, Problem::PortTaken(_));
                let problem: String = problem.to_string().chars().take(ERROR_CHARS_MAX).collect();
                if last_problem.is_new(&problem) {
                    tracing::warn!("this entry host {problem}");
                }
                served.problem = Some(problem);
            }
            // Without the store, the next pass reports.
            drop(timeout(LOOK_INTERVAL, keeper.report(orders.as_ref().map(|_| served))).await);
            let pause = failing_for.map_or(LOOK_INTERVAL, |duration| duration / 8);
            tokio::select! {
                () = sleep(pause.clamp(RETRY_PAUSE, LOOK_INTERVAL)) => {}
                () = self.addresses_changed(orders.as_ref(), &addresses) => {}
                () = witness.changed(&seen) => {}
                _ = watcher.next() => {
                    failing_since = failing_since.filter(|since| since.elapsed() > PATIENCE);
                }
            }
        }
    }

    fn addresses(&self, orders: Option<&Orders>) -> Addresses {
        let (Some(overlay), Some(orders)) = (&self.overlay, orders) else {
            return Addresses::default();
        };
        let (mut networks, mut found) = (BTreeMap::new(), Addresses::default());
        for Route { network, target, options, .. } in &orders.entry.routes {
            let login = options.forward_auth.as_ref();
            let login = login.and_then(|login| login.network.as_ref().zip(login.target()));
            for (network, target) in [(network, target.clone())].into_iter().chain(login) {
                let all =
                    networks.entry(network).or_insert_with(|| overlay.service_addresses(network));
                if let Some(address) = short_name(&target, network).and_then(|name| all.get(&name))
                {
                    found.services.insert(target, *address);
                }
            }
            if options.is_sticky
                && let Some(name) = short_name(target, network)
            {
                found.copies.insert(target.clone(), overlay.copy_addresses(network, &name));
            }
        }
        found
    }

    async fn addresses_changed(&self, orders: Option<&Orders>, known: &Addresses) {
        while self.addresses(orders) == *known {
            sleep(if known.copies.is_empty() { LINGER } else { COPIES_INTERVAL }).await;
        }
    }
}

/// The name of a route's target within its network.
fn short_name(target: &str, network: &str) -> Option<String> {
    Some(target.strip_suffix(network)?.strip_suffix('.')?.to_ascii_lowercase())
}

/// The networks in which Caddy reaches the services of routes, and their login services.
fn networks(entry: &Entry) -> BTreeSet<String> {
    let mut networks = BTreeSet::new();
    for Route { network, options, .. } in entry.routes.iter().filter(|route| route.is_valid()) {
        networks.insert(network.clone());
        if let Some(of_login) = options.forward_auth.as_ref().and_then(|own| own.network.clone()) {
            networks.insert(of_login);
        }
    }
    networks
}

/// `None` if this is no entry host.
fn orders(watcher: &Watcher<Raw>) -> Result<Option<Orders>, StoreError> {
    let Some(stored) = watcher.records().get(ROUTES) else { return Ok(None) };
    let (entry, mut bundles) = (Entry::decode(&stored.value.0)?, BTreeMap::new());
    let mut users = BTreeMap::new();
    for (key, stored) in watcher.records() {
        if let Some(name) = key.strip_prefix(KEY) {
            bundles.insert(name.to_owned(), Bundle::decode(&stored.value.0)?);
        } else if let Some(id) = key.strip_prefix(USERS) {
            users.insert(id.to_owned(), Users::decode(&stored.value.0)?);
        }
    }
    Ok(Some(Orders { entry, bundles, users }))
}

/// What the passes remember.
struct Keeper<'a> {
    host: &'a EntryHost,
    /// Whether `engine_runs` has ever seen the Engine. It doesn't see one with other options.
    has_run: bool,
    /// When Caddy was first started, if no pass has succeeded since then.
    started: Option<Instant>,
    /// The report that the store may have.
    reported: Option<Served>,
    pulls: JoinSet<Result<(), String>>,
    /// The image of the last pull, why that has failed, and the pause that follows it.
    pulled: (String, Option<String>, Duration),
    pull_at: Instant,
}

impl<'a> Keeper<'a> {
    fn new(host: &'a EntryHost) -> Self {
        let (started, reported, pulls, pulled) = Default::default();
        Self { host, has_run: false, started, reported, pulls, pulled, pull_at: time::now() }
    }

    fn connect(&mut self) -> Result<Container<'a>, Problem> {
        let runs = (self.host.engine_runs)();
        self.has_run |= runs;
        if self.has_run && !runs {
            return Err(Problem::Stopped);
        }
        Ok(Container { docker: docker_engine::client()?, folder: &self.host.folder })
    }

    async fn serve(
        &mut self,
        orders: &Orders,
        addresses: &Addresses,
        served: &mut Served,
    ) -> Result<(), Problem> {
        let (entry, container) = (&orders.entry, self.connect()?);
        let mut current = container.inspect().await?;
        // A container keeps the folder that it has mounted, even if that was deleted.
        if current.is_some() && !self.host.folder.exists() {
            container.remove().await?;
            current = None;
        }
        let networks = networks(entry);
        if current.is_none() {
            let path = self.host.folder.clone();
            on_disk(move || folder::add(&path, &Files::new())).await?;
        }
        // The old container serves until the new image is here, and each network is independent of the
        // others. So these problems stop nothing else.
        let mut outcome = Ok(());
        if current.as_ref().is_none_or(|proxy| proxy.image != entry.image) {
            outcome = self.find_image(&container.docker, &entry.image).await;
            served.lacks_image = outcome.is_err().then(|| entry.image.clone());
            served.is_pulling = outcome.is_err() && self.pulled.1.is_none();
            if outcome.is_ok() {
                self.report_image().await;
                container.remove().await?;
                container.create(&entry.image).await?;
                current = container.inspect().await?;
            }
        }
        let Some(mut current) = current else { return outcome };
        served.image_id = (current.image == entry.image).then(|| current.image_id.clone());
        let (setup, stale) = write_folder(&container, &current, orders, addresses).await?;
        if !current.is_running {
            // A network may be gone, or have another id, since the container has stopped.
            for network in std::mem::take(&mut current.networks) {
                container.leave(&network).await?;
            }
            container.start().await?;
            self.started.get_or_insert_with(time::now);
        }
        for network in networks.difference(&current.networks) {
            outcome = outcome.and(container.join(network).await);
        }
        // The earlier files go even if this fails, because they may be those of a route that was open.
        let loaded = load(&container, &setup).await;
        if !stale.is_empty() {
            sleep(LINGER).await;
            let path = self.host.folder.clone();
            on_disk(move || folder::remove(&path, &stale)).await?;
        }
        for network in current.networks.difference(&networks) {
            outcome = outcome.and(container.leave(network).await);
        }
        if !matches!(loaded, Err(Problem::Silent)) {
            served.names.clone_from(&entry.names);
        }
        served.names_cluster = !entry.cluster.is_empty()
            && loaded.as_ref().is_ok_and(|proxy| proxy.cluster == entry.cluster);
        loaded?;
        let mut options = entry.options.clone();
        for rule in setup.rules.iter().filter(|rule| setup.is_too_old_for(rule)) {
            options.retain(|name, _| folder::file_name(name) != rule.site);
            outcome = Err(Problem::OldCaddy);
        }
        served.options = Some(options);
        outcome
    }

    /// Begins to pull an image that is missing. Meanwhile, the leader may copy it from another host.
    async fn find_image(&mut self, docker: &Docker, image: &str) -> Result<(), Problem> {
        if fleet_types::images::is_name(image)
            && found(docker.inspect_image(image, None::<InspectImageOptions>).await)?.is_some()
        {
            self.pulls = JoinSet::new();
            return Ok(());
        }
        let (pulled, error, pause) = &mut self.pulled;
        if pulled != image {
            (*pulled, *error, *pause) = (image.to_owned(), None, PULL_PAUSE_MIN);
            (self.pulls, self.pull_at) = (JoinSet::new(), time::now());
        }
        if let Some(result) = self.pulls.try_join_next() {
            *error = result.ok().and_then(Result::err);
            (self.pull_at, *pause) = (time::now() + *pause, (*pause * 2).min(PULL_PAUSE_MAX));
        } else if self.pulls.is_empty() && time::now() >= self.pull_at {
            let (docker, image) = (docker.clone(), image.to_owned());
            self.pulls.spawn(async move {
                images::pull(&docker, &image, "", None)
                    .await
                    .map(drop)
                    .map_err(|error| error.to_string())
            });
        }
        let cause = error.clone().unwrap_or_else(|| "it is being pulled".to_owned());
        Err(Problem::NoImage { image: image.to_owned(), cause })
    }

    /// Removes the container, and then the folder, whose absence says that all is gone.
    async fn retire(&mut self) -> Result<(), Problem> {
        let container = self.connect()?;
        match container.inspect().await {
            Err(Problem::Foreign) => {}
            Err(problem) => return Err(problem),
            Ok(_) => {
                container.remove().await?;
                container.remove_bridge().await;
            }
        }
        self.pulls = JoinSet::new();
        let path = self.host.folder.clone();
        Ok(on_disk(move || if path.exists() { std::fs::remove_dir_all(path) } else { Ok(()) })
            .await?)
    }

    /// Takes a report from before a boot back, unless Caddy answers. The first pass may take long, and the leader would
    /// lead visitors to this host meanwhile.
    async fn withdraw_old_report(&mut self) -> Result<(), StoreError> {
        if local_proxy().await.is_some() {
            return Ok(());
        }

        let reports = store::records::<Served>(&self.host.client, keys::SERVED);
        let Some(last) = reports.get(&self.host.name).await? else { return Ok(()) };
        self.report(Some(Served { names: BTreeMap::new(), ..last.value })).await
    }

    /// Takes the report of a missing image back at once, because a busy host needs long for the rest of its pass.
    async fn report_image(&mut self) {
        if let Some(last) = self.reported.clone().filter(|last| last.lacks_image.is_some()) {
            let served = Served { lacks_image: None, is_pulling: false, problem: None, ..last };
            drop(timeout(LOOK_INTERVAL, self.report(Some(served))).await);
        }
    }

    /// Reads the store each time, because a restore may have taken the last report back.
    async fn report(&mut self, served: Option<Served>) -> Result<(), StoreError> {
        let EntryHost { client, name, .. } = self.host;
        let reports = store::records::<Served>(client, keys::SERVED);
        self.reported = served.clone().or(self.reported.take());
        if reports.get(name).await?.map(|stored| stored.value) != served {
            let write =
                served.as_ref().map_or(reports.remove(name), |report| reports.set(name, report));
            client.transact([write]).await?;
        }
        self.reported = served;
        Ok(())
    }
}

/// Writes the files for this Caddy. Returns its setup, and the files that requests may use a little longer.
async fn write_folder(
    container: &Container<'_>,
    current: &Found,
    orders: &Orders,
    addresses: &Addresses,
) -> Result<(Setup, Vec<PathBuf>), Problem> {
    let (path, image) = (container.folder.join(VERSION), &current.image_id);
    let known = on_disk(move || std::fs::read_to_string(path)).await.unwrap_or_default();
    let version = match known.split_once(' ') {
        Some((id, version)) if id == image => version.to_owned(),
        // The Engine may have lost the image of a running container, whose name then stands in for it.
        _ => match container.version(image).await {
            Err(Problem::Engine(_)) if current.is_running => {
                container.version(&current.image).await?
            }
            version => version?,
        },
    };
    let mut files = folder::files(&orders.entry, &orders.bundles, addresses);
    files.insert(VERSION.into(), format!("{image} {version}"));
    let local = Local { version, gateways: container.gateways().await? };
    let (setup, path) =
        (Setup::new(&orders.entry, &orders.users, &local), container.folder.to_owned());
    let write = move || {
        files.insert(CONFIGURATION.into(), caddy::configuration(&setup).to_string());
        let (copies, stale): (Vec<_>, _) =
            folder::add(&path, &files)?.into_iter().partition(|name| name.starts_with(COPIES));
        folder::remove(&path, &copies).map(|()| (setup, stale))
    };
    Ok(on_disk(write).await?)
}

/// Reloads Caddy unless it answers that it has this setup.
async fn load(container: &Container<'_>, setup: &Setup) -> Result<LocalProxy, Problem> {
    let id = setup.id();
    let running = local_proxy().await.ok_or(Problem::Silent)?;
    if running.setup == id {
        return Ok(running);
    }
    tracing::info!("reloading Caddy, because options of routes or settings have changed");
    container.reload(setup.is_recent).await?;
    let loaded = async {
        loop {
            match local_proxy().await {
                Some(running) if running.setup == id => return running,
                _ => sleep(RETRY_PAUSE).await,
            }
        }
    };
    timeout(RELOAD_MAX, loaded).await.or(Err(Problem::NotReloaded))
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> std::io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(std::io::Error::other)?
}
