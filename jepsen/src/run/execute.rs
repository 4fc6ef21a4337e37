//! Executes a run from its start to its verdict.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use crate::history::Op;
use crate::lab::network::Network;
use crate::nemesis::{self, Cluster as _, Timing};
use crate::report::{RunObservations, Summary};
use crate::targets::Deployment;
use crate::workloads::{Plan, RunState};

use super::check::{CONVERGENCE_BOUND, Guarantees, check_history, check_logs};
use super::drive::{Load, run_final_reads};
use super::files::{create, read_faults, recreate_folder, write_history};
use super::samples::{self, Samples};
use super::settings::Settings;

/// How long the clients continue after all faults are healed and the cluster is ready.
const COOLDOWN: Duration = Duration::from_secs(2);
/// The number of threads in the clients' runtime.
const CLIENT_THREADS: usize = 2;
/// A run shorter than this uses short faults, so that each kind occurs several times. A single
/// attempt could find its node down.
const SHORT_RUN: Duration = Duration::from_secs(30);

/// The output of a run, before it is checked.
struct RunOutput {
    ops: Vec<Op>,
    logs: Vec<PathBuf>,
    samples: Samples,
    /// The start and end of the load, on the history's clock.
    load: (u64, u64),
    faults: Option<nemesis::Report>,
    /// How long the cluster took to become ready after the last fault.
    recovery_time: Duration,
    /// Problems that the history doesn't show, such as a lasting outage or a crashed node.
    problems: Vec<String>,
}

/// Executes a run, writes its files and returns its summary. The nodes' data and logs are kept
/// unless the verdict is valid.
///
/// # Errors
///
/// Fails if the run could not be executed. That says nothing about the system under test.
pub fn run(settings: &Settings) -> anyhow::Result<Summary> {
    let folder = settings.folder();
    recreate_folder(&folder)?;
    let nodes = folder.join("nodes");
    std::fs::create_dir_all(&nodes)?;
    let network = if settings.nemesis.contains(&nemesis::Kind::Weather) {
        Network::with_switch(settings.nodes, settings.seed)?
    } else {
        Network::new(settings.nodes)?
    };
    // Use a separate thread, because it moves to the clients' host permanently, with all that it
    // starts.
    let on_client_host = || drive(settings, network, &folder, &nodes);
    let output = std::thread::scope(|scope| scope.spawn(on_client_host).join());
    let output = output.map_err(|_panic| anyhow::anyhow!("the run panicked"))??;
    write_history(&folder, settings.workload, &output.ops)?;
    let mut guarantees = Guarantees::new(settings.target, settings.read_level());
    guarantees.faults = read_faults(&folder)?;
    let mut results = check_history(&output.ops, settings.workload, &guarantees);
    if settings.target.is_ours() {
        results.extend(check_logs(&output.logs, &settings.nemesis)?);
        results.extend(samples::check(&output.samples));
    }
    let observations = RunObservations {
        load: output.load,
        faults: output.faults,
        recovery_time: output.recovery_time,
        problems: output.problems,
    };
    let summary = Summary::new(settings, &output.ops, observations, results);
    serde_json::to_writer_pretty(create(&folder.join("verdict.json"))?, &summary)?;
    if summary.is_valid() {
        std::fs::remove_dir_all(&nodes).with_context(|| nodes.display().to_string())?;
    }
    Ok(summary)
}

fn drive(
    settings: &Settings,
    network: Network,
    folder: &Path,
    nodes: &Path,
) -> anyhow::Result<RunOutput> {
    network.client().enter()?;
    let runtime =
        Builder::new_multi_thread().worker_threads(CLIENT_THREADS).enable_all().build()?;
    let handle = runtime.handle().clone();
    let fault_support = settings.fault_support()?;
    let setup = (nodes, &fault_support);
    let deployment = Deployment::start(settings.system()?, network, setup, handle)?;
    runtime.block_on(deployment.wait_until_ready()).context("the cluster does not start")?;
    let output = run_load_and_faults(settings, &deployment, &runtime, folder);
    // Close the clients' connections before the servers stop.
    runtime.shutdown_timeout(COOLDOWN);
    output
}

