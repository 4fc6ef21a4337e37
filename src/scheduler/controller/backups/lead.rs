//! Runs the jobs that are due, while this server leads Raft. A new leader begins them again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::time;
use client::{Client, Collection, Raw};
use engines::backups::{Repository, Result, Work, failure};
use engines::volumes::on_thread;
use fleet_types::State;
use fleet_types::backups::{
    ATTEMPTS, Attempts, Fingerprint, Job, SETTINGS, Task, jobs, saving_host, together,
};
use fleet_types::volumes::Kind;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::handle::Backups;
use crate::store;

/// The time between two looks at the jobs.
const TICK: Duration = Duration::from_secs(1);
/// The pause between two reads of all records. The store has to scan them for each.
const FINGERPRINT_PAUSE: Duration = Duration::from_secs(5);
/// The pause between two looks at the keys of clients. Writes wait while the store goes through them.
const KEYS_PAUSE: Duration = Duration::from_mins(1);
/// Maximum number of batches that run at the same time.
const RUNNING_MAX: usize = 8;
/// Maximum length of a stored failure, in characters.
const FAILURE_CHARS_MAX: usize = 1000;

/// Jobs that run together, by their names.
type Batch = BTreeMap<String, Job>;

impl Backups {
    /// Runs until the shutdown. In a cluster that has never used backups, it only waits for one record.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(self.run_until(shutdown))
    }

    async fn run_until(self, mut shutdown: Shutdown) {
        let work = async {
            let mut settings = store::records::<Raw>(&self.admin.client, SETTINGS).watch();
            while settings.records().is_empty() {
                settings.next().await;
            }
            loop {
                if self.leads().await {
                    Box::pin(self.lead()).await;
                }
                sleep(TICK).await;
            }
        };
        tokio::select! {
            () = work => {}
            () = shutdown.wait() => {}
        }
    }

    async fn leads(&self) -> bool {
        self.admin.client.status().await.is_ok_and(|status| status.is_leader)
    }

    /// Returns when this server no longer leads. That ends its jobs, also on the hosts.
    async fn lead(&self) {
        let (mut watcher, mut state) =
            (store::records::<Raw>(&self.admin.client, "").watch(), State::default());
        let (mut running, mut busy, mut ticks) =
            (FuturesUnordered::new(), BTreeMap::<String, Batch>::new(), interval(TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        // Without the first fingerprint, the cluster would look changed to every new leader.
        let mut fingerprints = fingerprints(&self.admin.client);
        state.backups.fingerprint = fingerprints.next().await.unwrap_or_default();
        let mut next_look_at_keys = time::now();

        loop {
            tokio::select! {
                changes = watcher.next() => {
                    for change in &changes {
                        store::follow(&mut state, &watcher, &change.name);
                    }
                    if !changes.iter().any(|change| change.name.starts_with(ATTEMPTS)) {
                        continue;
                    }
                }
                Some(text) = fingerprints.next() => state.backups.fingerprint = text,
                Some(name) = running.next() => drop(busy.remove(&name)),
                _ = ticks.tick() => {}
            }
            if !self.leads().await {
                return;
            }
            if state.backups.settings.target.is_some() && time::now() >= next_look_at_keys {
                let server = Arc::clone(&self.server);
                if let Ok(hash) = on_thread(move || Ok(server.lasting_keys_hash())).await {
                    state.backups.keys_hash = hash;
                    next_look_at_keys = time::now() + KEYS_PAUSE;
                }
            }
            for (name, batch) in due(&state, &busy) {
                busy.insert(name.clone(), batch.clone());
                running.push(self.attend(name, batch).boxed());
            }
        }
    }

    /// Creates the record of a new job, runs a job with its batch, or removes the record of one that is gone. Returns its name.
    async fn attend(&self, name: String, batch: Batch) -> String {
        let all = store::records::<Attempts>(&self.admin.client, ATTEMPTS);
        // The watcher may not have seen the end of the last attempt yet.
        let attended = async {
            match (batch.get(&name), all.get(&name).await.map_err(failure)?) {
                (None, _) => self.remove_record(ATTEMPTS, &name).await,
                (Some(_), None) => {
                    self.update(ATTEMPTS, &name, |new: &mut Attempts| {
                        new.since = time::wall_seconds();
                    })
                    .await
                }
                (Some(job), Some(stored)) if job.is_due(&stored.value, time::wall_seconds()) => {
                    self.attempt(&batch).await
                }
                _ => Ok(()),
            }
        };
        if let Err(error) = Box::pin(attended).await {
            tracing::info!(job = name, %error, "cannot store the state of a job for backups");
            sleep(TICK).await;
        }
        name
    }

    async fn attempt(&self, batch: &Batch) -> Result {
        let began = time::wall_seconds();
        let stored = store::records::<Attempts>(&self.admin.client, ATTEMPTS)
            .list()
            .await
            .map_err(failure)?;
        let services: Vec<_> = batch
            .keys()
            .filter_map(|name| name.strip_prefix("service/"))
            .map(str::to_owned)
            .collect();
        let saved = if services.is_empty() {
            Ok([].into())
        } else {
            Box::pin(self.save_services(&services)).await
        };
        for (name, job) in batch {
            let before = stored.get(name).map_or_default(|stored| stored.value.clone());
            let result = Box::pin(self.outcome(&job.task, &before, &saved)).await;
            let failure: Option<String> = result
                .err()
                .map(|error| error.to_string().chars().take(FAILURE_CHARS_MAX).collect());
            if let Some(error) = &failure {
                tracing::warn!(job = %job.task, error, "a job for backups has failed");
            }
            let note = |attempts: &mut Attempts| {
                (attempts.answered, attempts.ended) = (before.requested, time::wall_seconds());
                (attempts.basis, attempts.failure) = (job.basis.clone(), failure.clone());
                attempts.succeeded = failure.is_none().then_some(began).or(attempts.succeeded);
            };
            self.update(ATTEMPTS, name, note).await?;
        }
        Ok(())
    }

    /// Carries a task out. The backups of services were `saved` together before.
    async fn outcome(
        &self,
        task: &Task,
        before: &Attempts,
        saved: &Result<BTreeMap<String, Result>>,
    ) -> Result {
        let reads_all = before.requested > before.answered || before.failure.is_some();
        match task {
            Task::Service(project, service) => {
                let own = saved.clone()?.remove(&format!("{project}/{service}"));
                own.unwrap_or_else(|| Err(failure("the host has reported nothing of it")))
            }
            Task::Test(name) => self.test(&self.read().await?, name, Vec::new()).await.map(drop),
            Task::Cluster => self.save_cluster(&self.read_with_history().await?).await,
            Task::Prune(None) => self.prune_cluster(&self.read_with_history().await?).await,
            Task::Check(None) => {
                self.check_cluster(&self.read_with_history().await?.state, reads_all).await
            }
            Task::Prune(Some(place)) => self.prune(place).await,
            Task::Check(Some(place)) => {
                self.check(&self.read().await?.state, place, reads_all).await
            }
            Task::Tidy(host, kept) => {
                let worker = self.on(&self.read().await?.state, host)?;
                worker.work(Repository::default(), None, Work::Tidy(kept.clone())).await
            }
        }
    }
}

/// Follows the records of all kinds, not only the scheduler's. Yields their fingerprint at once, and then after changes.
fn fingerprints(client: &Client) -> BoxStream<'static, String> {
    let start =
        (Collection::<Raw>::new(client, "").watch(), Fingerprint::default(), Duration::ZERO);
    let texts = stream::unfold(start, |(mut watcher, mut fingerprint, pause)| async move {
        sleep(pause).await;
        for change in watcher.next().await {
            let stored = watcher.records().get(&change.name);
            let lasting = stored.filter(|stored| stored.lease().is_none());
            fingerprint.apply(&change.name, lasting.map(|stored| &stored.value));
        }
        Some((fingerprint.text(), (watcher, fingerprint, FINGERPRINT_PAUSE)))
    });
    texts.boxed()
}

