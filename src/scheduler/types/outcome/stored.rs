//! The outcome in a project's record, and what the record says of the last deployment.
//!
//! A failure is reported until the cluster meets the expectation after all, or until an `up` or a `rollback` succeeds. An `up` of
//! the same version counts only if it asks for as much: the same services, and `--wait` if the failed one had it. Stopping or
//! removing services also ends the report, unless it was an update that failed.
//!
//! Another `up` retries failed starts, pulls and transfers at once, and ignores their earlier errors. It also takes over an
//! update that is under way.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize};

use super::expectation::Expectation;
use super::observation::Observation;
use super::obstacle::Obstacle;
use super::tracker::Outcome;
use crate::reasons::{Explanation, Sentence, stored};
use crate::records::{Project, Version};

/// Maximum number of obstacles that a version stores, and of services that have failed.
const OBSTACLES_MAX: usize = 5;

/// The outcome of the last `up` or `rollback` that has sent a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOutcome {
    /// The revision that this command has made.
    pub revision: u64,
    /// What the controller has decided.
    pub result: Outcome,
    /// The first services that have caused a failure.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_services: BTreeSet<String>,
}

/// Treats an outcome with an obstacle of a later release as missing, so that the project stays readable.
pub(crate) fn readable_outcome<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<StoredOutcome>, D::Error> {
    Ok(serde_json::from_value(serde_json::Value::deserialize(deserializer)?).ok())
}

/// What the web interface and `status` show of a project's newest version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastDeployment {
    /// The number of the version.
    pub version: u64,
    /// Whether it has succeeded.
    pub state: DeploymentState,
    /// The first reason of a failure.
    #[serde(flatten, with = "stored::reason")]
    pub reason: Option<Sentence>,
}

/// Whether a deployment has succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeploymentState {
    /// It has succeeded.
    Succeeded,
    /// It has failed.
    Failed,
    /// It had failed. Since then, the fleet has met its expectation, or a command has stopped or removed services.
    FailedEarlier,
    /// It is under way, or no outcome was stored.
    #[default]
    #[serde(other)]
    Undecided,
}

impl LastDeployment {
    /// The sentence for a deployment that has failed; `None` in any other state.
    pub fn failure(&self, project: &str) -> Option<String> {
        let reason = self.reason.as_ref().filter(|_| self.state == DeploymentState::Failed)?;
        Some(format!(
            "the deployment of version {} of {project} has failed: {reason}",
            self.version
        ))
    }
}

impl Version {
    /// The outcome that counts for it: that of its last deployment, unless an earlier one asked for more and failed.
    pub fn result(&self) -> Option<&Outcome> {
        self.counted_outcome().map(|stored| &stored.result)
    }

    pub(super) fn counted_outcome(&self) -> Option<&StoredOutcome> {
        let last = self.outcome.as_ref();
        let failed = last.filter(|stored| stored.result != Outcome::Succeeded);
        failed.or(self.earlier_failure.as_ref()).or(last)
    }

    /// Whether it has never run well, and its update has failed, or its deployment has and the fleet has not made up for that.
    pub fn has_failed(&self) -> bool {
        self.ran_well_at.is_none() && (self.failure.is_some() || self.has_failed_outcome())
    }

    /// The services that have caused the failure of [`Self::why_failed`], as far as they are known.
    pub fn failed_services(&self) -> Vec<&str> {
        if self.failure.is_some() {
            return self.failed_service.as_deref().into_iter().collect();
        }
        let stored = self.counted_outcome().into_iter();
        stored.flat_map(|stored| &stored.failed_services).map(String::as_str).collect()
    }

    fn has_failed_outcome(&self) -> bool {
        !self.has_recovered && self.result().is_some_and(|result| *result != Outcome::Succeeded)
    }

    /// Why its deployment has failed. The planner notes a failed update before the outcome is decided, and a
    /// controller that stores no outcomes notes nothing else. That reason comes first, because it outlasts the others.
    pub fn why_failed(&self) -> Option<Sentence> {
        let all = self.result().map_or(&[][..], Outcome::obstacles);
        let of_update = all.iter().find(|one| matches!(one, Obstacle::UpdateFailed { .. }));
        let of_update = of_update.map(Explanation::sentence).or_else(|| self.failure.clone());
        of_update.or_else(|| all.first().map(Explanation::sentence))
    }
}

