//! The table of a comparison through one protocol: a line for each figure, a column for each system.

use crate::cluster::System;
use crate::figures::{Spread, per, short, spread};
use crate::load::Sample;
use crate::options::{Options, Target};
use crate::rows::Row;
use crate::sync_limit::{self, SyncLimits};
use crate::{log, machine, processors};

/// The results of one system in all runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Figures(Vec<Figure>);

#[derive(Clone, Debug)]
struct Figure {
    title: String,
    value: f64,
    is_client_limited: bool,
}

impl Figures {
    /// Adds a result, and prints it as progress.
    pub(crate) fn record(&mut self, title: &str, value: f64) {
        self.push(Figure { title: title.to_owned(), value, is_client_limited: false });
    }

    /// Adds the rate of the requests that `what` names, and their processor time.
    pub(crate) fn record_rate(&mut self, what: &str, sample: &Sample) {
        let Sample { rate, busy, is_client_limited, .. } = *sample;
        self.push(Figure { title: format!("{what}: a second"), value: rate, is_client_limited });
        self.record(&format!("{what}: servers' CPU µs for one"), busy.servers / rate * 1e6);
        self.record(&format!("{what}: client's CPU µs for one"), busy.client / rate * 1e6);
        self.record("processors that other programs used", busy.others);
    }

    /// Adds the same for a row, with its latency and its share of the disk's limit.
    pub(crate) fn record_row(&mut self, row: Row, sample: &Sample, limits: &SyncLimits) {
        let what = row.title;
        self.record_rate(what, sample);
        self.record(&format!("{what}: p99 ms"), sample.p99);
        if let Some(Spread { median: limit, .. }) = limits.of(row) {
            self.record(&format!("{what}: the disk's limit a second"), limit);
            self.record(&format!("{what}: % of that limit"), 100.0 * per(sample.rate, limit));
        }
    }

    fn push(&mut self, figure: Figure) {
        log(&format!("  {}: {}", figure.title, short(figure.value)));
        self.0.push(figure);
    }

    fn runs(&self, title: &str) -> impl Iterator<Item = &Figure> {
        self.0.iter().filter(move |figure| figure.title == title)
    }

    fn spread(&self, title: &str) -> Option<Spread> {
        spread(self.runs(title).map(|figure| figure.value))
    }

    fn cell(&self, title: &str) -> Option<String> {
        let Spread { median, min, max } = self.spread(title)?;
        let mark = processors::mark(self.runs(title).map(|figure| figure.is_client_limited));
        Some(format!("{} ({} to {}){mark}", short(median), short(min), short(max)))
    }
}

/// The machine, the versions and the table.
pub(crate) async fn report(
    options: &Options,
    systems: &[System],
    results: &[Figures],
) -> anyhow::Result<String> {
    let mut lines =
        vec![format!("{}, {}", machine::describe(), machine::file_system(&options.data)?)];
    for system in systems {
        lines.push(format!("{}: {}", system.name, system.version().await?));
    }
    let names: Vec<_> = systems.iter().map(|system| system.name).collect();
    let goal = if options.target == Target::Leader { "the leader" } else { "all members" };
    lines.push(format!("The connections go to {goal}.\n\n{}\n", table(&names, results)));
    lines.extend([processors::LEGEND, sync_limit::LEGEND].map(str::to_owned));
    Ok(lines.join("\n"))
}

/// The median and the range of each figure, and the ratios of the first system to the others.
fn table(names: &[&str], results: &[Figures]) -> String {
    let mut columns: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
    columns.extend(names.iter().skip(1).map(|name| format!("{} / {name}", names[0])));
    let mut lines =
        vec![format!("| | {} |", columns.join(" | ")), "|---".repeat(columns.len() + 1) + "|"];
    for Figure { title, .. } in results.iter().flat_map(|figures| &figures.0) {
        let cells = results.iter().map(|figures| figures.cell(title));
        let ratios = results.iter().skip(1).map(|other| {
            Some(short(per(results[0].spread(title)?.median, other.spread(title)?.median)))
        });
        let cells: Vec<_> = cells.chain(ratios).map(|cell| cell.unwrap_or("–".into())).collect();
        let line = format!("| {title} | {} |", cells.join(" | "));
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_has_one_line_and_a_ratio_only_if_both_systems_have_it() {
        let mut ours = Figures::default();
        ours.record("puts", 500.0);
        ours.record("own", 100.0);
        ours.record("puts", 700.0);
        let mut etcd = Figures::default();
        etcd.record("puts", 200.0);
        assert_eq!(
            table(&["ours", "etcd"], &[ours, etcd]),
            "| | ours | etcd | ours / etcd |\n|---|---|---|---|\n\
             | puts | 600 (500 to 700) | 200 (200 to 200) | 3.00 |\n| own | 100 (100 to 100) | – | – |"
        );
    }

    #[test]
    fn a_row_has_its_mark_its_costs_and_its_share_of_the_disk() {
        let busy = processors::Processors { client: 0.8, servers: 1.2, others: 0.0 };
        let sample = Sample { rate: 2_000.0, busy, is_client_limited: true, ..Sample::default() };
        let mut ours = Figures::default();
        ours.record_row(crate::rows::PUT_1, &sample, &SyncLimits(vec![("put-1", 8_000.0)]));
        let text = table(&["ours"], &[ours]);
        for part in [
            "a second | 2,000 (2,000 to 2,000) † |",
            "servers' CPU µs for one | 600 (",
            "client's CPU µs for one | 400 (",
            "% of that limit | 25.0 (",
        ] {
            assert!(text.contains(part), "{part}\n{text}");
        }
    }
}
