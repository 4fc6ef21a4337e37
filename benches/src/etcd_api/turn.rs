//! The measurements of one system in one run.

use anyhow::Context as _;
use tokio::time::{Instant, sleep};

use super::{lists, watchers};
use crate::cluster::{Cluster, System};
use crate::comparison::{Figures, record, report};
use crate::figures::whole;
use crate::load::{self, Plan, Sample};
use crate::options::{Options, Target};
use crate::rows::ROWS;
use crate::steps::Size;
use crate::{data, leases, log, run};

/// Bytes of a value of the data set.
const VALUE_BYTES: usize = 256;
/// Puts a second beside the lists. They follow a schedule, so a stall counts for every put that it delays.
const PUT_RATE: f64 = 200.0;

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
    report(options, &systems, &results).await
}

struct Turn<'a> {
    cluster: Cluster,
    system: &'a System,
    options: &'a Options,
    figures: &'a mut Figures,
}

impl Turn<'_> {
    fn record(&mut self, title: &str, value: f64) {
        record(self.figures, title, value);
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
            leases::hold_leases(if self.system.is_portolan { &apis } else { &[] }, end),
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
        Ok(sample.checked(name))
    }
}