impl Project {
    /// The expectation of the last command, if that was a deployment and has no outcome yet.
    pub fn open_expectation(&self) -> Option<&Expectation> {
        self.expectation.as_ref().filter(|expectation| expectation.revision == self.revision)
    }

    /// What the fleet still has to achieve, so that the newest version no longer counts as failed.
    pub fn unmet_expectation(&self) -> Option<&Expectation> {
        self.unmet.as_ref().filter(|_| self.history.last().is_some_and(Version::has_failed_outcome))
    }

    /// The stored outcome of the command that has made a revision.
    pub fn outcome_of(&self, revision: u64) -> Option<&Outcome> {
        let mut all = self.history.iter().filter_map(|version| version.outcome.as_ref());
        all.find(|stored| stored.revision == revision).map(|stored| &stored.result)
    }

    /// Notes that the present revision deploys the newest version, which has no outcome then. An earlier failure
    /// of this version stays, unless the command asks for all that has failed.
    pub fn begin_deployment(&mut self, expectation: Expectation) {
        self.unmet = self.unmet_expectation().filter(|unmet| !expectation.covers(unmet)).cloned();
        let Some(version) = self.history.last_mut() else { return };
        let failed = version.outcome.take().filter(|stored| stored.result != Outcome::Succeeded);
        let failed = failed.or(version.earlier_failure.take());
        version.earlier_failure = failed.filter(|_| self.unmet.is_some());
        version.has_recovered = false;
        self.expectation = Some(Expectation { revision: self.revision, ..expectation });
    }

    /// Stores the outcome of the present revision.
    pub fn conclude_deployment(&mut self, result: Outcome) {
        self.store_outcome(result, BTreeSet::new());
    }

    /// The same, with what the observation that has decided the outcome says about its cause.
    pub fn conclude_observed_deployment(&mut self, mut result: Outcome, seen: &Observation<'_>) {
        let mut failed_services = BTreeSet::new();
        if let (Outcome::Failed { obstacles, .. }, Some(expectation)) =
            (&mut result, &self.expectation)
        {
            let all = expectation.find_cause(seen, obstacles);
            failed_services = all.into_iter().take(OBSTACLES_MAX).collect();
        }
        self.store_outcome(result, failed_services);
    }

    fn store_outcome(&mut self, mut result: Outcome, failed_services: BTreeSet<String>) {
        let mut expectation = self.expectation.take().unwrap_or_default();
        let is_proof = result == Outcome::Succeeded && self.is_proved_by(&expectation);
        if let Outcome::Failed { obstacles, omitted } = &mut result {
            *omitted += obstacles.len().saturating_sub(OBSTACLES_MAX);
            obstacles.truncate(OBSTACLES_MAX);
            if let Some(earlier) = self.unmet.take() {
                expectation.include(earlier);
            }
            self.unmet = Some(Expectation { wait_seconds: None, ..expectation });
        }
        if let Some(version) = self.history.last_mut() {
            version.outcome =
                Some(StoredOutcome { revision: self.revision, result, failed_services });
        }
        if is_proof {
            self.note_good_run();
        }
    }

    /// Notes that the fleet has met the [`Self::unmet_expectation`]. The outcome stays.
    pub fn note_recovery(&mut self) {
        self.unmet = None;
        if let Some(version) = self.history.last_mut() {
            version.has_recovered = true;
        }
    }

    /// What has become of the newest version; `None` if there is none.
    pub fn last_deployment(&self) -> Option<LastDeployment> {
        let version = self.history.last()?;
        let state = match version.result() {
            _ if version.failure.is_some() => DeploymentState::Failed,
            None => DeploymentState::Undecided,
            Some(Outcome::Succeeded) => DeploymentState::Succeeded,
            Some(_) if self.unmet_expectation().is_some() => DeploymentState::Failed,
            Some(_) => DeploymentState::FailedEarlier,
        };
        Some(LastDeployment { version: version.number, state, reason: version.why_failed() })
    }
}
