//! The rules for the data. They use what the Engines have run, what the clients have written, and the failovers that the
//! cluster has announced, but no code of the scheduler.
//!
//! - **Clients never reach containers with data on two hosts at once.**
//! - **A container finds every earlier write**, unless a failover from that write's host has announced its loss. So a planned
//!   move and a conversion lose nothing, and no container starts on empty or stale data.
//! - **Without a confirmation, a failover loses only the last `max_loss`** of the time in which the old host has served.
//!   If the agent of a host that is cut off is down at its deadline, or hasn't saved it, it stops the project late.
//! - **A lost write never comes back, and is among the old data of its host**, unless that host has lost its disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use fleet_types::standby::{Failover, Part};
use host::simulated::{Files, Run};
use tokio::time::Instant;

use super::super::wall_clock;

/// A write that a host has acknowledged.
pub(super) struct Write {
    pub number: u32,
    pub at: Instant,
    pub host: String,
    pub parts: BTreeSet<Part>,
}

#[derive(Default)]
pub(super) struct History {
    /// In the order of their times.
    pub writes: Vec<Write>,
    pub failovers: Vec<Failover>,
    /// The hosts whose loss the operator has confirmed.
    pub confirmed: BTreeSet<String>,
    /// The host that has lost its disk or was set back, and the time at which its power was cut.
    pub lost_disk: Option<(String, Instant)>,
    /// The host whose data is older than the standby's, so that no confirmation is needed.
    pub may_fail_over_from: Option<String>,
    /// The restarts of agents on hosts that were cut off, each until the new agent must have stopped the project.
    pub restarts: Vec<(String, RangeInclusive<Instant>)>,
}

pub(super) struct Oracle<'a> {
    /// The runs with data, in the order of their starts.
    pub runs: &'a [Run],
    pub history: &'a History,
    pub max_loss: Option<Duration>,
    pub began: Instant,
}

/// The writes that are lost, by part and number.
type Losses<'a> = BTreeMap<(&'a Part, u32), &'a Write>;

/// When clients have last reached a container; `None` if they still do.
fn served_until(run: &Run) -> Option<Instant> {
    run.ended.map(|(end, _)| end).into_iter().chain(run.leased_until).min()
}

impl Oracle<'_> {
    /// Returns the number of lost writes. `old_data` is that of each host, if all have come back.
    pub(super) fn check(
        &self,
        old_data: Option<&BTreeMap<String, Vec<Files>>>,
    ) -> Result<usize, String> {
        self.check_overlaps()?;
        self.check_confirmations()?;
        let losses = self.check_starts()?;

        let Some(old_data) = old_data else { return Ok(losses.len()) };
        for ((part, number), write) in &losses {
            if self
                .history
                .lost_disk
                .as_ref()
                .is_some_and(|(host, at)| *host == write.host && write.at <= *at)
            {
                continue;
            }
            let mut kept = old_data[&write.host].iter().filter_map(|files| files.get(part));
            if !kept.any(|writes| writes.contains(number)) {
                return Err(format!("{} is lost, and no old data has it", self.name(write, part)));
            }
        }
        Ok(losses.len())
    }

    fn check_overlaps(&self) -> Result<(), String> {
        for (at, later) in self.runs.iter().enumerate() {
            let mut elsewhere = self.runs[..at].iter().filter(|run| run.host != later.host);
            let overlap =
                elsewhere.find(|run| served_until(run).is_none_or(|end| end > later.started));
            if let Some(earlier) = overlap {
                let (earlier, later) = (self.describe(earlier), self.describe(later));
                return Err(format!("clients have reached two hosts: {earlier} and {later}"));
            }
        }
        Ok(())
    }

    fn check_confirmations(&self) -> Result<(), String> {
        for failover in &self.history.failovers {
            let is_allowed = if failover.was_confirmed {
                self.history.confirmed.contains(&failover.from)
            } else {
                self.max_loss.is_some()
                    || self.history.may_fail_over_from.as_ref() == Some(&failover.from)
                        && self.history.failovers.last() == Some(failover)
            };
            if !is_allowed {
                return Err(format!("nobody has confirmed {failover:?}"));
            }
        }
        Ok(())
    }

    /// Compares what each run has found with the writes before it.
    fn check_starts(&self) -> Result<Losses<'_>, String> {
        let mut losses = Losses::new();
        for run in self.runs {
            for part in run.files.keys() {
                self.check_start(run, part, &mut losses)?;
            }
        }
        Ok(losses)
    }

    fn check_start<'a>(
        &'a self,
        run: &Run,
        part: &'a Part,
        losses: &mut Losses<'a>,
    ) -> Result<(), String> {
        let found = &run.files[part];
        let earlier = self.history.writes.iter().take_while(|write| write.at < run.started);
        for write in earlier.filter(|write| write.parts.contains(part)) {
            let was_lost = losses.contains_key(&(part, write.number));
            let fault = match (found.contains(&write.number), was_lost) {
                (true, false) | (false, true) => continue,
                (true, true) => Some("has stale data with the lost"),
                (false, false) => self.forbids_loss(write, run),
            };
            if let Some(fault) = fault {
                return Err(format!("{} {fault} {}", self.describe(run), self.name(write, part)));
            }
            losses.insert((part, write.number), write);
        }
        Ok(())
    }

    /// Says why this run must not lack this write, if that is so.
    fn forbids_loss(&self, write: &Write, run: &Run) -> Option<&'static str> {
        let written = wall_clock::reading(write.at);
        let period = written.as_secs()..=wall_clock::reading(run.started).as_secs();
        let mut failovers = self.history.failovers.iter();
        let Some(failover) =
            failovers.find(|own| own.from == write.host && period.contains(&own.at))
        else {
            return Some("lacks, without a failover, the");
        };
        if written < Duration::from_millis(failover.as_of_ms) {
            return Some("lacks, although the failover names a later time, the");
        }
        if failover.was_confirmed || self.max_loss.is_none() {
            return None;
        }

        let served = self.runs.iter().filter(|own| {
            own.host == write.host && wall_clock::reading(own.started).as_secs() <= failover.at
        });
        let last_served = served.filter_map(served_until).max().unwrap_or(write.at);
        let mut restarts = self.history.restarts.iter();
        let restart =
            restarts.find(|(host, time)| *host == write.host && time.contains(&last_served));
        let last_guarded = restart.map_or(last_served, |(_, time)| *time.start());

        let is_recent = self.max_loss.is_some_and(|most| write.at + most >= last_guarded);
        (!is_recent).then_some("has lost more than max_loss: it lacks the")
    }

    fn seconds(&self, at: Instant) -> f64 {
        (at - self.began).as_secs_f64()
    }

    fn name(&self, write: &Write, part: &Part) -> String {
        format!("write to {part} on {} at {:.3}", write.host, self.seconds(write.at))
    }

    pub(super) fn describe(&self, run: &Run) -> String {
        let end = run.ended.map(|(at, _)| format!(" to {:.3}", self.seconds(at)));
        let start = self.seconds(run.started);
        format!("{} on {} (from {start:.3}{})", run.instance, run.host, end.unwrap_or_default())
    }
}
