//! How the copies of a service are replaced, and the versions of a project.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::release::KeptServices;
use crate::outcome::{StoredOutcome, readable_outcome};
use crate::reasons::{CheckFailure, Reason, Sentence, stored};

/// `update_config` or `rollback_config`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// How many copies change at once; 0 for all.
    pub parallelism: u32,
    /// How long a new copy works before the next one changes, in milliseconds.
    pub delay_ms: u64,
    /// How long a new copy that works is still watched, in milliseconds. With `None`, that depends on
    /// whether it has a health check.
    pub monitor_ms: Option<u64>,
    /// What follows when too many copies have failed.
    pub on_failure: OnFailure,
    /// How many of a million copies may fail.
    pub failures_a_million: u32,
    /// Whether the old copy stops before the new one starts, even if both could run.
    pub stops_first: bool,
    /// Whether the file says `order: start-first`, so that an only replica without a port starts first too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub starts_first: bool,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            monitor_ms: None,
            on_failure: OnFailure::default(),
            failures_a_million: 0,
            stops_first: false,
            starts_first: false,
        }
    }
}

/// What follows when an update has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// The version before it comes back. The update pauses if there is none, or if a new image may have changed its data.
    #[default]
    Rollback,
    /// No other copy changes until the next command.
    Pause,
    /// The update goes on.
    Continue,
}

/// An update that has failed, and is over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setback {
    /// The project's revision at that time.
    pub revision: u64,
    /// What has failed.
    #[serde(flatten, with = "stored::why")]
    pub why: Sentence,
    /// Whether the update has gone on nevertheless. Otherwise it was rolled back.
    pub has_gone_on: bool,
    /// The end of the log of a container that has failed, and that the rollback has removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<String>,
    /// The name of that container. Releases up to 0.6.0 don't store it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// The secrets to which the rollback has given an older value.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub older_secrets: BTreeSet<String>,
}

/// What a container has to show before others may follow it. Its host checks that, so the leader needs no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RolloutCheck {
    /// A random number, which the status names.
    pub id: u64,
    /// Whether it is part of an update. A failure counts then, even if the container recovers.
    pub is_update: bool,
    /// Whether the container has to listen on a port, if it has no health check.
    pub needs_port: bool,
    /// Whether it fails if it exits with 0.
    pub must_run: bool,
    /// See [`Policy::delay_ms`].
    pub delay_ms: u64,
    /// See [`Policy::monitor_ms`].
    pub monitor_ms: Option<u64>,
}

/// How far a [`RolloutCheck`] is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutStatus {
    /// The container doesn't work yet.
    Pending,
    /// It works, and the next one waits for the delay.
    Resting,
    /// It works, and is still watched.
    Monitored,
    /// It has worked for long enough.
    Passed,
    /// It has just failed. The command line has a moment to read its log, before a rollback removes it.
    Failing,
    /// It has failed. The text follows its name.
    Failed(Reason<CheckFailure>),
}

impl RolloutStatus {
    /// Whether the container does its work.
    pub fn works(&self) -> bool {
        matches!(self, Self::Resting | Self::Monitored | Self::Passed)
    }
}

/// What one `up` or `rollback` has made of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Version {
    /// Its number, from 1.
    pub number: u64,
    /// When it was stored, in seconds since 1970.
    pub at: u64,
    /// Who has sent the command. It is empty if an earlier release has stored the version.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// The git commit of the project's folder, with `-dirty` if that had changes. A rollback has that of the version
    /// which it brings back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The id of the blob with its services.
    pub blob: String,
    /// The first few services that it has changed, each with its image, or with `None` if it is gone.
    pub changes: BTreeMap<String, Option<String>>,
    /// The number of all such services.
    pub change_count: usize,
    /// What has changed in each of the first services, in a few words. It has no secrets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// The version that `rollback` has brought back.
    pub restores: Option<u64>,
    /// Why its update has failed.
    #[serde(flatten, with = "stored::failure")]
    pub failure: Option<Sentence>,
    /// The service whose update has failed so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_service: Option<String>,
    /// What has not gone back after that failure. It outlasts another try, which finds these services unchanged.
    #[serde(skip_serializing_if = "KeptServices::is_empty")]
    pub kept: KeptServices,
    /// Whether its deployment has succeeded; `None` until the controller has decided that.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "readable_outcome")]
    pub outcome: Option<StoredOutcome>,
    /// The failure of an earlier `up` of this version, if the last one has asked for less.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "readable_outcome")]
    pub earlier_failure: Option<StoredOutcome>,
    /// Whether the fleet has met the expectation of a failed deployment afterwards.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_recovered: bool,
    /// The project's revision at which the version was first seen to run well. No later failure counts against it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ran_well_at: Option<u64>,
}

impl Version {
    /// The commit with as many digits as people compare.
    pub fn short_commit(&self) -> Option<String> {
        const DIGITS: usize = 8;
        let commit = self.commit.as_deref()?;
        let suffix = if commit.ends_with("-dirty") { "-dirty" } else { "" };
        Some(commit.chars().take(DIGITS).chain(suffix.chars()).collect())
    }
}