fn run_load_and_faults(
    settings: &Settings,
    deployment: &Deployment,
    runtime: &Runtime,
    folder: &Path,
) -> anyhow::Result<RunOutput> {
    let workload = settings.workload;
    let defaults = workload.plan();
    let plan = Plan {
        clients: settings.clients.unwrap_or(defaults.clients),
        rate: settings.rate.unwrap_or(defaults.rate),
    };
    let _guard = runtime.enter();
    let state = Arc::new(RunState::new(settings.seed, settings.read_level()));
    let started = state.now();
    let load = Load::start(deployment, &state, (workload, plan), runtime.handle());
    let (faults, samples) =
        inject_faults_and_sample(settings, deployment, &state, runtime, folder)?;
    let mut problems = Vec::new();
    if let Some(reason) = faults.as_ref().and_then(nemesis::Report::failure) {
        problems.push(reason);
    }
    for node in faults.iter().flat_map(|report| &report.down) {
        problems.push(format!("node {node} was down although no fault stopped it"));
    }
    let recovery_time = match runtime.block_on(deployment.wait_until_ready()) {
        Ok(recovery_time) => recovery_time,
        Err(error) => {
            problems.push(format!("after all faults: {error:#}"));
            Duration::MAX
        }
    };
    runtime.block_on(sleep(COOLDOWN));
    let ended = state.now();
    let mut ops = runtime.block_on(load.stop())?;
    // Give the nodes the time that they are allowed for converging before the final reads.
    runtime.block_on(sleep(Duration::from_nanos(CONVERGENCE_BOUND)));
    match runtime.block_on(run_final_reads(deployment, &state, workload, &ops)) {
        Ok(read) => ops.extend(read),
        Err(error) => problems.push(format!("the final reads: {error:#}")),
    }
    for node in (0..deployment.nodes()).filter(|node| deployment.pid(*node).is_none()) {
        problems.push(format!("node {node} is down at the end"));
    }
    ops.sort_by_key(|op| (op.invoked, op.completed));
    let logs = deployment.logs();
    Ok(RunOutput { ops, logs, samples, load: (started, ended), faults, recovery_time, problems })
}

/// Injects the faults and samples the processes' resource usage meanwhile.
fn inject_faults_and_sample(
    settings: &Settings,
    deployment: &Deployment,
    state: &RunState,
    runtime: &Runtime,
    folder: &Path,
) -> anyhow::Result<(Option<nemesis::Report>, Samples)> {
    let (finished, now) = (AtomicBool::new(false), || state.now());
    let (faults, samples) = std::thread::scope(|scope| {
        let sampler = scope.spawn(|| samples::collect(deployment, &now, &finished));
        let faults = inject_faults(settings, deployment, state, runtime, folder);
        finished.store(true, Ordering::Relaxed);
        (faults, sampler.join())
    });
    let samples = samples.map_err(|_panic| anyhow::anyhow!("the sampler panicked"))?;
    Ok((faults?, samples))
}

/// Injects the faults. If there are none, it waits for the duration of the run.
fn inject_faults(
    settings: &Settings,
    deployment: &Deployment,
    state: &RunState,
    runtime: &Runtime,
    folder: &Path,
) -> anyhow::Result<Option<nemesis::Report>> {
    if settings.nemesis.is_empty() {
        runtime.block_on(sleep(settings.time));
        return Ok(None);
    }
    let millis = |from, to| (Duration::from_millis(from), Duration::from_millis(to));
    let timing = if settings.time < SHORT_RUN {
        Timing { gap: millis(500, 2_000), length: millis(1_000, 3_000) }
    } else {
        Timing::default()
    };
    let (seed, nodes) = (settings.seed, deployment.nodes());
    let plan = nemesis::Plan::new(seed, nodes, settings.time, &settings.nemesis, timing);
    let (now, stop) = (|| state.now(), AtomicBool::new(false));
    let report = nemesis::run(deployment, &plan, &now, &stop, &folder.join("nemesis.jsonl"))?;
    Ok(Some(report))
}
