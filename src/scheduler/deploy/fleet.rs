//! The client of a server's routes for projects and hosts.
//!
//! Requests share the connections of one HTTP client, and all streams to all Engines share one more. So a
//! command over ssh logs in about twice, however many containers it works on.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use base::lifecycle::Tasks;
use bollard::Docker;
use compose::{StoredSecret, StoredSecrets};
use engines::Engines;
use engines::tunnel::{self, ContainerPort, Link, Pings, Purpose, Socket, Stream};
use fleet_types::api::{
    Accepted, Activity, Change, FleetView, HostChange, HostView, Manner, ProjectView, UseView,
};
use fleet_types::deployed_secrets::SecretListing;
use fleet_types::harms::Consent;
use fleet_types::images::{ImageMemory, ImageOrder};
use fleet_types::incidents::Incident;
use fleet_types::secrets::{Secret, SecretChange, SecretOutcome, Secrets};
use fleet_types::what_if::Risks;
use futures::future::BoxFuture;
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::error::DeployError;
use crate::images::EngineStreams;
use crate::transport::{Request, Transport};

const PROJECT: &str = "internal/compose/project/";
const IMAGES: &str = "internal/compose/images/";
const SECRETS: &str = "internal/compose/secrets/";

/// For how long the client of an Engine serves further callers. A new one first asks for the Engine's version, for which
/// that runs several programs.
const CLIENT_REUSE: Duration = Duration::from_secs(1);

/// The clients of Engines by their hosts, each with the time when it was first needed.
type Clients = BTreeMap<String, (Instant, Arc<OnceCell<Docker>>)>;

