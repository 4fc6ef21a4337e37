//! What `status`, the web UI and the metrics show of standbys (pure).

use serde::{Deserialize, Serialize};

use super::condition::{Condition, condition};
use crate::problem::Problem;
use crate::state::State;

/// Maximum number of volumes with old data that a sentence names.
const VOLUMES_MAX: usize = 5;

/// The standby of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyLine {
    /// The project.
    pub project: String,
    /// The host that runs its services.
    pub active_host: String,
    /// The host that would take over.
    pub standby_host: Option<String>,
    /// How far that is behind, if the active host reports it.
    pub behind_ms: Option<u64>,
    /// The bytes that the active host has sent since its agent has started, if it reports them.
    pub sent_bytes: Option<u64>,
    /// Whether its condition is [`Condition::Ready`].
    pub is_ready: bool,
    /// Its condition in a sentence.
    pub text: String,
}

impl StandbyLine {
    /// `None` if the project has no standby.
    pub fn of(state: &State, project: &str) -> Option<Self> {
        let condition = condition(state, project)?;
        let record = state.standbys.get(project)?;

        // Only the active host counts, so no other host can invent a lag.
        let lag = state.lags.get(&record.active.name).and_then(|lags| lags.get(project));
        Some(Self {
            project: project.to_owned(),
            active_host: record.active.name.clone(),
            standby_host: record.standby.as_ref().map(|host| host.name.clone()),
            behind_ms: lag.and_then(|lag| lag.behind_ms),
            sent_bytes: lag.map(|lag| lag.sent_bytes),
            is_ready: !condition.is_problem(),
            text: Problem::Standby { project: project.to_owned(), condition }.to_string(),
        })
    }

    /// The standbys of all projects.
    pub fn all(state: &State) -> Vec<Self> {
        state.standbys.keys().filter_map(|project| Self::of(state, project)).collect()
    }
}

/// The standbys that are not ready. Those whose active host is down come first.
pub(crate) fn problems(state: &State) -> Vec<Problem> {
    let all = state.standbys.keys().filter_map(|name| Some((name, condition(state, name)?)));
    let mut found: Vec<_> = all.filter(|(_, condition)| condition.is_problem()).collect();
    found.sort_by_key(|(_, condition)| (!condition.lacks_active_host(), condition.is_warning()));

    let problems = found.into_iter();
    problems
        .map(|(name, condition)| Problem::Standby { project: name.clone(), condition })
        .collect()
}

/// A warning for each host that has writes of a project which a failover has lost.
pub fn lost_writes(state: &State, project: &str) -> Vec<Problem> {
    let failover = state.standbys.get(project).and_then(|record| record.failover.as_ref());
    let mut problems = Vec::new();

    for (host, report) in state.standby_reports.get(project).into_iter().flatten() {
        if report.old_data.is_empty() || !state.hosts.contains_key(host) {
            continue;
        }
        problems.push(Problem::LostWrites {
            project: project.to_owned(),
            host: host.clone(),
            // The record has only the last failover.
            as_of_ms: failover.filter(|last| last.from == *host).map(|last| last.as_of_ms),
            volumes: report.old_data.iter().take(VOLUMES_MAX).cloned().collect(),
            more: report.old_data.len().saturating_sub(VOLUMES_MAX),
        });
    }
    problems
}

impl Condition {
    /// Whether the active host is not up, or can't serve.
    pub fn lacks_active_host(&self) -> bool {
        matches!(
            self,
            Self::FailingOver { .. }
                | Self::HandingOver { .. }
                | Self::AwaitsCommand { .. }
                | Self::StillRuns { .. }
                | Self::NoSnapshot { .. }
        )
    }

    /// Whether nothing has failed yet, so that `status` only warns.
    pub fn is_warning(&self) -> bool {
        !self.lacks_active_host() && !matches!(self, Self::Failed { .. } | Self::HostError { .. })
    }
}