/// The jobs to attend to now, each with its batch. That of a job which is gone is empty. `busy` has those under way.
fn due(state: &State, busy: &BTreeMap<String, Batch>) -> Vec<(String, Batch)> {
    let jobs = jobs(state);
    let attempts = &state.backups.attempts;
    let now = time::wall_seconds();
    let gone = attempts.keys().filter(|name| !jobs.contains_key(*name));
    let waiting = jobs
        .iter()
        .filter(|(name, job)| attempts.get(*name).is_none_or(|own| job.is_due(own, now)));
    let mut names: Vec<_> = gone.chain(waiting.map(|(name, _)| name)).collect();
    let is_running =
        |name: &str| busy.iter().any(|(first, batch)| first == name || batch.contains_key(name));
    names.retain(|name| state.unreadable.is_empty() && !is_running(name));
    // The one that has waited longest comes first, so that a frequent job keeps no other from running.
    names.sort_by_key(|name| attempts.get(*name).map(|own| own.ended));
    let mut taken: BTreeSet<_> =
        busy.values().flatten().map(|(_, job)| job.worker.clone()).collect();
    // A job between two steps of a restore would keep its services stopped, or save a mixture.
    let held = state
        .transfers
        .open()
        .filter(|transfer| transfer.kind == Kind::Backup)
        .flat_map(|transfer| &transfer.services);
    taken.extend(held.filter_map(|name| saving_host(state, name)).map(|host| Some(host.name)));
    let startable = names.into_iter().filter_map(|name| {
        let batch = together(state, &jobs, name, now);
        let is_free =
            batch.iter().all(|(name, job)| !taken.contains(&job.worker) && !is_running(name));
        // A batch that waits for one of its hosts keeps the others free.
        taken.extend(batch.values().map(|job| job.worker.clone()));
        is_free.then(|| (name.clone(), batch))
    });
    startable.take(RUNNING_MAX - busy.len()).collect()
}
