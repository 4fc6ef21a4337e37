//! The measurements of one system in one run, and the table of all runs.

use anyhow::Context as _;
use tokio::time::{Instant, sleep};

use super::{lists, watchers};
use crate::cluster::{Cluster, System};
use crate::figures::{per, short, spread, whole};
use crate::load::{self, Plan, Sample};
use crate::options::{Options, Target};
use crate::rows::ROWS;
use crate::steps::Size;
use crate::{data, log, machine, run};

/// Bytes of a value of the data set.
const VALUE_BYTES: usize = 256;
/// Puts a second beside the lists. They follow a schedule, so a stall counts for every put that it delays.
const PUT_RATE: f64 = 200.0;

/// Results with their titles.
type Figures = Vec<(String, f64)>;

/// Measures the systems in turn, and returns the table.
pub(crate) async fn compare(options: &Options) -> anyhow::Result<String> {
    let systems = options.systems()?;
    let mut results = vec![Figures::new(); systems.len()];
    for run in 1..=options.runs {
        for (system, figures) in systems.iter().zip(&mut results) {
            let title = format!("run {run} of {}, {}", options.runs, system.name);
            log(&title);
            let dir = options.data.join(system.name);
            let cluster = Cluster::start(system, &dir).await?;
            Turn { cluster, system, options, figures }.measure().await.context(title)?;
            run::remove_data(&dir)?;
        }
    }
    let mut lines =
        vec![format!("{}, {}", machine::describe(), machine::file_system(&options.data)?)];
    for system in &systems {
        lines.push(format!("{}: {}", system.name, system.version().await?));
    }
    let names: Vec<_> = systems.iter().map(|system| system.name).collect();
    Ok(format!("{}\n\n{}", lines.join("\n"), table(&names, &results)))
}

struct Turn<'a> {
    cluster: Cluster,
    system: &'a System,
    options: &'a Options,
    figures: &'a mut Figures,
}

impl Turn<'_> {
    fn record(&mut self, title: &str, value: f64) {
        log(&format!("  {title}: {}", short(value)));
        self.figures.push((title.to_owned(), value));
    }

    fn size(&self) -> Size {
        Size { keys: self.options.keys.last().copied().unwrap_or(1), instances: 0 }
    }

    async fn measure(mut self) -> anyhow::Result<()> {
        data::grow(&self.cluster, Size::default(), self.size(), VALUE_BYTES).await?;
        sleep(self.options.settle()).await;
        let (heap, cache) = self.cluster.heap_and_file_cache()?;
        let keys = whole(self.size().keys);
        self.record(&format!("MiB of a server with {keys} keys of {VALUE_BYTES} B"), heap + cache);
        self.record("of these, file cache", cache);

        let Options { watchers, watch_connections, .. } = *self.options;
        let (apis, leader) = (self.cluster.apis(), self.cluster.leader().await?);
        let millis =
            watchers::wake(&apis, leader, watchers as usize, watch_connections as usize).await?;
        self.record(&format!("ms until {} watchers have an event", whole(watchers)), millis);

        self.measure_rate("get", "linearizable ranges").await?;
        self.measure_lists().await?;
        self.measure_rate("put-64", "puts").await?;
        self.cluster.check_alive()?;
        self.cluster.stop().await
    }

    async fn measure_rate(&mut self, row: &str, what: &str) -> anyhow::Result<()> {
        let sample = self.drive(row, None).await?;
        self.record(&format!("{what} a second, 64 connections"), sample.rate);
        self.record(
            &format!("µs of the servers' processors for one of the {what}"),
            sample.servers.cpu * 1e6,
        );
        self.record(
            &format!("µs of the client's processor for one of the {what}"),
            sample.client.cpu * 1e6,
        );
        Ok(())
    }

    async fn measure_lists(&mut self) -> anyhow::Result<()> {
        let (apis, keys) = (self.cluster.apis(), self.options.listed.min(self.size().keys));
        let end = Instant::now() + self.options.warmup() + self.options.seconds();
        let (rate, puts, renewal) = tokio::try_join!(
            lists::list_until(apis.clone(), keys, end),
            self.drive("put-64", Some(PUT_RATE)),
            lists::hold_leases(if self.system.is_portolan { &apis } else { &[] }, end),
        )?;
        self.record(&format!("lists of {} keys a second, ten clients", whole(keys)), rate);
        self.record("meanwhile, ms of a put, p99", puts.p99);
        if self.system.is_portolan {
            self.record(
                "meanwhile, ms of the slowest renewal of a host's lease; none ended",
                renewal,
            );
        }
        let peak = self.cluster.memory()?.iter().map(|memory| memory.peak).fold(0.0, f64::max);
        self.record("highest resident MiB of a server until then", peak);
        Ok(())
    }

    async fn drive(&self, name: &str, rate: Option<f64>) -> anyhow::Result<Sample> {
        let row = *ROWS.iter().find(|row| row.name == name).context("no such row")?;
        let (warmup, measured) = (self.options.warmup(), self.options.seconds());
        let apis = match self.options.target {
            Target::Leader => vec![self.cluster.leader().await?],
            Target::All => self.cluster.apis(),
        };
        let sample = load::drive(
            row,
            &apis,
            &self.cluster,
            Plan { warmup, measured, size: self.size(), rate },
        )
        .await?;
        if !sample.is_valid() {
            log(&format!("*** {name} IS INVALID: {:?} ***", sample.errors));
            return Ok(Sample { rate: f64::NAN, p99: f64::NAN, ..sample });
        }
        Ok(sample)
    }
}

/// The median and the range of each figure, and the ratio of the first system to the last.
fn table(names: &[&str], results: &[Figures]) -> String {
    let mut lines =
        vec![format!("| | {} | ratio |", names.join(" | ")), "|---".repeat(names.len() + 2) + "|"];
    for (title, _) in results.iter().flatten() {
        let of = |figures: &Figures| {
            spread(figures.iter().filter(|one| one.0 == *title).map(|one| one.1))
        };
        let spreads: Vec<_> = results.iter().map(of).collect();
        let cells = spreads.iter().map(|runs| {
            runs.map(|runs| {
                format!("{} ({} to {})", short(runs.median), short(runs.min), short(runs.max))
            })
        });
        let ratio = match spreads[..] {
            [Some(first), .., Some(last)] => Some(short(per(first.median, last.median))),
            _ => None,
        };
        let cells: Vec<_> = cells.chain([ratio]).map(|cell| cell.unwrap_or("–".into())).collect();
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
        let ours = vec![("puts".into(), 500.0), ("own".into(), 100.0), ("puts".into(), 700.0)];
        assert_eq!(
            table(&["ours", "etcd"], &[ours, vec![("puts".into(), 200.0)]]),
            "| | ours | etcd | ratio |\n|---|---|---|---|\n\
             | puts | 600 (500 to 700) | 200 (200 to 200) | 3.00 |\n| own | 100 (100 to 100) | – | – |"
        );
    }
}
