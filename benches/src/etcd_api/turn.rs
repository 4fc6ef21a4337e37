//! The measurements of one system in one run.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context as _;
use tokio::time::{Instant, sleep};

use super::{lists, tool, watchers};
use crate::cluster::{Cluster, System};
use crate::comparison::{Figures, report};
use crate::figures::whole;
use crate::load::{self, Plan, Sample};
use crate::options::{Options, Target};
use crate::rows::{GET, PUT_1, PUT_64, PUT_SHARED, PUT_TOOL, Row};
use crate::steps::Size;
use crate::sync_limit::SyncLimits;
use crate::{data, leases, log, machine, run};

/// Bytes of a value of the data set.
const VALUE_BYTES: usize = 256;
/// Puts a second beside the lists. They follow a schedule, so a stall counts for every put that it delays.
const PUT_RATE: f64 = 200.0;

/// Measures the systems in turn, and returns the table.
pub(crate) async fn compare(options: &Options) -> anyhow::Result<String> {
    let tool = options.etcd_benchmark()?;
    let systems = options.systems()?;
    run::create_folder(options)?;
    let writes: Vec<_> = [PUT_64, PUT_SHARED, PUT_TOOL, PUT_1]
        .into_iter()
        .filter(|row| options.selects(row.name))
        .collect();
    let mut results = vec![Figures::default(); systems.len()];
    for run in 1..=options.runs {
        let mut limits = SyncLimits::default();
        limits.measure(&options.data, &writes).await?;
        for (system, figures) in systems.iter().zip(&mut results) {
            let title = format!("run {run} of {}, {}", options.runs, system.name);
            log(&title);
            let dir = options.data.join(system.name);
            let cluster = Cluster::start(system, &dir).await?;
            let turn = Turn { cluster, system, options, limits: &limits, figures };
            turn.measure(tool.as_deref()).await.context(title)?;
            run::remove_data(&dir)?;
        }
    }
    report(options, &systems, &results).await
}

struct Turn<'a> {
    cluster: Cluster,
    system: &'a System,
    options: &'a Options,
    limits: &'a SyncLimits,
    figures: &'a mut Figures,
}

impl Turn<'_> {
    fn record(&mut self, title: &str, value: f64) {
        self.figures.record(title, value);
    }

    fn size(&self) -> Size {
        Size { keys: self.options.keys.last().copied().unwrap_or(1), instances: 0 }
    }

    async fn measure(mut self, tool: Option<&Path>) -> anyhow::Result<()> {
        data::grow(&self.cluster, Size::default(), self.size(), VALUE_BYTES).await?;
        sleep(self.options.settle()).await;
        if self.options.selects("memory") {
            self.measure_memory()?;
        }
        if self.options.selects("watchers") {
            self.measure_watchers().await?;
        }
        self.measure_if_selected(GET).await?;
        if self.options.selects("lists") {
            self.measure_lists().await?;
        }
        self.measure_if_selected(PUT_64).await?;
        self.measure_if_selected(PUT_SHARED).await?;
        if let Some(program) = tool {
            let apis = self.targets().await?;
            let sample = tool::drive(program, &apis, &self.cluster, self.plan(None)).await?;
            self.figures.record_row(PUT_TOOL, &sample, self.limits);
        }
        self.measure_if_selected(PUT_1).await?;
        self.cluster.check_alive()?;
        self.cluster.stop().await
    }

    fn measure_memory(&mut self) -> anyhow::Result<()> {
        let (heap, cache) = self.cluster.heap_and_file_cache()?;
        let keys = whole(self.size().keys);
        self.record(&format!("MiB of a server with {keys} keys of {VALUE_BYTES} B"), heap + cache);
        self.record("of these, file cache", cache);
        Ok(())
    }

    async fn measure_watchers(&mut self) -> anyhow::Result<()> {
        let Options { watchers, watch_connections, .. } = *self.options;
        let (apis, leader) = (self.cluster.apis(), self.cluster.leader().await?);
        let millis =
            watchers::wake(&apis, leader, watchers as usize, watch_connections as usize).await?;
        self.record(&format!("ms until {} watchers have an event", whole(watchers)), millis);
        Ok(())
    }

    async fn measure_if_selected(&mut self, row: Row) -> anyhow::Result<()> {
        if self.options.selects(row.name) {
            let sample = self.drive(row, None).await?;
            self.figures.record_row(row, &sample, self.limits);
        }
        Ok(())
    }

    async fn measure_lists(&mut self) -> anyhow::Result<()> {
        let (apis, keys) = (self.cluster.apis(), self.options.listed.min(self.size().keys));
        let end = Instant::now() + self.options.warmup() + self.options.seconds();
        let (rate, puts, renewal) = tokio::try_join!(
            lists::list_until(apis.clone(), keys, end),
            self.drive(PUT_64, Some(PUT_RATE)),
            leases::hold_leases(if self.system.is_portolan { &apis } else { &[] }, end),
        )?;
        // The lists have one thread. Their processor time includes that of the few puts beside them.
        let is_client_limited = puts.busy.client_limits(1, machine::processors());
        let lists = Sample { rate, busy: puts.busy, is_client_limited, ..Sample::default() };
        self.figures.record_rate(&format!("lists of {} keys, ten clients", whole(keys)), &lists);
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

    fn plan(&self, rate: Option<f64>) -> Plan {
        Plan {
            warmup: self.options.warmup(),
            measured: self.options.seconds(),
            size: self.size(),
            rate,
        }
    }

    async fn targets(&self) -> anyhow::Result<Vec<SocketAddr>> {
        Ok(match self.options.target {
            Target::Leader => vec![self.cluster.leader().await?],
            Target::All => self.cluster.apis(),
        })
    }

    async fn drive(&self, row: Row, rate: Option<f64>) -> anyhow::Result<Sample> {
        let apis = self.targets().await?;
        Ok(load::drive(row, &apis, &self.cluster, self.plan(rate)).await?.checked(row.name))
    }
}
