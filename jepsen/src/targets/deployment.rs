//! A cluster in the lab, with its hosts, its processes and its folder.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::history::{Action, Condition, Outcome, Write};
use crate::lab::clock::Skew;
use crate::lab::cuts::Cut;
use crate::lab::disk::DiskFault;
use crate::lab::network::Network;
use crate::lab::pressure::Pressure;
use crate::lab::process::Program;
use crate::lab::switch::LinkQuality;
use crate::nemesis::{AdminAction, Binary, Cluster, FaultError, FaultResult};

use super::node::{FaultSupport, Node};
use super::system::{System, node_name};

/// How long a cluster may take to become ready after its start or after the last fault.
const READY_TIMEOUT: Duration = Duration::from_mins(1);
/// The time between two readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of the write in a readiness check.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a pause waits for a node that is down.
const RESTART_TIMEOUT: Duration = Duration::from_secs(4);

/// A cluster of one system in network namespaces. Dropping it kills its processes.
pub struct Deployment {
    system: System,
    network: Network,
    addresses: Vec<Ipv4Addr>,
    members: Vec<Mutex<Node>>,
    /// The runtime on the clients' host, which performs the nemesis's requests.
    handle: Handle,
}

impl Deployment {
    /// Starts a node on every host, with its data and log in `folder`. The caller must be a thread
    /// on the clients' host, and `handle` must be the clients' runtime.
    ///
    /// # Errors
    ///
    /// Fails if a process can't be started or this machine lacks some of the fault support.
    pub fn start(
        system: System,
        network: Network,
        (folder, fault_support): (&Path, &FaultSupport),
        handle: Handle,
    ) -> anyhow::Result<Self> {
        let addresses: Vec<Ipv4Addr> = network.hosts().iter().map(|host| host.address).collect();
        let mut members = Vec::new();
        for (node, host) in network.hosts().iter().enumerate() {
            let name = node_name(node);
            let data = folder.join(&name);
            let program = Program::new(&name, &system.program, folder.join(format!("{name}.log")))
                .args(system.arguments(node, &addresses, &data));
            let node = Node::start(host, program, &data, fault_support).context(name)?;
            members.push(Mutex::new(node));
        }
        Ok(Self { system, network, addresses, members, handle })
    }

    /// Returns the system under test.
    pub fn system(&self) -> &System {
        &self.system
    }

    /// Returns the addresses of the nodes, in order.
    pub fn addresses(&self) -> &[Ipv4Addr] {
        &self.addresses
    }

    /// Returns the log files of the nodes, in order.
    pub fn logs(&self) -> Vec<PathBuf> {
        self.members.iter().map(|node| node.lock().log().to_owned()).collect()
    }

