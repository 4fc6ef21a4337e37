//! What the fleet does without a command: it scales, rebalances, heals, and runs jobs on a schedule.
//!
//! Times are seconds since 1970 on the leader's clock.

use std::collections::BTreeMap;

use crate::reasons::{Sentence, stored};
use serde::{Deserialize, Serialize};

/// The keys of a service that let the fleet act by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Upkeep {
    /// `x-autoscale`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// `x-rebalance`. With `None`, only copies that nobody can miss are moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalances: Option<bool>,
    /// `x-heal`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub heals: bool,
    /// `x-backup`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::backups::Rule>,
}

/// The number of copies follows the load. Each figure is what one copy should use on average.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Autoscale {
    /// Minimum number of copies.
    pub min: u32,
    /// Maximum number of copies.
    pub max: u32,
    /// Thousandths of a processor.
    pub millicpus: Option<u64>,
    /// The most that a copy can use of them.
    pub millicpus_max: Option<u64>,
    /// Bytes of memory.
    pub memory: Option<u64>,
    /// Open connections.
    pub connections: Option<u64>,
}

impl Autoscale {
    /// The allowed number of copies that is nearest to this one.
    pub fn bound(&self, copies: u32) -> u32 {
        copies.min(self.max).max(self.min)
    }
}

/// `x-cron`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cron {
    /// The fields of a crontab.
    pub schedule: String,
    /// A name such as `Europe/Berlin`.
    pub zone: String,
}

/// One run of a service with `x-cron`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRun {
    /// When it was ordered.
    pub at: u64,
    /// Whether its container was seen to start. No other is created then.
    pub has_begun: bool,
}

/// How a copy came to its host, or leaves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Move {
    /// Its host was lost or drained.
    Displaced,
    /// Rebalancing has begun to move it away at this time.
    Leaving(u64),
    /// Rebalancing has brought it here.
    Arrived(u64),
    /// It has stayed, because its successor did not work.
    Failed(u64),
}

/// What `x-heal` remembers of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Healing {
    /// Since when it is unhealthy.
    pub since: Option<u64>,
    /// How often it was replaced in a row.
    pub count: u32,
    /// When that last happened.
    pub at: u64,
}

/// What an administrator has said of the whole fleet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// Whether copies move to even the hosts out.
    pub rebalances: bool,
    /// Whether `up` is refused if a variable would lose its value. `None` in a command leaves this as it is. In the record
    /// it means that nobody has chosen, and `up` is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guards_variables: Option<bool>,
}

impl Default for Options {
    fn default() -> Self {
        Self { rebalances: true, guards_variables: None }
    }
}

/// What the fleet has done for a project by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Journal {
    /// The latest decisions, the oldest first.
    pub entries: Vec<Entry>,
    /// How far each service with `x-cron` is.
    pub schedules: BTreeMap<String, Bookmark>,
    /// The container that was last the primary of each service with `x-primary`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub primaries: BTreeMap<String, String>,
    /// When each of them has taken over from another copy. The first primary of a service has no entry.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub takeovers: BTreeMap<String, u64>,
    /// Until when the copy with the newest data runs alone, for each service that starts from a standstill.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub head_starts: BTreeMap<String, u64>,
}

/// A decision with its reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// Its number, from 1.
    pub number: u64,
    /// When it was made.
    pub at: u64,
    /// What happens, such as `scale_up`.
    pub action: String,
    /// The service; empty if it concerns no single one.
    pub service: String,
    /// The container, service or volume.
    pub name: String,
    /// Where it happens; empty if that is no single host.
    pub host: String,
    /// Why.
    #[serde(flatten, with = "stored::reason")]
    pub reason: Sentence,
}

/// How far a schedule is. It is stored before the run is, so no leader can repeat one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bookmark {
    /// The schedule; `None` while the service is stopped.
    pub cron: Option<Cron>,
    /// All times up to this one were run or skipped.
    pub until: u64,
    /// The number of the last run.
    pub number: u32,
    /// Why there was no run for an hour or more, although one was due. The next run clears this.
    pub stall: Option<String>,
}

impl Journal {
    /// Maximum number of entries, and of those of one service. A frequent job pushes out no others.
    const ENTRIES_MAX: usize = 300;
    const OF_A_SERVICE_MAX: usize = 50;

    /// Adds an entry, and gives it its number.
    pub fn add(&mut self, entry: Entry) {
        let number = self.entries.last().map_or(0, |last| last.number) + 1;
        let is_alike = |other: &Entry| other.service == entry.service;
        if self.entries.iter().filter(|other| is_alike(other)).count() >= Self::OF_A_SERVICE_MAX {
            self.entries.remove(self.entries.iter().position(is_alike).unwrap_or(0));
        } else if self.entries.len() >= Self::ENTRIES_MAX {
            self.entries.remove(0);
        }
        self.entries.push(Entry { number, ..entry });
    }
}
