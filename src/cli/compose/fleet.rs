//! The client of a server's admin socket for `compose` and `node`.
//!
//! Requests share the connections of one HTTP client, and all streams to all Engines share one more. So a
//! command over ssh logs in about twice, however many containers it works on.

use std::io;
use std::sync::Arc;

use anyhow::{Result, anyhow};
use bollard::Docker;
use deploy::images::EngineStreams;
use engines::tunnel::{Link, Pings, Purpose, Socket, Stream};
use engines::{Engines, tunnel};
use futures::future::BoxFuture;
use model::api::{Accepted, Change, FleetView, HostChange, HostView, Manner, ProjectView, UseView};
use reqwest::Method;

use crate::cli::api::Api;
use crate::cli::network::plain_error;
use crate::cli::path::ApiPath;
use crate::lifecycle::Tasks;

const PROJECT: &str = "internal/compose/project/";

/// The connection to a server. Cheap to clone. Streams of the Engines end when the last clone is dropped.
#[derive(Clone)]
pub(in crate::cli) struct Fleet {
    api: Api,
    is_remote: bool,
    /// The connection that carries the streams to the Engines. It is opened when it is first needed.
    link: Arc<tokio::sync::Mutex<Option<Link>>>,
    tasks: Tasks,
}

impl Fleet {
    pub(in crate::cli) fn new(api: Api, is_remote: bool) -> Self {
        Self { api, is_remote, link: Arc::default(), tasks: Tasks::new() }
    }

    /// Whether the server is reached through a context or over ssh, so that it doesn't have this
    /// machine's files.
    pub(in crate::cli) fn is_remote(&self) -> bool {
        self.is_remote
    }

    /// Reads all projects.
    pub(in crate::cli) async fn projects(&self) -> Result<Vec<ProjectView>> {
        self.api.get_json("internal/compose/projects", &[]).await
    }

    /// Reads a project. `None` if the fleet doesn't have it.
    pub(in crate::cli) async fn project(&self, name: &str) -> Result<Option<ProjectView>> {
        self.read_project(name, &[]).await
    }

    /// Reads a project that must exist.
    pub(in crate::cli) async fn deployed(&self, name: &str) -> Result<ProjectView> {
        self.project(name).await?.ok_or_else(|| not_deployed(name))
    }

    /// Reads a project when its index is above `index`, or after a few seconds.
    pub(in crate::cli) async fn project_after(
        &self,
        name: &str,
        index: u64,
    ) -> Result<Option<ProjectView>> {
        self.read_project(name, &[("index", &index.to_string())]).await
    }

    async fn read_project(
        &self,
        name: &str,
        query: &[(&str, &str)],
    ) -> Result<Option<ProjectView>> {
        let path = ApiPath::named(PROJECT, name);
        let answer = self.api.send(Method::GET, path, query, Vec::new()).await?;
        if answer.status == 404 && !answer.is_unknown_path() {
            return Ok(None);
        }
        answer.expect_ok()?.json()
    }

    /// Changes a project. `None` if the fleet doesn't have it, and the change needs it.
    pub(in crate::cli) async fn change(
        &self,
        name: &str,
        change: &Change,
        Manner { is_dry_run, timeout }: Manner,
    ) -> Result<Option<Accepted>> {
        let timeout = timeout.map(|seconds| seconds.to_string());
        let query =
            [is_dry_run.then_some(("dry-run", "")), timeout.as_deref().map(|it| ("timeout", it))];
        let query: Vec<_> = query.into_iter().flatten().collect();
        let (path, body) = (ApiPath::named(PROJECT, name), serde_json::to_vec(change)?);
        let answer = self.api.send(Method::PUT, path, &query, body).await?;
        if answer.status == 404 && !answer.is_unknown_path() {
            return Ok(None);
        }
        answer.expect_ok()?.json()
    }

    /// Reads the hosts that can run containers.
    pub(in crate::cli) async fn hosts(&self) -> Result<FleetView> {
        self.api.get_json("internal/compose/hosts", &[]).await
    }

    /// Reads what the hosts use, and what the containers of a project do.
    pub(in crate::cli) async fn usage(&self, project: Option<&str>) -> Result<UseView> {
        self.api
            .get_json("internal/compose/use", project.map(|it| ("project", it)).as_slice())
            .await
    }

    /// Changes the settings of a host.
    pub(in crate::cli) async fn change_host(
        &self,
        name: &str,
        change: &HostChange,
    ) -> Result<HostView> {
        let path = ApiPath::named("internal/compose/host/", name);
        self.api.put(path, &[], serde_json::to_vec(change)?).await?.json()
    }

    /// Returns the options of the fleet, after it has stored `new`.
    pub(in crate::cli) async fn options(
        &self,
        new: Option<model::Options>,
    ) -> Result<model::Options> {
        let path = "internal/compose/options";
        match new {
            Some(new) => self.api.put(path, &[], serde_json::to_vec(&new)?).await?.json(),
            None => self.api.get(path, &[]).await?.json(),
        }
    }

    async fn link(&self) -> Result<Link> {
        let mut slot = self.link.lock().await;
        if let Some(link) = slot.as_ref().filter(|link| !link.is_closed()) {
            return Ok(link.clone());
        }
        let connection = self.api.upgrade("internal/compose/engines", tunnel::PROTOCOL).await?;
        // This process can't keep time for pings: it stops while a pager holds its output.
        let link = Link::over(connection, Pings::Off, &self.tasks).await?;
        Ok(slot.insert(link).clone())
    }

    /// Opens a stream to the Engine of a host.
    pub(super) async fn open(self, host: String) -> io::Result<Stream> {
        self.open_for(&host, Purpose::Engine).await
    }

    async fn open_for(&self, host: &str, purpose: Purpose) -> io::Result<Stream> {
        let failed = |error| {
            let reason = format!("{:#}", plain_error(error));
            io::Error::new(io::ErrorKind::ConnectionRefused, reason)
        };
        self.link().await.map_err(failed)?.open_for(host, purpose).await
    }
}

/// The error for a command that needs a project which the fleet doesn't have.
pub(super) fn not_deployed(name: &str) -> anyhow::Error {
    anyhow!(
        "The project {name} is not deployed. \"portolan compose up\" deploys it, and \
         \"portolan compose ls\" lists the projects"
    )
}

/// What is wrong in the projects. `None` for any caller but an administrator on a server.
pub(in crate::cli) async fn problems(api: &Api) -> Option<Vec<String>> {
    let read = async {
        let answer = api.send(Method::GET, "internal/compose/summary", &[], Vec::new()).await?;
        Ok::<_, anyhow::Error>(match answer.status {
            403 => None,
            // This version or this cluster has no scheduler.
            404 | 409 => Some(Vec::new()),
            _ => Some(answer.expect_ok()?.json::<model::Summary>()?.problems),
        })
    };
    read.await.unwrap_or_else(|error| Some(vec![format!("the projects can't be read: {error:#}")]))
}

impl Engines for Fleet {
    fn connect<'a>(
        &'a self,
        host: &'a str,
    ) -> BoxFuture<'a, Result<Docker, bollard::errors::Error>> {
        let (fleet, host) = (self.clone(), host.to_owned());
        Box::pin(tunnel::engine_client(&self.tasks, move || fleet.clone().open(host.clone())))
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
