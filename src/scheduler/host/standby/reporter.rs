//! Writes a worker's report. Each write is a compare-and-set that gives it a new version, so no earlier write can follow it.

use std::time::Duration;

use base::time;
use client::{Collection, Operation, StoreError, Stored};
use fleet_types::keys;
use fleet_types::limits::RETRY_PAUSE;
use fleet_types::standby::StandbyReport;
use tokio::time::{sleep, timeout};

use super::state::State;
use super::worker::Worker;
use crate::store;

/// How often the report is made anew although nothing has happened. The contact and the lateness follow from the time.
const TICK: Duration = Duration::from_millis(500);
/// How often a host looks whether the store still has its report. A restore takes that back.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(30);
/// How long one read and one write may take.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);

impl Worker {
    /// Returns when the record is gone, the data is closed, and the store has no report of it.
    pub(super) async fn keep_reporting(&self) {
        let name = self.read(|state| state.machine.name.clone());
        let reports = store::records_of(&self.client, keys::STANDBY_REPORT, &name);

        // Whether a write of this agent or of an earlier one may still be on its way.
        let mut is_uncertain = true;
        loop {
            self.until(|state| state.is_current).await;
            match timeout(ATTEMPT_MAX, self.synchronize(&reports, &mut is_uncertain)).await {
                Ok(Ok(stored)) if stored.is_none() && self.read(has_ended) => return,
                Ok(Ok(stored)) => self.wait_for_difference(stored.as_ref()).await,
                failed => {
                    tracing::debug!(?failed, "cannot report on x-standby; trying again");
                    sleep(RETRY_PAUSE + time::jitter(RETRY_PAUSE, 1, time::random())).await;
                }
            }
        }
    }

    async fn wait_for_difference(&self, stored: Option<&StandbyReport>) {
        let compare_at = time::now() + COMPARISON_INTERVAL;
        let monitor = self.read(monitored_epoch);
        loop {
            // A new monitor confirms nothing until it knows what the store has.
            let differs = self.until(|state| {
                has_ended(state)
                    || monitored_epoch(state) != monitor
                    || wanted(state, stored).as_ref() != stored
            });
            if stored.is_none() {
                return differs.await;
            }
            if timeout(TICK, differs).await.is_ok() || time::now() >= compare_at {
                return;
            }
        }
    }

    /// Returns the report that the store has afterwards.
    async fn synchronize(
        &self,
        reports: &Collection<StandbyReport>,
        is_uncertain: &mut bool,
    ) -> Result<Option<StandbyReport>, StoreError> {
        let project = &self.dataset.project;
        let read = reports.get(project).await?;
        let own = read.as_ref().map(|read| &read.value).filter(|own| own.id == self.dataset.id);
        let has_inherited = self.read(|state| state.has_inherited);

        // The first write repeats the earlier agent's report, so that this one knows its last word.
        let report =
            if has_inherited { self.read(|state| wanted(state, own)) } else { own.cloned() };
        if report.as_ref() != own || *is_uncertain && report.is_some() {
            self.change(|state| {
                if let (Some(monitor), Some(report)) = (&mut state.monitor, &report) {
                    monitor.note_writing(report);
                }
            });
            *is_uncertain = true;
            let operation = self.operation(reports, read.as_ref(), report.as_ref());
            if !self.client.transact([operation]).await?.is_applied() {
                return Err(StoreError::Contended);
            }
        }
        *is_uncertain = false;

        self.change(|state| {
            if let Some(report) = &report {
                note_stored(state, report);
            }
            state.has_inherited = true;
        });
        Ok(report)
    }

    fn operation(
        &self,
        reports: &Collection<StandbyReport>,
        read: Option<&Stored<StandbyReport>>,
        report: Option<&StandbyReport>,
    ) -> Operation {
        let project = &self.dataset.project;
        match (report, read) {
            (Some(report), _) => reports.save(project, read, report).with_new_version(),
            (None, Some(read)) => reports.remove_unchanged(project, read),
            (None, None) => reports.expect(project, None),
        }
    }
}

fn has_ended(state: &State) -> bool {
    state.is_current && state.record.is_none() && state.contents.is_some() && state.is_closed()
}

fn monitored_epoch(state: &State) -> Option<u64> {
    state.monitor.as_ref().map(|monitor| monitor.facts.epoch)
}

/// What the store should have in the place of `stored`.
fn wanted(state: &State, stored: Option<&StandbyReport>) -> Option<StandbyReport> {
    if state.record.is_some() && !state.is_reportable {
        return stored.cloned();
    }

    let mut report = state.report(time::now())?;
    if let Some(stored) = stored {
        report.disarmed = report.disarmed.max(stored.disarmed);
        // A restarted agent has not yet carried out anything, but the earlier one has.
        if report.revision == 0 {
            report.revision = stored.revision;
        }
    }
    Some(report)
}

fn note_stored(state: &mut State, report: &StandbyReport) {
    if !state.has_inherited {
        state.copied.clone_from(&report.copied);
        if report.live_epoch.is_some() && state.was_late {
            state.was_late = report.is_late;
        }
    }
    state.fence.note_disarmed(report.disarmed);
    if let Some(monitor) = &mut state.monitor {
        monitor.note_stored(report);
    }
}
