//! A decoded copy of the scheduler's records and of the hosts' samples, which is kept current while somebody asks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::Unavailable;
use base::time;
use client::{Raw, Stored};
use fleet_types::ingress::IngressView;
use fleet_types::overview::{
    Difference, FleetOverview, Focus, HostLine, HostOverview, ProjectOverview,
};
use fleet_types::volumes::{VolumeView, volumes};
use fleet_types::what_if::Forecast;
use fleet_types::{SAMPLE_INTERVAL, State, keys};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::views;
use crate::admin::{Admin, AdminError};
use crate::sample_feed::SampleFeed;
use crate::{admin, differences, store};

/// The copy is dropped when nobody has asked for so long.
const IDLE_MAX: Duration = Duration::from_mins(5);
/// How long a request waits for the first read.
const FIRST_READ_MAX: Duration = Duration::from_secs(10);

type Result<T> = std::result::Result<T, AdminError>;
/// The copy, and when it was last used.
type Used = (Arc<Kept>, Instant);

/// Answers the questions of this module. Cheap to clone.
///
/// Each method fails if the store can't be reached, or lacks what the question names.
#[derive(Clone)]
pub struct Mirror {
    admin: Admin,
    tasks: Tasks,
    kept: Arc<Mutex<Option<Used>>>,
    forecasting: Arc<tokio::sync::Mutex<()>>,
}

impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mirror").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Kept {
    /// The second part has the records that a [`State`] doesn't decode.
    /// A view of a large fleet holds the lock for many milliseconds.
    records: tokio::sync::Mutex<(State, BTreeMap<String, Stored<Raw>>)>,
    /// Whether the records have been read, and whether the samples have been waited for.
    is_ready: watch::Sender<(bool, bool)>,
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Mirror {
    /// Reads nothing yet.
    pub fn new(admin: Admin, tasks: Tasks) -> Self {
        Self { admin, tasks, kept: Arc::default(), forecasting: Arc::default() }
    }

    /// All projects.
    pub async fn fleet(&self) -> Result<FleetOverview> {
        self.look(|state, rest| views::fleet(state, &admin::summary(state, rest).1)).await
    }

    /// One project.
    pub async fn project(&self, focus: &Focus) -> Result<ProjectOverview> {
        let found = self.look(|state, _| views::project(state, focus)).await?;
        found.ok_or_else(|| AdminError::NotFound(format!("there is no project {}", focus.project)))
    }

    /// What a version has changed.
    pub async fn differences(&self, project: &str, version: u64) -> Result<Vec<Difference>> {
        let found = self.look(|state, rest| {
            let blob = |id: &str| Some(&rest.get(&format!("{}{project}/{id}", keys::BLOB))?.value);
            differences::of(&state.projects.get(project)?.history, version, &blob)
        });
        let why = || AdminError::NotFound(format!("{project} has no version {version}"));
        found.await?.ok_or_else(why)
    }

    /// All hosts that can run containers.
    pub async fn hosts(&self) -> Result<BTreeMap<String, HostLine>> {
        self.look(|state, _| views::hosts(state)).await
    }

    /// One of them.
    pub async fn host(&self, focus: &Focus) -> Result<HostOverview> {
        let found = self.look(|state, _| views::host(state, focus)).await?;
        let why = || format!("there is no host {} with a Docker Engine", focus.host);
        found.ok_or_else(|| AdminError::NotFound(why()))
    }

    /// The named volumes.
    pub async fn volumes(&self) -> Result<Vec<VolumeView>> {
        self.look(|state, _| volumes(state)).await
    }

    /// The routes of the ingress.
    pub async fn ingress(&self) -> Result<IngressView> {
        self.look(|state, _| ingress::view(state, state.now)).await
    }

    /// What the loss of this host would do, or that of each.
    pub async fn what_if(&self, host: Option<String>) -> Result<Forecast> {
        let servers = self.admin.client.health().await?.into_iter();
        let voters =
            servers.filter(|server| server.voter).map(|server| (server.name, server.healthy));
        let voters = voters.collect();

        // The plans take long, so they get a state of their own, and one request has its turn at a time.
        let turn = Arc::clone(&self.forecasting).lock_owned().await;
        let (mut state, blobs) = self.admin.state_with_blobs().await?;
        if !state.standbys.is_empty() {
            self.admin.read_samples(&mut state).await;
            // The forecast needs only the lags. The plans must not follow the load of this moment.
            state.samples.clear();
        }

        let only = host.clone();
        let work = move || {
            let _turn = turn;
            crate::forecast(state, &voters, only.as_deref(), &blobs)
        };
        let forecast = tokio::task::spawn_blocking(work).await;
        let forecast = forecast.map_err(|error| AdminError::Refused(error.to_string()))?;

        match host {
            Some(host) if forecast.hosts.is_empty() => {
                Err(AdminError::NotFound(format!("there is no host {host} that is up")))
            }
            _ => Ok(forecast),
        }
    }

    async fn look<T>(
        &self,
        view: impl FnOnce(&State, &BTreeMap<String, Stored<Raw>>) -> T,
    ) -> Result<T> {
        // A copy that can't follow the store must not look like the present state.
        store::records::<Raw>(&self.admin.client, keys::LEADER).list().await?;
        let copy = self.copy();
        let mut is_ready = copy.is_ready.subscribe();
        if timeout(FIRST_READ_MAX, is_ready.wait_for(|parts| parts.0 && parts.1)).await.is_err() {
            return Err(
                Unavailable::NotApplied("the projects are still being read".to_owned()).into()
            );
        }
        let (state, rest) = &mut *copy.records.lock().await;
        (state.servers, state.now) = ((self.admin.servers)(), time::wall_seconds());
        Ok(view(state, rest))
    }

    fn copy(&self) -> Arc<Kept> {
        let mut kept = self.kept.lock();
        let (copy, used) = kept.get_or_insert_with(|| {
            let copy = Arc::<Kept>::default();
            self.tasks.spawn_until_shutdown(self.clone().follow(Arc::clone(&copy)));
            (copy, time::now())
        });
        *used = time::now();
        Arc::clone(copy)
    }

    async fn follow(self, copy: Arc<Kept>) {
        let feed = SampleFeed::default();
        tokio::select! {
            never = feed.fetch(self.admin.client.clone()) => match never {},
            never = copy.follow_samples(feed) => match never {},
            () = self.follow_records(&copy) => {}
        }
    }

    async fn follow_records(&self, copy: &Kept) {
        let mut watcher = store::records::<Raw>(&self.admin.client, "").watch();
        while self.kept.lock().take_if(|(_, used)| used.elapsed() > IDLE_MAX).is_none() {
            let Ok(changes) = timeout(IDLE_MAX, watcher.next()).await else { continue };
            let (state, rest) = &mut *copy.records.lock().await;
            for name in changes.into_iter().map(|change| change.name) {
                store::follow(state, &watcher, &name);

                // The state has all of the largest records, so their bytes are not kept a second time.
                let stored = watcher.records().get(&name);
                let is_decoded =
                    [keys::ASSIGN, keys::STATUS].iter().any(|kind| name.starts_with(kind));
                match stored.filter(|_| !is_decoded) {
                    Some(stored) => rest.insert(name, stored.clone()),
                    None => rest.remove(&name),
                };
            }
            copy.is_ready.send_modify(|parts| parts.0 = true);
        }
    }
}

impl Kept {
    async fn follow_samples(&self, mut feed: SampleFeed) -> Infallible {
        loop {
            // Samples also become outdated while none arrive.
            let _ = timeout(SAMPLE_INTERVAL, feed.arrived()).await;
            feed.take(&mut self.records.lock().await.0);
            self.is_ready.send_modify(|parts| parts.1 = true);
        }
    }
}
