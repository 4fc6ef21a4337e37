//! Pauses the containers that can write some data, and proves afterwards that none has run meanwhile.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::{pauses, time};
use bollard::Docker;
use bollard::models::{HealthConfig, HealthStatusEnum};
use engines::backups::{Result, failure};
use tokio::time::Instant;

use super::containers::Container;
use super::freeze::Frozen;

/// The Engine's default for the interval and for the timeout of a health check.
const USUAL_CHECK_TIME: Duration = Duration::from_secs(30);
/// How long the Engine may take to begin a check, and to report its result.
const CHECK_DELAY: Duration = Duration::from_secs(10);

/// The containers of Portolan that may write some paths.
pub(super) struct Writers {
    sources: Vec<PathBuf>,
    /// By the ids of the containers.
    runs: BTreeMap<String, Run>,
    limit: Duration,
}

/// The last run of a container.
struct Run {
    started_at: Option<String>,
    /// Its first process, unless it has ended or a user has paused it.
    process: Option<i64>,
    /// If it is healthy: how long it may take after a pause until a health check has passed.
    recovery: Option<Duration>,
}

impl Run {
    fn is_new(&self, before: Option<&Self>) -> bool {
        let has_woken =
            self.process.is_some() && before.is_none_or(|before| before.process.is_none());
        has_woken || before.is_some_and(|before| before.started_at != self.started_at)
    }
}

/// Writers that are paused. Dropping this lets them go on.
pub(super) struct Pause {
    writers: Writers,
    frozen: Frozen,
    began: Instant,
}

impl Writers {
    /// `limit` is their longest pause.
    pub(super) async fn find(
        engine: &Docker,
        sources: Vec<PathBuf>,
        limit: Duration,
    ) -> Result<Self> {
        let mut runs = BTreeMap::new();
        for container in Container::using(engine, &sources, false).await? {
            let found = engines::found(engine.inspect_container(container.id(), None).await)?
                .unwrap_or_default();
            let Some(state) = found.state.filter(|_| container.service().is_some()) else {
                continue;
            };
            let process = state.pid.filter(|process| *process > 0 && state.paused != Some(true));
            let is_healthy =
                state.health.is_some_and(|health| health.status == Some(HealthStatusEnum::HEALTHY));
            let check = found.config.and_then(|config| config.healthcheck).filter(|_| is_healthy);
            let run = Run {
                started_at: state.started_at,
                process,
                recovery: check.as_ref().map(recovery),
            };
            runs.insert(container.id().to_owned(), run);
        }
        Ok(Self { sources, runs, limit })
    }

    /// Whether one of them runs.
    pub(super) fn is_any_running(&self) -> bool {
        self.runs.values().any(|run| run.process.is_some())
    }

    /// Whether a writer has started since these were found, even if it has ended again.
    pub(super) async fn has_any_started(self, engine: &Docker) -> Result<bool> {
        let after = Self::find(engine, self.sources, self.limit).await?.runs;
        Ok(after
            .iter()
            .any(|(id, run)| self.runs.get(id).is_none_or(|before| run.is_new(Some(before)))))
    }

    /// Whether a container is among both. They need one pause then, because the first to end would end both.
    pub(super) fn overlap(&self, other: &Self) -> bool {
        self.runs.keys().any(|id| other.runs.contains_key(id))
    }

    pub(super) fn add(&mut self, other: Self) {
        self.sources.extend(other.sources);
        self.runs.extend(other.runs);
        self.limit = self.limit.min(other.limit);
    }

    /// `list` is the file in which the paused containers are noted.
    pub(super) async fn pause(self, list: &Path) -> Result<Pause> {
        let running: Vec<_> =
            self.runs.iter().filter_map(|(id, run)| Some((id.clone(), run.process?))).collect();
        self.excuse(self.limit);
        let began = time::now();
        let frozen = Frozen::new(&running, list, began + self.limit).await?;
        Ok(Pause { writers: self, frozen, began })
    }

    fn excuse(&self, rest_of_pause: Duration) {
        for (id, run) in &self.runs {
            if let Some(recovery) = run.recovery {
                pauses::excuse(id, rest_of_pause + recovery);
            }
        }
    }
}

fn recovery(check: &HealthConfig) -> Duration {
    let time = |nanos: Option<i64>| {
        nanos
            .filter(|nanos| *nanos > 0)
            .map_or(USUAL_CHECK_TIME, |nanos| Duration::from_nanos(nanos.unsigned_abs()))
    };
    time(check.interval) + time(check.timeout) + CHECK_DELAY
}

impl Pause {
    pub(super) fn deadline(&self) -> Instant {
        self.began + self.writers.limit
    }

    /// Lets the containers go on. Returns the length of the pause in milliseconds, if it has held until now.
    pub(super) async fn end(self, engine: &Docker) -> Result<u64> {
        let has_held = self.frozen.holds();
        let is_late = time::now() >= self.deadline();
        self.frozen.end().await;
        let millis = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.writers.excuse(Duration::ZERO);
        let Writers { sources, runs: before, limit } = self.writers;
        if is_late {
            return Err(failure(format!(
                "the pause has reached its limit of {limit:?}; max_pause sets another"
            )));
        }
        let after = Writers::find(engine, sources, limit).await?.runs;
        if !has_held || after.iter().any(|(id, run)| run.is_new(before.get(id))) {
            return Err(failure("a container has started or stopped during the pause"));
        }
        Ok(millis)
    }
}
