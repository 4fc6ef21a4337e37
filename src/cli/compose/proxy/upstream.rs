//! Opens a stream to a copy of a service.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use base::time;
use bollard::query_parameters::ListContainersOptions;
use deploy::Fleet;
use engines::Engines as _;
use engines::tunnel::{ContainerPort, Stream};
use fleet_types::api::ProjectView;
use fleet_types::{Goal, labels};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::choice::{Candidate, Container, candidates};

/// How long a connection waits for a ready copy, as during an update or a failover.
const WAIT_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);
/// How long the server may take for one answer. It needs ten seconds to find that a host is silent.
const ANSWER_MAX: Duration = Duration::from_secs(20);
/// Maximum number of copies that are tried before the project is read again.
const ATTEMPTS_MAX: usize = 8;

/// The service to which connections go.
pub(super) struct Upstream {
    fleet: Fleet,
    project: String,
    service: String,
    index: Option<u32>,
    /// The last view, and when it was asked for.
    latest: Mutex<Option<(Instant, Arc<ProjectView>)>>,
}

impl Upstream {
    pub(super) fn new(fleet: Fleet, project: &str, service: &str, index: Option<u32>) -> Self {
        Self {
            fleet,
            project: project.to_owned(),
            service: service.to_owned(),
            index,
            latest: Mutex::default(),
        }
    }

    /// Finds out whether the token and the hosts allow connections, without making one to the service. Returns a
    /// warning if no copy is ready.
    pub(super) async fn check(&self, view: &ProjectView) -> Result<Option<String>> {
        let all = candidates(view, &self.service, self.index);
        match self.open_first(view, &all, 0).await {
            Ok(_) => Ok(None),
            Err(why) if all.is_empty() || self.is_changing(view) => Ok(Some(format!("{why:#}"))),
            Err(why) => Err(why),
        }
    }

    /// Connects to a port of the best copy that accepts.
    pub(super) async fn connect(&self, port: u16) -> Result<Stream> {
        let deadline = time::now() + WAIT_MAX;
        let mut refused = Vec::new();
        loop {
            let view = self.in_time(self.view()).await?;
            let all = candidates(&view, &self.service, self.index);
            let why = match self.open_first(&view, &all, port).await {
                Ok(stream) => return Ok(stream),
                Err(why) => why,
            };
            let service = view.project.services.get(&self.service);
            let should_run = service.is_some_and(|service| service.goal == Goal::Running);
            let may_change = all.is_empty() || all != refused || self.is_changing(&view);
            if !should_run || !may_change || time::now() >= deadline {
                return Err(why);
            }
            refused = all;
            sleep(PAUSE).await;
        }
    }

    fn is_changing(&self, view: &ProjectView) -> bool {
        view.progress.busy_services.contains(&self.service)
    }

    /// Reads the project. Connections that arrive together share a read, because each parallel request would cost a
    /// login over ssh.
    async fn view(&self) -> Result<Arc<ProjectView>> {
        let needed_at = time::now();
        let mut latest = self.latest.lock().await;
        if let Some((_, view)) = latest.as_ref().filter(|(asked_at, _)| *asked_at >= needed_at) {
            return Ok(Arc::clone(view));
        }
        let asked_at = time::now();
        let view = Arc::new(self.fleet.deployed(&self.project).await?);
        *latest = Some((asked_at, Arc::clone(&view)));
        Ok(view)
    }

    /// The error is that of the best candidate.
    async fn open_first(&self, view: &ProjectView, all: &[Candidate], port: u16) -> Result<Stream> {
        let mut first_error = None;
        for candidate in all.iter().take(ATTEMPTS_MAX) {
            let Candidate { name, host, .. } = candidate;
            match self.in_time(Box::pin(self.open(candidate, port))).await {
                Ok(stream) => return Ok(stream),
                Err(error) => first_error.get_or_insert(anyhow!("{name} on {host}: {error:#}")),
            };
        }
        let Self { project, service, .. } = self;
        let has_roles = view.project.services.get(service).is_some_and(|own| own.primary.is_some());
        let missing = match self.index {
            Some(number) => format!("running replica {number}"),
            None if has_roles => "primary".to_owned(),
            None => "ready replica".to_owned(),
        };
        Err(first_error.unwrap_or_else(|| {
            anyhow!("{service} has no {missing}; \"portolan compose -p {project} ps -a\" shows why")
        }))
    }

    async fn open(&self, candidate: &Candidate, number: u16) -> Result<Stream> {
        let container = match &candidate.container {
            Container::Id(id) => id.clone(),
            Container::Predecessor(incarnation) => self.find(&candidate.host, incarnation).await?,
        };
        Ok(self.fleet.open_port(&candidate.host, ContainerPort { container, number }).await?)
    }

    /// The id of a running container. A token for one project may filter only by the project.
    async fn find(&self, host: &str, incarnation: &String) -> Result<String> {
        let label = format!("{}={}", labels::COMPOSE_PROJECT, self.project);
        let filters = Some([("label".to_owned(), vec![label])].into());
        let options = ListContainersOptions { filters, ..Default::default() };
        let all = self.fleet.connect(host).await?.list_containers(Some(options)).await?;
        let found = all.into_iter().find(|container| {
            container.labels.as_ref().and_then(|all| all.get(labels::INCARNATION))
                == Some(incarnation)
        });
        found.and_then(|container| container.id).context("the container is being replaced")
    }

    /// The connection to the server may have died silently, as when a laptop has slept.
    async fn in_time<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let Ok(result) = timeout(ANSWER_MAX, request).await else {
            self.fleet.reconnect();
            bail!("the server has not answered within {} seconds", ANSWER_MAX.as_secs());
        };
        result
    }
}
