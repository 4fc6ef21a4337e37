//! The report that follows from a worker's state (pure).

use std::time::Duration;

use fleet_types::standby::{Contact, Direction, Inability, Standby, StandbyReport};
use tokio::time::Instant;

use super::descent::Descent;
use super::problems::Seat;
use super::state::{Role, State};

/// After a restart or a planned move, the standby host has at least this time to confirm a snapshot before it is late.
const FIRST_SNAPSHOT_MIN: Duration = Duration::from_secs(10);

impl State {
    /// `None` if this host has nothing to report.
    pub(super) fn report(&self, now: Instant) -> Option<StandbyReport> {
        let (record, contents) = (self.record.as_ref()?, self.contents.as_ref());
        let mut report = StandbyReport {
            id: record.id,
            revision: self.revision,
            live_epoch: self.live_epoch(),
            error: self.problems.shown(now),
            present_paths: self.present_paths.clone(),
            old_data: contents.map_or_default(|contents| contents.old_data.clone()),
            is_damaged: self.is_damaged,
            ..StandbyReport::default()
        };
        match self.role()? {
            Role::Active => self.report_as_active(record, &mut report, now),
            Role::Receiver => self.report_as_receiver(record, &mut report, now),
            Role::Unlisted if report.old_data.is_empty() && report.live_epoch.is_none() => {
                return None;
            }
            Role::Unlisted | Role::Released | Role::Ahead => {}
        }
        Some(report)
    }

    fn report_as_active(&self, record: &Standby, report: &mut StandbyReport, now: Instant) {
        let late_after = record.rule.late_after();
        report.is_open = self.is_open();
        report.lacking_part.clone_from(&self.lacking_part);
        report.is_late = if let Some(taken) = self.confirmed_by(Seat::Standby) {
            now >= taken.as_of + late_after
        } else {
            let is_overdue = now >= self.active_since + late_after.max(FIRST_SNAPSHOT_MIN);
            record.standby.is_none() || self.was_late || is_overdue
        };
        report.is_candidate_recent =
            self.confirmed_by(Seat::Candidate).is_some_and(|taken| now < taken.as_of + late_after);
        // The reporter never lets this number fall.
        report.disarmed = if self.fence.armed().is_some() { 0 } else { self.disarmed() };

        let has_failed = |since| now >= since + record.rule.after();
        report.inability = match (self.descent, self.failing_since) {
            (Descent::Older, _) => Some(Inability::Older),
            (_, Some(since)) if has_failed(since) => Some(Inability::Failed),
            (_, since) => since.map(|_| Inability::Failing),
        };
        if let Descent::Unproven(gap) = self.descent {
            report.gap = Some(gap);
        }
        let is_closed = if self.contents.is_some() { self.is_closed() } else { self.is_idle };
        report.closed_for = self.flushing().filter(|_| is_closed);

        report.copied.clone_from(&self.copied);
        // A failover would lose all of a new part that the standby host lacks, however old its data is.
        let converted = self.converted.filter(|awaited| {
            let adds_parts = record.conversion.as_ref().is_some_and(|conversion| {
                conversion.id == awaited.id && conversion.direction == Direction::In
            });
            !adds_parts || report.is_late || self.delivered(awaited.demand).is_some()
        });
        report.converted = converted.map(|awaited| awaited.id);
        report.flushed =
            self.flush.and_then(|flush| Some((flush.id, self.delivered(flush.demand)?)));
    }

    fn report_as_receiver(&self, record: &Standby, report: &mut StandbyReport, now: Instant) {
        let Some(monitor) = &self.monitor else { return };
        let newest = self.snapshots().into_iter().rfind(|snapshot| record.counts(*snapshot));
        report.has_snapshot = newest.is_some();
        report.generation = monitor.facts.generation;
        report.armed = monitor.facts.armed();
        report.contact = monitor.contact(record.rule.after(), now);
        report.has_lease_ended = monitor.has_lease_ended(record.rule.after(), now);
        report.scrubbed = self.scrubbed;
        if report.contact != Contact::Heard
            || record.switch.as_ref().is_some_and(|switch| switch.is_handover)
        {
            report.newest = newest.map(|snapshot| (snapshot, monitor.as_of_ms(snapshot)));
        }
    }
}
