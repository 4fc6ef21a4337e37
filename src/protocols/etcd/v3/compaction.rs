//! Compaction, and the sweep that removes the compacted versions in batches.
//!
//! The sweep visits the versions since the previous compaction. Each one makes the older versions of its
//! key needless, so keys that haven't changed cost nothing. All events of the compacted revision itself
//! stay, because a watch may start there.

use std::time::Duration;

use base::model::ClusterTime;
use base::space::RowChange;
use etcd_proto::Error;
use serde::{Deserialize, Serialize};

use crate::row::version_name;
use crate::{Keyspace, Position};

/// The versions that one operation visits. They take a few milliseconds.
const SWEEP_VERSIONS: usize = 2048;
/// How long the history stays for a server that reads the large results of a write from it.
const HOLD: Duration = Duration::from_secs(3);

/// How far the removal has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sweep {
    /// The compaction of the last sweep that has ended.
    finished: i64,
    /// No version is missing for a read at this revision or later.
    floor: i64,
    running: Option<Run>,
    /// The next sweep doesn't start before this time.
    hold: Option<ClusterTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    target: i64,
    next: Position,
    /// Later holds don't move this time, because their reads are at the target or above it.
    start: ClusterTime,
}

impl Sweep {
    /// Visits all versions again, and ends the reads that began in the replaced keyspace.
    pub(crate) fn after_restore(compacted: i64) -> Self {
        Self { floor: compacted.max(0), ..Self::default() }
    }

    pub(crate) fn is_within(&self, compacted: i64) -> bool {
        let target = self.running.map_or(self.floor, |run| run.target);
        [0, self.finished, self.floor, target, compacted.max(0)].is_sorted()
    }
}

impl Keyspace {
    /// The last compaction whose versions are all removed.
    pub fn swept(&self) -> i64 {
        self.state.sweep.finished
    }

    /// Fails if a read that has begun at `position` can't continue.
    pub(crate) fn check_retained(&self, position: Position) -> Result<(), Error> {
        if position.revision > self.state.sweep.floor { Ok(()) } else { Err(Error::Compacted) }
    }

    pub(crate) fn compact(
        &mut self,
        revision: i64,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Result<(), Error> {
        self.check_writable()?;
        if revision <= self.compacted() {
            return Err(Error::Compacted);
        }
        if revision > self.revision() {
            return Err(Error::FutureRev);
        }
        self.spare_unread(revision);
        self.state.compacted = revision;
        self.schedule_sweep(now);
        self.save_state(changes);
        Ok(())
    }

    /// Keeps later compactions from removing anything for a moment.
    pub(crate) fn hold_history(&mut self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        self.state.sweep.hold = Some(now.after(HOLD));
        self.save_state(changes);
    }

    pub(crate) fn is_sweep_due(&self, now: ClusterTime) -> bool {
        let Sweep { finished, running, hold, .. } = self.state.sweep;
        hold.is_some_and(|until| until <= now)
            || running.map_or(finished < self.compacted(), |run| run.start <= now)
    }

    fn schedule_sweep(&mut self, now: ClusterTime) {
        let (target, sweep) = (self.state.compacted, &mut self.state.sweep);
        sweep.hold.take_if(|until| *until <= now);
        if sweep.running.is_none() && sweep.finished < target {
            let next = Position::first_of(sweep.finished);
            sweep.running = Some(Run { target, next, start: sweep.hold.unwrap_or_default() });
        }
    }

    /// Removes one batch. The caller saves the state.
    pub(crate) fn sweep(&mut self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        self.schedule_sweep(now);
        let Some(mut run) = self.state.sweep.running.take_if(|run| run.start <= now) else {
            return;
        };
        let compacted =
            self.versions_from(run.next).take_while(|version| version.revision() <= run.target);
        let batch: Vec<_> = compacted.take(SWEEP_VERSIONS).cloned().collect();
        for version in &batch {
            run.next = version.position().next();
            let limit = if version.is_tombstone() { run.next } else { version.position() };
            let limit = limit.min(Position::first_of(run.target));
            while let Some(removed) = self.history.remove_oldest(version.key(), limit) {
                changes.push((version_name(removed), None));
            }
        }
        self.state.sweep.floor = run.target;
        if batch.len() < SWEEP_VERSIONS {
            self.state.sweep.finished = run.target;
        } else {
            self.state.sweep.running = Some(run);
        }
    }
}
