//! Follows a command over time until it has succeeded or failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::expectation::Expectation;
use super::observation::Observation;
use super::obstacle::Obstacle;
use super::patience::Patience;
use crate::records::Phase;

/// How long a container without a health check must have run to count as healthy. A program that fails at its
/// start runs for a moment too.
const PROBATION: Duration = Duration::from_millis(500);
/// The same for the proof that a version runs well, for which nobody waits. A program that crashes after a few seconds must
/// not pass it.
const PROOF_PROBATION: Duration = Duration::from_secs(10);

/// How a command has ended. The names of the variants and fields are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Its expectation is met.
    Succeeded,
    /// An obstacle has lasted for too long. The fleet keeps trying, unless an update was rolled back or paused.
    Failed {
        /// All that was in the way then, in the order of the sentences. A stored outcome has the cause first. There is at
        /// least one.
        obstacles: Vec<Obstacle>,
        /// The number of further obstacles for which a stored outcome has no room.
        omitted: usize,
    },
}

impl Outcome {
    /// A failure with these obstacles.
    pub fn failed(obstacles: impl IntoIterator<Item = Obstacle>) -> Self {
        let mut obstacles: Vec<_> = obstacles.into_iter().collect();
        obstacles.sort_by_cached_key(ToString::to_string);
        obstacles.dedup();
        Self::Failed { obstacles, omitted: 0 }
    }

    /// The obstacles; none after a success.
    pub fn obstacles(&self) -> &[Obstacle] {
        match self {
            Self::Succeeded => &[],
            Self::Failed { obstacles, .. } => obstacles,
        }
    }

    /// The outcome in one word.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed { .. } => "failed",
        }
    }
}

/// Decides the outcome of one command. All times count from the moment at which its owner began to follow it.
#[derive(Clone, Debug)]
pub struct OutcomeTracker {
    expectation: Expectation,
    /// The obstacles of the last observation, each with the time since which it is there.
    obstacles: BTreeMap<(Obstacle, Patience), Duration>,
    /// When each container was first seen to restart, by its obstacle.
    first_restarts: BTreeMap<Obstacle, Duration>,
    /// How much of `--wait-timeout` was over before this tracker began.
    waited: Duration,
    /// When each run of a container without a health check was first seen, by its id and its start.
    runs: BTreeMap<(String, String), Duration>,
    /// The runs that had lasted for long enough before the command.
    proven: BTreeSet<(String, String)>,
    /// How long that is.
    probation: Duration,
    /// When the newest of the other runs has lasted for long enough.
    probation_end: Duration,
    /// Whether the last observation has met the expectation.
    is_met: bool,
}

impl OutcomeTracker {
    /// A tracker that has seen nothing yet.
    pub fn new(expectation: Expectation) -> Self {
        Self::resume(expectation, Duration::ZERO)
    }

    /// The same for a command that another tracker has followed for some time.
    pub fn resume(expectation: Expectation, waited: Duration) -> Self {
        Self {
            expectation,
            obstacles: BTreeMap::new(),
            first_restarts: BTreeMap::new(),
            waited,
            runs: BTreeMap::new(),
            proven: BTreeSet::new(),
            probation: PROBATION,
            probation_end: Duration::ZERO,
            is_met: false,
        }
    }

    /// A tracker for [`Project::missing_proof`](crate::Project::missing_proof).
    pub fn of_proof(expectation: Expectation) -> Self {
        Self { probation: PROOF_PROBATION, ..Self::new(expectation) }
    }

    /// Spares the containers their probation that have run for long enough already, so that an unchanged `up --wait`
    /// ends at once. This compares `wall_millis` with the clocks of the hosts. So call it before the command starts
    /// any container, to which a wrong clock then does no harm.
    pub fn note_earlier_runs(&mut self, seen: &Observation<'_>, wall_millis: u64) {
        let latest = Duration::from_millis(wall_millis).saturating_sub(self.probation);
        for report in self.expectation.containers(seen).map(|container| container.report) {
            let started_at = report.started_at.parse::<Timestamp>();
            if started_at.is_ok_and(|time| time.as_duration().unsigned_abs() <= latest) {
                self.proven.insert((report.id.clone(), report.started_at.clone()));
            }
        }
    }

