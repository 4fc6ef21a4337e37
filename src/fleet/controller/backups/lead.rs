//! Runs the jobs that are due, while this server leads Raft. A new leader begins them again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::time;
use client::Raw;
use engines::backups::{Repository, Work};
use engines::volumes::Result;
use fleet_types::State;
use fleet_types::backups::{ATTEMPTS, Attempts, Job, SETTINGS, Task, jobs};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::handle::{Backups, failure};
use crate::store;

/// The time between two looks at the jobs.
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of jobs that run at the same time.
const RUNNING_MAX: usize = 8;
/// Maximum length of a stored failure, in characters.
const FAILURE_CHARS_MAX: usize = 1000;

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
            (FuturesUnordered::new(), BTreeMap::new(), interval(TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changes = watcher.next() => {
                    for change in &changes {
                        let stored = watcher.records().get(&change.name);
                        state.apply(&change.name, stored.map(|stored| (&stored.value, stored.version().0)));
                    }
                    if !changes.iter().any(|change| change.name.starts_with(ATTEMPTS)) {
                        continue;
                    }
                }
                Some(name) = running.next() => drop(busy.remove(&name)),
                _ = ticks.tick() => {}
            }
            if !self.leads().await {
                return;
            }
            for (name, job) in due(&state, &busy) {
                busy.insert(name.clone(), job.clone());
                running.push(self.attend(name, job).boxed());
            }
        }
    }

    /// Creates the record of a new job, runs a job, or removes the record of one that is gone. Returns its name.
    async fn attend(&self, name: String, job: Option<Job>) -> String {
        let all = store::records::<Attempts>(&self.admin.client, ATTEMPTS);
        // The watcher may not have seen the end of the last attempt yet.
        let attended = async {
            match (job, all.get(&name).await.map_err(failure)?) {
                (None, _) => {
                    self.admin.client.transact([all.remove(&name)]).await.map(drop).map_err(failure)
                }
                (Some(_), None) => {
                    self.update(ATTEMPTS, &name, |new: &mut Attempts| {
                        new.since = time::wall_seconds();
                    })
                    .await
                }
                (Some(job), Some(stored)) if job.is_due(&stored.value, time::wall_seconds()) => {
                    self.attempt(&name, &job, &stored.value).await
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

    async fn attempt(&self, name: &str, job: &Job, before: &Attempts) -> Result {
        let began = time::wall_seconds();
        let result = Box::pin(self.carry_out(&job.task, before.requested > before.answered)).await;
        let failure: Option<String> =
            result.err().map(|error| error.to_string().chars().take(FAILURE_CHARS_MAX).collect());
        if let Some(error) = &failure {
            tracing::warn!(job = %job.task, error, "a job for backups has failed");
        }
        let note = |attempts: &mut Attempts| {
            (attempts.answered, attempts.ended) = (before.requested, time::wall_seconds());
            (attempts.basis, attempts.failure) = (job.basis.clone(), failure.clone());
            attempts.succeeded = failure.is_none().then_some(began).or(attempts.succeeded);
        };
        self.update(ATTEMPTS, name, note).await
    }

    async fn carry_out(&self, task: &Task, is_requested: bool) -> Result {
        let records = self.read().await?;
        let state = &records.state;
        match task {
            Task::Service(project, service) => self.save_service(&records, project, service).await,
            Task::Cluster => self.save_cluster(&records).await,
            Task::Prune(None) => self.prune_cluster(&records).await,
            Task::Check(None) => self.open_cluster(state).await?.check(is_requested).await,
            Task::Prune(Some(place)) => {
                self.on(state, &place.owner)?.at(state, place, Work::Prune).await
            }
            Task::Check(Some(place)) if place.owner.is_gone(state) => {
                self.check_orphan(state, place, is_requested).await
            }
            Task::Check(Some(place)) => {
                self.on(state, &place.owner)?.at(state, place, Work::Check(is_requested)).await
            }
            Task::Tidy(host, kept) => {
                self.on(state, host)?
                    .work(Repository::default(), None, Work::Tidy(kept.clone()))
                    .await
            }
        }
    }
}

/// The jobs to attend to now, and with `None` those that are gone. `busy` has those under way.
fn due(state: &State, busy: &BTreeMap<String, Option<Job>>) -> Vec<(String, Option<Job>)> {
    let (jobs, attempts, now) = (jobs(state), &state.backups.attempts, time::wall_seconds());
    let mut due: Vec<_> = attempts
        .keys()
        .filter(|name| !jobs.contains_key(*name))
        .map(|name| (name.clone(), None))
        .collect();
    let waiting = jobs
        .into_iter()
        .filter(|(name, job)| attempts.get(name).is_none_or(|own| job.is_due(own, now)));
    due.extend(waiting.map(|(name, job)| (name, Some(job))));
    // The one that has waited longest comes first, so that a frequent job keeps no other from running.
    due.sort_by_key(|(name, _)| attempts.get(name).map(|own| own.ended));
    let mut workers: BTreeSet<_> = busy.values().flatten().map(|job| job.worker.clone()).collect();
    due.retain(|(name, job)| {
        !busy.contains_key(name)
            && job.as_ref().is_none_or(|job| workers.insert(job.worker.clone()))
    });
    due.truncate(if state.unreadable.is_empty() { RUNNING_MAX - busy.len() } else { 0 });
    due
}