/// The connection to a server. Cheap to clone. Streams of the Engines end when the last clone is dropped.
///
/// Each method fails if the server can't be reached, or refuses the request.
#[derive(Clone)]
pub struct Fleet {
    transport: Arc<dyn Transport>,
    is_remote: bool,
    /// How the servers name this process's user in their log and in the history.
    user: Arc<str>,
    /// The harms that the user has confirmed, for all changes of this client.
    consent: Arc<Consent>,
    /// The connection that carries the streams to the Engines. It is opened when it is first needed.
    link: Arc<tokio::sync::Mutex<Option<Link>>>,
    clients: Arc<parking_lot::Mutex<Clients>>,
    tasks: Tasks,
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Fleet {
    /// Creates a client without sending a request. For `is_remote`, see [`Self::is_remote`].
    ///
    /// # Panics
    ///
    /// Outside of a Tokio runtime.
    pub fn new(transport: impl Transport + 'static, is_remote: bool) -> Self {
        Self {
            transport: Arc::new(transport),
            is_remote,
            user: crate::author::user().into(),
            consent: Arc::default(),
            link: Arc::default(),
            clients: Arc::default(),
            tasks: Tasks::new(),
        }
    }

    /// The same client for a user who has confirmed some [harms](fleet_types::harms).
    #[must_use]
    pub fn with_consent(self, consent: Consent) -> Self {
        Self { consent: Arc::new(consent), ..self }
    }

    pub(crate) fn consent(&self) -> &Consent {
        &self.consent
    }

    /// Whether the server is on another machine, so that it doesn't have this one's files.
    pub fn is_remote(&self) -> bool {
        self.is_remote
    }

    /// Reads all projects.
    pub async fn projects(&self) -> Result<Vec<ProjectView>> {
        self.call(get("internal/compose/projects")).await
    }

    /// Reads a project. `None` if the fleet doesn't have it.
    pub async fn project(&self, name: &str) -> Result<Option<ProjectView>> {
        self.find(Request { name, may_be_missing: true, ..get(PROJECT) }).await
    }

    /// Reads a project that must exist.
    pub async fn deployed(&self, name: &str) -> Result<ProjectView> {
        let missing = || DeployError::NotDeployed { project: name.to_owned() };
        Ok(self.project(name).await?.ok_or_else(missing)?)
    }

    /// Reads a project when its index is above `index`, or after a few seconds.
    pub async fn project_after(&self, name: &str, index: u64) -> Result<Option<ProjectView>> {
        let index = index.to_string();
        let query = &[("index", index.as_str())];
        self.find(Request { name, query, may_be_missing: true, ..get(PROJECT) }).await
    }

    /// Changes a project. `None` if the fleet doesn't have it, and the change needs it.
    pub async fn change(
        &self,
        name: &str,
        change: &Change,
        Manner { is_dry_run, timeout }: Manner,
    ) -> Result<Option<Accepted>> {
        let timeout = timeout.map(|seconds| seconds.to_string());
        let timeout = timeout.as_deref().map(|seconds| ("timeout", seconds));
        let accepted = self.consent.list();
        let accepted = accepted.as_deref().map(|names| ("accept", names));
        let query: Vec<_> = [is_dry_run.then_some(("dry-run", "")), timeout, accepted]
            .into_iter()
            .flatten()
            .collect();
        self.find(Request { name, query: &query, may_be_missing: true, ..put(PROJECT, change)? })
            .await
    }

    /// Waits until the containers of a project on one host have the latest state of its files. This does nothing
    /// if the host or the server is of an earlier release.
    pub async fn refresh_files(&self, name: &str, host: &str) -> Result<()> {
        let hosts = self.hosts().await?.hosts;
        if hosts.get(host).is_some_and(|view| view.host.files.is_some()) {
            let query = &[("host", host)];
            self.call::<bool>(Request { name, query, ..put("internal/compose/files/", &())? })
                .await?;
        }
        Ok(())
    }

    /// Reads what the cluster remembers of a project's images. `None` while a server is too old for that.
    pub async fn image_memory(&self, name: &str) -> Result<Option<ImageMemory>> {
        self.find(if_known(Request { name, ..get(IMAGES) })).await
    }

    /// Notes the result of a build, a pull or a removal. With older servers, the tags on the hosts have to do.
    pub async fn order_images(&self, name: &str, order: &ImageOrder) -> Result<()> {
        self.find::<bool>(if_known(Request { name, ..put(IMAGES, order)? })).await.map(drop)
    }

    /// Reads the secrets of a project, with or without their values. A server of an earlier release has none.
    pub async fn secrets(&self, name: &str, with_values: bool) -> Result<Secrets> {
        let query: &[_] = if with_values { &[("values", "")] } else { &[] };
        Ok(self.find(if_known(Request { name, query, ..get(SECRETS) })).await?.unwrap_or_default())
    }

    /// Reads their names, and the services that have each.
    pub async fn secret_listing(&self, name: &str) -> Result<SecretListing> {
        let request = Request { name, query: &[("users", "")], ..get(SECRETS) };
        Ok(self.find(if_known(request)).await?.unwrap_or_default())
    }

    /// Reads them for [`compose::Options::secrets`].
    pub async fn secrets_for_files(&self, name: &str) -> Result<StoredSecrets> {
        let for_files = |(name, Secret { value, file, is_exact, .. })| {
            (name, StoredSecret { value, file, is_exact })
        };
        Ok(StoredSecrets(
            self.secrets(name, true).await?.secrets.into_iter().map(for_files).collect(),
        ))
    }

    /// Sets or removes secrets, and returns what has happened to each.
    pub async fn change_secrets(
        &self,
        name: &str,
        change: &SecretChange,
    ) -> Result<BTreeMap<String, SecretOutcome>> {
        let outcomes = self.find(if_known(Request { name, ..put(SECRETS, change)? })).await?;
        Ok(outcomes.ok_or(DeployError::SecretsUnknown)?)
    }

    /// Reads what has happened to the containers of a project in the last week.
    pub async fn incidents(&self, name: &str) -> Result<Vec<Incident>> {
        let request = if_known(Request { name, ..get("internal/compose/incidents/") });
        Ok(self.find(request).await?.unwrap_or_default())
    }

    /// Reads the services that the loss of one host would stop. The server returns each of them once.
    pub async fn new_risks(&self, name: &str) -> Result<Risks> {
        let request = if_known(Request { name, ..put("internal/compose/risks/", &())? });
        Ok(self.find(request).await?.unwrap_or_default())
    }

    /// Has the server log a command that goes straight to an Engine.
    pub async fn announce(&self, name: &str, activity: &Activity) -> Result<()> {
        let request = if_known(Request { name, ..put("internal/compose/activity/", activity)? });
        self.find::<bool>(request).await.map(drop)
    }

    /// Reads the hosts that can run containers.
    pub async fn hosts(&self) -> Result<FleetView> {
        self.call(get("internal/compose/hosts")).await
    }

    /// Reads what the hosts use, and what the containers of a project do.
    pub async fn usage(&self, project: Option<&str>) -> Result<UseView> {
        let query = project.map(|name| ("project", name));
        self.call(Request { query: query.as_slice(), ..get("internal/compose/use") }).await
    }

    /// Changes the settings of a host.
    pub async fn change_host(&self, name: &str, change: &HostChange) -> Result<HostView> {
        self.call(Request { name, ..put("internal/compose/host/", change)? }).await
    }

    /// Returns the options of the fleet, after it has stored `new`.
    pub async fn options(&self, new: Option<fleet_types::Options>) -> Result<fleet_types::Options> {
        let route = "internal/compose/options";
        self.call(new.map_or_else(|| Ok(get(route)), |new| put(route, &new))?).await
    }

    /// Opens a stream to the Engine of a host.
    pub async fn open(self, host: String) -> io::Result<Stream> {
        self.open_for(&host, Purpose::Engine).await
    }

    /// Opens a stream to a port of a container.
    pub async fn open_port(&self, host: &str, port: ContainerPort) -> io::Result<Stream> {
        self.open_for(host, Purpose::Port(port)).await
    }

    /// Lets further streams use a new connection to the server. Open streams keep theirs.
    pub fn reconnect(&self) {
        // A task that holds the lock is connecting already.
        if let Ok(mut link) = self.link.try_lock() {
            *link = None;
        }
    }

    async fn call<T: DeserializeOwned>(&self, request: Request<'_>) -> Result<T> {
        self.find(request).await?.context("the server has no such route")
    }

    async fn find<T: DeserializeOwned>(&self, request: Request<'_>) -> Result<Option<T>> {
        let mut query = request.query.to_vec();
        if request.method == Method::PUT {
            query.push(("by", &self.user));
        }

        let request = Request { query: &query, ..request };
        let Some(reply) = self.transport.send(request).await? else { return Ok(None) };
        serde_json::from_slice(&reply.body)
            .map_err(|error| self.transport.invalid_reply(&reply, error))
    }

    async fn client(&self, host: &str) -> Result<Docker, bollard::errors::Error> {
        let slot = {
            let mut clients = self.clients.lock();
            clients.retain(|_, (since, _)| since.elapsed() < CLIENT_REUSE);
            let entry = clients.entry(host.to_owned());
            Arc::clone(&entry.or_insert_with(|| (Instant::now(), Arc::default())).1)
        };

        // A client that held the list of clients would keep itself alive.
        let fleet = Self { clients: Arc::default(), ..self.clone() };
        let host = host.to_owned();
        let open = move || fleet.clone().open(host.clone());
        slot.get_or_try_init(|| tunnel::engine_client(&self.tasks, open)).await.cloned()
    }

    async fn link(&self) -> Result<Link> {
        let mut slot = self.link.lock().await;
        if let Some(link) = slot.as_ref().filter(|link| !link.is_closed()) {
            return Ok(link.clone());
        }
        let route = "internal/compose/engines";
        let connection = self.transport.upgrade(route, tunnel::PROTOCOL).await?;
        // A command can't keep time for pings: it stops while a pager holds its output.
        let link = Link::over(connection, Pings::Off, &self.tasks).await?;
        Ok(slot.insert(link).clone())
    }

    async fn open_for(&self, host: &str, purpose: Purpose) -> io::Result<Stream> {
        let failed = |error| io::Error::new(io::ErrorKind::ConnectionRefused, format!("{error:#}"));
        self.link().await.map_err(failed)?.open_for(host, purpose).await
    }
}

fn get(route: &'static str) -> Request<'static> {
    let (method, body) = (Method::GET, Vec::new());
    Request {
        method,
        route,
        name: "",
        query: &[],
        body,
        may_be_missing: false,
        may_be_unknown: false,
    }
}

fn put(route: &'static str, body: &impl Serialize) -> Result<Request<'static>> {
    Ok(Request { method: Method::PUT, body: serde_json::to_vec(body)?, ..get(route) })
}

/// A request to a route that release 0.5.0 doesn't have.
fn if_known(request: Request<'_>) -> Request<'_> {
    Request { may_be_missing: true, may_be_unknown: true, ..request }
}

impl Engines for Fleet {
    fn connect<'a>(
        &'a self,
        host: &'a str,
    ) -> BoxFuture<'a, Result<Docker, bollard::errors::Error>> {
        Box::pin(self.client(host))
    }

    fn volumes<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async { Ok(Box::new(self.open_for(host, Purpose::Volumes).await?) as Box<_>) })
    }
}

impl EngineStreams for Fleet {
    fn open_stream<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move { Ok(Box::new(self.clone().open(host.to_owned()).await?) as Box<_>) })
    }
}
