//! The steps of a turn: each row at each data size and load. They are the same for every system.

use crate::figures::{trimmed, whole};
use crate::rows::{Pace, Row, SERVICE_INSTANCES, Workload};

/// The size of the data set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// Keys in the data set.
    pub(crate) keys: u32,
    /// Instances in the catalog, in services of [`SERVICE_INSTANCES`].
    pub(crate) instances: u32,
}

/// One measurement.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// The row that is measured.
    pub(crate) row: Row,
    /// The load, as a share of the system's peak rate. `None` in the closed loop.
    pub(crate) share: Option<f64>,
    /// The index of the data size.
    pub(crate) stage: usize,
    /// The size as text for the table, if there are several sizes.
    pub(crate) size: Option<String>,
}

impl Size {
    /// Services in the catalog.
    pub(crate) fn services(self) -> u32 {
        self.instances / SERVICE_INSTANCES
    }

    /// The count that this workload depends on, and its unit.
    fn count_for(self, workload: Workload) -> (u32, &'static str) {
        match workload {
            Workload::Put(_) | Workload::Get(_) => (self.keys, "keys"),
            Workload::Srv => (self.instances, "instances in all"),
        }
    }
}

impl Step {
    /// Its name in the table.
    pub(crate) fn title(&self) -> String {
        let size = self.size.iter().map(|size| format!("; {size}"));
        self.without_size() + &size.collect::<String>()
    }

    /// Its name without the size.
    pub(crate) fn without_size(&self) -> String {
        let share = self.share.map(|share| format!(" at {} % of the own peak", percent(share)));
        self.row.title.to_owned() + &share.unwrap_or_default()
    }

    /// Its name without the load. Steps with the same name form one curve of the plot.
    pub(crate) fn curve(&self) -> String {
        Self { share: None, ..self.clone() }.title()
    }
}

/// The sizes through which the data grows. The shorter list repeats its last number.
///
/// # Panics
/// If a list is empty, which the validation of the options prevents.
pub(crate) fn sizes(keys: &[u32], instances: &[u32]) -> Vec<Size> {
    let at = |list: &[u32], stage: usize| list[stage.min(list.len() - 1)];
    let stages = 0..keys.len().max(instances.len());
    stages.map(|stage| Size { keys: at(keys, stage), instances: at(instances, stage) }).collect()
}

/// Lists every row at each size that it depends on. An open-loop row is listed once for each share.
pub(crate) fn steps(rows: &[Row], shares: &[f64], sizes: &[Size]) -> Vec<Step> {
    let mut steps = Vec::new();
    for (stage, size) in sizes.iter().enumerate() {
        let before = stage.checked_sub(1).map(|before| sizes[before]);
        for row in rows {
            let (count, what) = size.count_for(row.workload);
            if before.is_some_and(|before| before.count_for(row.workload).0 == count) {
                continue; // The data that this row depends on did not grow.
            }
            let grows = sizes.iter().any(|other| other.count_for(row.workload).0 != count);
            let size = grows.then(|| format!("{} {what}", whole(count)));
            let step = Step { row: *row, share: None, stage, size };
            match row.pace {
                Pace::Closed => steps.push(step),
                Pace::Open => {
                    let at = |share: &f64| Step { share: Some(*share), ..step.clone() };
                    steps.extend(shares.iter().map(at));
                }
            }
        }
    }
    steps
}

/// Formats a share as a percentage, without trailing zeros.
fn percent(share: f64) -> String {
    trimmed(share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::ROWS;

    fn titles(rows: &[&str], shares: &[f64], sizes: &[Size]) -> Vec<String> {
        let rows = rows.iter().map(|name| *ROWS.iter().find(|row| row.name == *name).unwrap());
        let steps = steps(&rows.collect::<Vec<_>>(), shares, sizes);
        steps.iter().map(Step::title).collect()
    }

    #[test]
    fn an_open_row_is_measured_at_every_share() {
        assert_eq!(
            titles(&["put-64", "put-open"], &[0.1, 0.925], &sizes(&[9], &[10])),
            [
                "PUT 128 B, 64 connections",
                "PUT 128 B at 10 % of the own peak",
                "PUT 128 B at 92.5 % of the own peak"
            ]
        );
    }

    #[test]
    fn a_row_runs_again_when_what_it_depends_on_grew() {
        assert_eq!(
            titles(&["put-1", "dns-srv"], &[], &sizes(&[1_000, 2_000, 3_000], &[10, 100])),
            [
                "PUT 128 B, 1 connection; 1,000 keys",
                "DNS SRV of 10 instances, 64 UDP sockets; 10 instances in all",
                "PUT 128 B, 1 connection; 2,000 keys",
                "DNS SRV of 10 instances, 64 UDP sockets; 100 instances in all",
                "PUT 128 B, 1 connection; 3,000 keys",
            ]
        );
        let one = titles(&["put-1", "dns-srv"], &[], &sizes(&[1_000, 2_000], &[10]));
        assert_eq!(one[1], "DNS SRV of 10 instances, 64 UDP sockets");
        assert_eq!(one.len(), 3);
    }

    #[test]
    fn a_curve_is_named_without_its_shares() {
        let rows = [*ROWS.iter().find(|row| row.name == "get-open").unwrap()];
        let steps = steps(&rows, &[0.5], &sizes(&[1, 200], &[10]));
        assert_eq!(steps[1].curve(), "GET; 200 keys");
        assert_eq!(steps[1].without_size(), "GET at 50 % of the own peak");
    }

    #[test]
    fn percentages_have_no_trailing_zeros() {
        assert_eq!([0.5, 1.0, 3.0, 0.025, 0.001].map(percent), ["50", "100", "300", "2.5", "0.1"]);
    }
}
