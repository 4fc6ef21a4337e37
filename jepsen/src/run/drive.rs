//! Runs the clients, from their first operation to the final reads.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::history::Op;
use crate::targets::Deployment;
use crate::workloads::{Driver, Plan, RunState, Workload};

/// After this timeout, an operation's outcome is unknown.
pub(super) const OPERATION_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the clients may take to finish their current step.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the final reads may take.
const FINAL_READS_TIMEOUT: Duration = Duration::from_mins(2);
/// The final readers' indexes start here, so that they get their own random streams.
const FINAL_READER_BASE_INDEX: u64 = 1 << 32;

/// The running clients.
pub(super) struct Load {
    clients: JoinSet<Driver>,
    state: Arc<RunState>,
}

impl Load {
    /// Starts all clients.
    pub(super) fn start(
        deployment: &Deployment,
        state: &Arc<RunState>,
        (workload, plan): (Workload, Plan),
        handle: &Handle,
    ) -> Self {
        let count = u32::try_from(plan.clients).unwrap_or(u32::MAX);
        let interval = (plan.rate > 0).then(|| Duration::from_secs(1) * count / plan.rate);
        let mut clients = JoinSet::new();
        for (client_index, worker) in workload.workers(plan.clients).into_iter().enumerate() {
            let mut driver = driver(deployment, state, client_index, interval);
            let work = async move {
                worker.work(&mut driver).await;
                driver
            };
            clients.spawn_on(work, handle);
        }
        Self { clients, state: Arc::clone(state) }
    }

    /// Stops all clients and returns their operations.
    pub(super) async fn stop(mut self) -> anyhow::Result<Vec<Op>> {
        self.state.stop();
        let finish = async {
            let mut ops = Vec::new();
            while let Some(joined) = self.clients.join_next().await {
                ops.extend(joined.context("a client of the run failed")?.into_ops());
            }
            Ok(ops)
        };
        timeout(STOP_TIMEOUT, finish).await.context("the clients did not stop in time")?
    }
}

/// Performs the workload's final reads on every node, retrying each until it succeeds.
pub(super) async fn run_final_reads(
    deployment: &Deployment,
    state: &Arc<RunState>,
    workload: Workload,
    ops: &[Op],
) -> anyhow::Result<Vec<Op>> {
    let actions = Arc::new(workload.final_reads(state, ops));
    let mut readers = JoinSet::new();
    for node in 0..deployment.addresses().len() {
        let client_index = usize::try_from(FINAL_READER_BASE_INDEX).unwrap_or(usize::MAX) + node;
        let mut driver = driver_for_node(deployment, state, (node, client_index), None);
        let actions = Arc::clone(&actions);
        readers.spawn(async move {
            for action in actions.iter() {
                let answer = driver.retry_read(action).await;
                anyhow::ensure!(answer.is_some(), "node {node} does not answer {action:?}");
            }
            Ok(driver)
        });
    }
    let read = async {
        let mut ops = Vec::new();
        while let Some(joined) = readers.join_next().await {
            ops.extend(joined.context("a final reader failed")??.into_ops());
        }
        Ok(ops)
    };
    timeout(FINAL_READS_TIMEOUT, read).await.context("the final reads timed out")?
}

fn driver(
    deployment: &Deployment,
    state: &Arc<RunState>,
    client_index: usize,
    interval: Option<Duration>,
) -> Driver {
    driver_for_node(
        deployment,
        state,
        (client_index % deployment.addresses().len(), client_index),
        interval,
    )
}

fn driver_for_node(
    deployment: &Deployment,
    state: &Arc<RunState>,
    (node, client_index): (usize, usize),
    interval: Option<Duration>,
) -> Driver {
    let client = deployment.system().client(deployment.addresses()[node], OPERATION_TIMEOUT);
    let node = u32::try_from(node).unwrap_or(u32::MAX);
    let client_index = u64::try_from(client_index).unwrap_or(u64::MAX);
    Driver::new(client, node, client_index, state, interval)
}