    /// Waits until every node is a voter and accepts a write. Returns how long that took.
    ///
    /// # Errors
    ///
    /// Fails with the reason if the cluster is not ready within a minute.
    pub async fn wait_until_ready(&self) -> anyhow::Result<Duration> {
        let started = Instant::now();
        loop {
            let not_ready_reason = self.not_ready_reason().await;
            let Some(not_ready_reason) = not_ready_reason else { return Ok(started.elapsed()) };
            if started.elapsed() > READY_TIMEOUT {
                anyhow::bail!(
                    "the cluster was not ready within {READY_TIMEOUT:?}: {not_ready_reason}"
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the reason why the cluster is not ready, or `None` if it is.
    async fn not_ready_reason(&self) -> Option<String> {
        for (node, address) in self.addresses.iter().enumerate() {
            let name = node_name(node);
            let voters = self.system.voters(*address).await;
            if voters != Some(self.addresses.len()) {
                return Some(format!("{name} reports {voters:?} voters"));
            }
            let key = "ready".to_owned();
            let write = Write { key, value: Some(0), condition: Condition::Always };
            let mut client = self.system.client(*address, WRITE_TIMEOUT);
            match client.act(&Action::Write(write)).await {
                Outcome::Ok(_) => {}
                other => return Some(format!("{name} answers a write with {other:?}")),
            }
        }
        None
    }

    async fn find_leader(&self) -> Option<usize> {
        let mut pending = JoinSet::new();
        for address in self.addresses.clone() {
            let (system, all) = (self.system.clone(), self.addresses.clone());
            pending.spawn(async move { system.leader_seen_by(address, &all).await });
        }
        let mut votes: BTreeMap<usize, usize> = BTreeMap::new();
        for leader in pending.join_all().await.into_iter().flatten() {
            *votes.entry(leader).or_default() += 1;
        }
        votes.into_iter().max_by_key(|(_, votes)| *votes).map(|(leader, _)| leader)
    }

    fn member(&self, node: usize) -> Result<MutexGuard<'_, Node>, FaultError> {
        let member = self.members.get(node).map(Mutex::lock);
        member.ok_or_else(|| FaultError::Refused(format!("there is no node {node}")))
    }

    /// Locks a node. Fails if the node is not running.
    fn running(&self, node: usize) -> Result<MutexGuard<'_, Node>, FaultError> {
        let mut member = self.member(node)?;
        let is_running = member.is_running();
        is_running
            .then_some(member)
            .ok_or_else(|| FaultError::Refused(format!("node {node} is down")))
    }
}

impl Cluster for Deployment {
    fn nodes(&self) -> usize {
        self.members.len()
    }

    fn leader(&self) -> Option<usize> {
        self.handle.block_on(self.find_leader())
    }

    fn pid(&self, node: usize) -> Option<u32> {
        self.running(node).ok()?.pid()
    }

    fn start(&self, node: usize) -> FaultResult {
        self.member(node)?.ensure_running()
    }

    fn kill(&self, node: usize) -> FaultResult {
        self.member(node)?.kill();
        Ok(())
    }

    fn terminate(&self, node: usize) -> FaultResult {
        self.member(node)?.terminate()
    }

    /// Pauses a node. If another fault keeps it down, this waits for it, so that the pause still
    /// happens.
    fn pause(&self, node: usize) -> FaultResult {
        let deadline = Instant::now() + RESTART_TIMEOUT;
        while self.pid(node).is_none() && Instant::now() < deadline {
            self.handle.block_on(async { sleep(POLL_INTERVAL).await });
        }
        self.running(node)?.pause();
        Ok(())
    }

    fn resume(&self, node: usize) -> FaultResult {
        self.running(node)?.resume();
        Ok(())
    }

    fn cut(&self, cut: &Cut) -> FaultResult {
        Ok(self.network.set_cut(cut)?)
    }

    fn dropped(&self) -> Option<u64> {
        self.network.dropped().ok()
    }

    fn link_quality(&self, link_quality: &LinkQuality) -> FaultResult {
        Ok(self.network.set_link_quality(link_quality)?)
    }

    fn clock(&self, node: usize, skew: Skew) -> FaultResult {
        self.member(node)?.set_clock(skew)
    }

    fn disk(&self, node: usize, fault: &DiskFault) -> FaultResult {
        self.member(node)?.inject_disk_fault(fault)
    }

    fn heal_disk(&self, node: usize) -> FaultResult {
        self.member(node)?.heal_disk()
    }

    fn pressure(&self, node: usize, pressure: Option<Pressure>) -> FaultResult {
        self.member(node)?.apply_pressure(pressure)
    }

    fn restart_with(&self, node: usize, binary: Binary) -> FaultResult {
        self.member(node)?.restart_with(binary)
    }

    fn administer(&self, action: AdminAction) -> FaultResult {
        let via = self.addresses[self.leader().unwrap_or_default()];
        to_fault_result(self.handle.block_on(self.system.administer(via, action)))
    }

    fn remove(&self, node: usize) -> FaultResult {
        let (system, all) = (&self.system, &self.addresses);
        let via = self.leader().unwrap_or_default();
        let pending = async { system.remove(all[via], all[node]).await };
        to_fault_result(self.handle.block_on(pending))
    }

    /// Only starts the node, because the leader adds a running server again by itself.
    fn add(&self, node: usize) -> FaultResult {
        self.start(node)
    }
}

/// Converts the result of an optional feature. `None` means that the system doesn't support it.
fn to_fault_result(result: Option<Result<(), String>>) -> FaultResult {
    result.ok_or(FaultError::Unsupported)?.map_err(FaultError::Refused)
}