    /// What the command waits for.
    pub fn expectation(&self) -> &Expectation {
        &self.expectation
    }

    /// Takes the next observation, and returns the outcome if there is one now.
    pub fn observe(&mut self, seen: &Observation<'_>, now: Duration) -> Option<Outcome> {
        let present = self.expectation.obstacles(seen).into_iter();
        self.obstacles = keep_times(&self.obstacles, present, now);
        for ((obstacle, patience), since) in &mut self.obstacles {
            if matches!(patience, Patience::Restart(_)) {
                *since = *self.first_restarts.entry(obstacle.clone()).or_insert(now);
            }
        }
        if self.expectation.needs_health {
            let reports = self.expectation.containers(seen).map(|container| container.report);
            let runs = reports
                .filter(|report| report.health.is_none() && report.phase == Phase::Running)
                .map(|report| (report.id.clone(), report.started_at.clone()))
                .filter(|run| !self.proven.contains(run));
            self.runs = keep_times(&self.runs, runs, now);
            let ends = self.runs.values().map(|since| *since + self.probation);
            self.probation_end = ends.fold(self.probation_end, Duration::max);
        }
        self.is_met = self.obstacles.is_empty() && self.expectation.is_met(seen);
        if self.failure_times().any(|time| time <= now) {
            return Some(self.failure(now));
        }
        (self.is_met && self.probation_end <= now).then_some(Outcome::Succeeded)
    }

    /// A port, a route or a primary that is merely not there yet is named only if nothing else explains the failure.
    fn failure(&self, now: Duration) -> Outcome {
        let is_early = |((obstacle, patience), since): &(&(Obstacle, Patience), &Duration)| {
            let may_be_on_its_way = matches!(
                obstacle,
                Obstacle::PortClosed { why: None, .. }
                    | Obstacle::NoPrimary { .. }
                    | Obstacle::RouteUnserved { .. }
                    | Obstacle::RouteRefused { .. }
            );
            may_be_on_its_way && now < **since + patience.duration()
        };
        let (early, certain): (Vec<_>, Vec<_>) = self.obstacles.iter().partition(is_early);
        let named = if certain.is_empty() { early } else { certain };
        let timed_out = named.is_empty().then_some(Obstacle::TimedOut);
        Outcome::failed(named.into_iter().map(|((one, _), _)| one.clone()).chain(timed_out))
    }

    /// The obstacles of the last observation, also those that have not yet lasted for long enough.
    pub fn obstacles(&self) -> impl Iterator<Item = &Obstacle> {
        self.obstacles.keys().map(|(obstacle, _)| obstacle)
    }

    /// Whether an obstacle or the probation of a container waits for its time.
    pub fn has_running_time(&self) -> bool {
        self.is_met || !self.obstacles.is_empty()
    }

    /// The next time after `now` at which the same observation may give another result.
    pub fn deadline(&self, now: Duration) -> Option<Duration> {
        let success = self.is_met.then_some(self.probation_end);
        self.failure_times().chain(success).filter(|time| *time > now).min()
    }

    fn failure_times(&self) -> impl Iterator<Item = Duration> {
        let ends = self.obstacles.iter().map(|((_, patience), since)| *since + patience.duration());
        let limit = self.expectation.wait_seconds.map(Duration::from_secs);
        ends.chain(limit.map(|limit| limit.saturating_sub(self.waited)))
    }
}

/// Gives each present key the time that it had before, and a new key the time `now`.
fn keep_times<K: Ord>(
    before: &BTreeMap<K, Duration>,
    present: impl Iterator<Item = K>,
    now: Duration,
) -> BTreeMap<K, Duration> {
    let with_time = |key| {
        let since = before.get(&key).copied().unwrap_or(now);
        (key, since)
    };
    present.map(with_time).collect()
}
