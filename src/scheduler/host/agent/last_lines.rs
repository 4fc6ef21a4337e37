//! Adds the end of its log to the report on a container that has failed its rollout check, because a rollback removes both.

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::{RolloutStatus, Status};
use tokio::time::timeout;

use crate::runtime::Runtime;

/// How long the comparison of containers waits for a log.
const READ_MAX: Duration = Duration::from_millis(500);
/// Maximum number of lines, and their maximum length in characters.
const LINES_MAX: usize = 10;
const LINE_CHARS_MAX: usize = 300;

/// The lines of each container that has failed, by its id.
#[derive(Default)]
pub(super) struct LastLines(BTreeMap<String, Vec<String>>);

impl LastLines {
    /// Adds them for one container of each project. Each call reads at most one log.
    pub(super) async fn add(
        &mut self,
        runtime: &impl Runtime,
        statuses: &mut BTreeMap<String, Status>,
    ) {
        let (mut known, mut has_read) = (std::mem::take(&mut self.0), false);
        for status in statuses.values_mut() {
            let mut reports = status.reports.values_mut().filter(|report| !report.id.is_empty());
            let failed = reports.find(|report| {
                matches!(report.rollout_status, Some((_, RolloutStatus::Failed(_))))
            });
            let Some(report) = failed else { continue };
            report.last_lines = match known.remove(&report.id) {
                Some(lines) => lines,
                None if std::mem::replace(&mut has_read, true) => continue,
                None => {
                    let read = timeout(READ_MAX, runtime.last_lines(&report.id, LINES_MAX)).await;
                    let lines = read.unwrap_or_default().into_iter().take(LINES_MAX);
                    lines.map(|line| line.chars().take(LINE_CHARS_MAX).collect()).collect()
                }
            };
            self.0.insert(report.id.clone(), report.last_lines.clone());
        }
    }
}
