//! The order of the measurements: runs, the systems' turns in a run, and the steps of a turn.

use std::path::Path;

use anyhow::Context as _;
use tokio::time::{Instant, sleep};

use crate::access::{Access, add_tokens};
use crate::cluster::{Cluster, Kind, System};
use crate::data::grow;
use crate::figures::whole;
use crate::load::{self, Plan, Sample};
use crate::log;
use crate::machine::{self, Memory};
use crate::one_shot;
use crate::options::{Options, Target};
use crate::plot;
use crate::report::{self, Conditions};
use crate::rows::{Pace, VALUE_BYTES};
use crate::steps::{Size, Step, sizes, steps};
use crate::sync_limit::SyncLimits;

/// Lowest rate of an open loop. A system without a valid peak rate skips the open-loop rows.
const RATE_MIN: f64 = 1.0;

/// The results of one system in one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Turn {
    /// One sample for each step, or `None` if the system doesn't support the workload.
    pub(crate) samples: Vec<Option<Sample>>,
    /// Each server's memory after the start.
    pub(crate) idle: Vec<Memory>,
    /// Each server's memory at each size, after the data was loaded.
    pub(crate) filled: Vec<Vec<Memory>>,
    /// Each server's memory after all rows.
    pub(crate) loaded: Vec<Memory>,
    /// Each server's memory after the restart.
    pub(crate) restarted: Vec<Memory>,
    /// Seconds that the burst of registrations took, with `--burst`.
    pub(crate) burst_seconds: Option<f64>,
    /// Milliseconds from a change until the last blocking read had it, with `--waiters`.
    pub(crate) wake_millis: Option<f64>,
    /// Seconds from the start of the processes until each accepted a write.
    pub(crate) start_seconds: f64,
    /// Seconds from the restart with all data until each server accepted a write. `None` if the
    /// system is no store.
    pub(crate) restart_seconds: Option<f64>,
    /// The number of rows during which the leader changed.
    pub(crate) leader_changes: u32,
}

/// Measures all systems in turn and returns the finished report.
pub(crate) async fn measure_all(options: &Options) -> anyhow::Result<String> {
    if options.etcd_api {
        return crate::etcd_api::compare(options).await;
    }
    if options.zookeeper_api {
        return Box::pin(crate::zookeeper_api::compare(options)).await;
    }
    let systems = options.systems()?;
    let sizes = sizes(&options.keys, &options.instances);
    let steps = steps(&options.rows(), &options.open, &sizes);
    create_folder(options)?;
    let mut conditions = conditions(options, &systems, sizes).await?;
    let mut turns: Vec<Vec<Turn>> = systems.iter().map(|_| Vec::new()).collect();
    for run in 1..=options.runs {
        conditions.limits.measure(&options.data, &options.rows()).await?;
        for (system, turns) in systems.iter().zip(&mut turns) {
            let title = format!("run {run} of {}, {}", options.runs, system.name);
            let turn = one_turn(system, &steps, options, &title).await;
            turns.push(turn.with_context(|| title.clone())?);
        }
    }
    let results: Vec<_> = systems.iter().map(|system| system.name).zip(turns).collect();
    if let Some(file) = &options.plot {
        let picture = plot::svg(&plot::panels(&steps, &results)).context("cannot draw the plot")?;
        std::fs::write(file, picture).with_context(|| file.display().to_string())?;
    }
    Ok(report::table(&conditions, &steps, &results))
}

/// Creates the folder of the data, and warns if it is in memory.
pub(crate) fn create_folder(options: &Options) -> anyhow::Result<()> {
    std::fs::create_dir_all(&options.data).with_context(|| options.data.display().to_string())?;
    if matches!(machine::file_system(&options.data)?.as_str(), "tmpfs" | "ramfs") {
        log("*** the data directory is in memory: syncs cost nothing there; see --data ***");
    }
    Ok(())
}

async fn conditions(
    options: &Options,
    systems: &[System],
    sizes: Vec<Size>,
) -> anyhow::Result<Conditions> {
    let mut versions = Vec::with_capacity(systems.len());
    for system in systems {
        let tokens = format!("with ACLs and {} further tokens", whole(options.tokens));
        let access = match system.access {
            Access::Open => String::new(),
            Access::Token => format!(" {tokens}"),
            Access::TokenAndTls => format!(" {tokens}, over HTTPS"),
        };
        versions.push(format!("{}: {}{access}", system.name, system.version().await?));
    }
    Ok(Conditions {
        machine: machine::describe(),
        versions,
        disk: machine::file_system(&options.data)?,
        limits: SyncLimits::default(),
        sizes,
        runs: options.runs,
        seconds: options.seconds().as_secs_f64(),
        warmup: options.warmup().as_secs_f64(),
        client_threads: options.client_threads,
        open_connections: options.open_connections,
        leader_only: options.target == Target::Leader,
        burst: options.burst,
        waiters: options.waiters,
    })
}

async fn one_turn(
    system: &System,
    steps: &[Step],
    options: &Options,
    title: &str,
) -> anyhow::Result<Turn> {
    let dir = options.data.join(system.name.to_lowercase());
    let begin = Instant::now();
    let mut cluster = Cluster::start(system, &dir).await?;
    let mut turn = Turn { start_seconds: begin.elapsed().as_secs_f64(), ..Turn::default() };
    sleep(options.settle()).await;
    turn.idle = memory(&cluster)?;
    if system.access != Access::Open {
        add_tokens(cluster.leader().await?, options.tokens).await?;
    }
    let mut before = Size::default();
    for (stage, size) in sizes(&options.keys, &options.instances).into_iter().enumerate() {
        grow(&cluster, before, size, VALUE_BYTES).await?;
        before = size;
        turn.filled.push(memory(&cluster)?);
        let (keys, instances) = (whole(size.keys), whole(size.instances));
        log(&format!("{title}: {keys} keys and {instances} instances loaded"));
        for step in steps.iter().filter(|step| step.stage == stage) {
            let plan = Plan {
                warmup: options.warmup(),
                measured: options.seconds(),
                size,
                rate: step.share.map(|share| share * peak(steps, &turn.samples, step)),
            };
            measure_step(&mut cluster, &mut turn, (step, plan, options.target), title).await?;
        }
    }
    turn.loaded = memory(&cluster)?;
    measure_one_shots(&mut cluster, &mut turn, options, title).await?;
    if cluster.kind().is_store() {
        let seconds = cluster.restart(system).await?;
        log(&format!("{title}: restarted after {seconds:.1} s"));
        turn.restart_seconds = Some(seconds);
        sleep(options.settle()).await;
        turn.restarted = memory(&cluster)?;
    }
    cluster.stop().await?;
    remove_data(&dir)?;
    Ok(turn)
}

/// Measures one step. Records `None` if the system doesn't support the workload or has no peak
/// rate.
async fn measure_step(
    cluster: &mut Cluster,
    turn: &mut Turn,
    (step, plan, target): (&Step, Plan, Target),
    title: &str,
) -> anyhow::Result<()> {
    if !cluster.kind().supports(step.row.workload) || plan.rate.is_some_and(|rate| rate < RATE_MIN)
    {
        turn.samples.push(None);
        return Ok(());
    }
    let leader = cluster.leader().await?;
    let apis = match target {
        Target::Leader => vec![leader],
        Target::All => cluster.apis(),
    };
    let sample = load::drive(step.row, &apis, cluster, plan).await?;
    cluster.check_alive()?;
    turn.leader_changes += u32::from(cluster.leader().await? != leader);
    log(&format!("{title}: {}: {}", step.title(), report::one_line(&sample)));
    turn.samples.push(Some(sample));
    Ok(())
}

/// Times the burst and the blocking reads, if the system has a catalog.
async fn measure_one_shots(
    cluster: &mut Cluster,
    turn: &mut Turn,
    options: &Options,
    title: &str,
) -> anyhow::Result<()> {
    if cluster.kind() != Kind::Consul {
        return Ok(());
    }
    if options.burst > 0 {
        let seconds = one_shot::burst(&cluster.apis(), options.burst).await?;
        log(&format!("{title}: {} services registered after {seconds:.2} s", whole(options.burst)));
        turn.burst_seconds = Some(seconds);
    }
    if options.waiters > 0 {
        let millis = one_shot::wake(&cluster.apis(), options.waiters).await?;
        log(&format!(
            "{title}: {} blocking reads answered after {millis:.1} ms",
            whole(options.waiters)
        ));
        turn.wake_millis = Some(millis);
    }
    cluster.check_alive()
}

/// The memory of each server. Empty if the system is no store.
fn memory(cluster: &Cluster) -> anyhow::Result<Vec<Memory>> {
    if cluster.kind().is_store() { cluster.memory() } else { Ok(Vec::new()) }
}

/// The highest rate so far in the closed-loop rows of the same workload and size. Zero if none was
/// valid.
fn peak(steps: &[Step], samples: &[Option<Sample>], wanted: &Step) -> f64 {
    let same = |step: &Step| {
        let is_closed = step.row.pace == Pace::Closed && step.stage == wanted.stage;
        is_closed && step.row.workload == wanted.row.workload
    };
    let before = steps.iter().zip(samples).filter(|(step, _)| same(step));
    let valid = before.filter_map(|(_, sample)| sample.as_ref().filter(|one| one.is_valid()));
    valid.map(|sample| sample.rate).fold(0.0, f64::max)
}

/// Deletes the data to free the disk for the next turn. Keeps the logs.
pub(crate) fn remove_data(dir: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            std::fs::remove_dir_all(&path).with_context(|| path.display().to_string())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::ROWS;

    #[test]
    fn the_peak_is_the_best_valid_closed_row_of_the_same_work() {
        let named = |name| *ROWS.iter().find(|row| row.name == name).unwrap();
        let rows = ["put-64", "put-256", "get", "put-open", "get-open"].map(named);
        let steps = steps(&rows, &[0.5], &sizes(&[9], &[10]));
        let sample = |rate, good| Some(Sample { rate, good, ..Sample::default() });
        let samples = [sample(100.0, 9), sample(900.0, 0), sample(500.0, 9), sample(50.0, 9)];
        assert!((peak(&steps, &samples, &steps[3]) - 100.0).abs() < 1e-9);
        assert!((peak(&steps, &samples, &steps[4]) - 500.0).abs() < 1e-9);
        assert!(peak(&steps, &[None, None], &steps[3]) < RATE_MIN);
    }
}
