//! Executes a plan. Each fault kind has a thread that injects a fault, waits, and heals it.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use procfs::process::Process;

use super::journal::{DONE, Journal};
use super::{
    Binary, Cluster, Entry, Fault, FaultError, FaultResult, Kind, Plan, PlannedFault, Report,
};
use crate::lab::LabError;
use crate::lab::clock::Skew;
use crate::lab::cuts::Cut;
use crate::lab::disk::DiskFault;
use crate::lab::switch::LinkQuality;

/// How often a waiting thread checks whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a signal may take to have a visible effect.
const SIGNAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The state that all threads of a run share.
struct Run<'a> {
    cluster: &'a dyn Cluster,
    now: &'a (dyn Fn() -> u64 + Sync),
    stop: &'a AtomicBool,
    /// The start time of the plan, as returned by `now`.
    started: u64,
    journal: Mutex<Journal>,
    report: Mutex<Report>,
}

/// Injects and heals the planned faults, and returns a report.
///
/// The function blocks until the plan ends or `stop` is set, and then until everything is healed,
/// so it should run on its own thread. `now` is the history's clock, in nanoseconds since the start
/// of the run. The journal gets one [`Entry`] per fault.
///
/// # Errors
///
/// Fails if the journal can't be written. Faults that had no effect are listed in the report.
pub fn run(
    cluster: &dyn Cluster,
    plan: &Plan,
    now: &(dyn Fn() -> u64 + Sync),
    stop: &AtomicBool,
    journal: &Path,
) -> Result<Report, LabError> {
    let mut report = Report::default();
    for kind in &plan.kinds {
        report.counts_by_kind.entry(*kind).or_default().planned =
            plan.faults_of_kind(*kind).count();
    }
    let journal = Mutex::new(Journal::create(journal)?);
    let run = Run { cluster, now, stop, started: now(), journal, report: Mutex::new(report) };
    let results: Vec<_> = std::thread::scope(|scope| {
        let run = &run;
        let start = |kind: &Kind| {
            let kind = *kind;
            scope.spawn(move || run.run_faults(plan.faults_of_kind(kind)))
        };
        let threads: Vec<_> = plan.kinds.iter().map(start).collect();
        threads.into_iter().map(std::thread::ScopedJoinHandle::join).collect()
    });
    for result in results {
        result.map_err(|_panic| LabError::new("the nemesis", "a thread panicked"))??;
    }
    let mut report = run.report.into_inner();
    heal_all(cluster, &mut report);
    Ok(report)
}

impl Run<'_> {
    fn run_faults<'p>(
        &self,
        faults: impl Iterator<Item = &'p PlannedFault>,
    ) -> Result<(), LabError> {
        for planned in faults {
            if !self.wait(planned.at) {
                return Ok(());
            }
            self.run_fault(planned)?;
        }
        Ok(())
    }

    /// Injects one fault, waits, heals it and records it.
    fn run_fault(&self, planned: &PlannedFault) -> Result<(), LabError> {
        let fault = &planned.fault;
        let leader = self.cluster.leader();
        let nodes = affected_nodes(fault, self.cluster.nodes(), leader);
        let dropped = self.cluster.dropped();
        let started = (self.now)();
        let mut effect = self.inject(fault, &nodes, leader);
        let injected_at = (self.now)();
        if let (Fault::Stutter { paused_for, running_for, .. }, Ok(())) = (fault, &effect) {
            self.stutter(nodes[0], *paused_for, *running_for, planned.heal_at);
        } else if effect.is_ok() && !matches!(fault, Fault::Admin(_)) {
            self.wait(planned.heal_at);
        }
        if fault.kind() == Kind::Partition && effect.is_ok() {
            effect = verify_packets_dropped(dropped, self.cluster.dropped());
        }
        let heal_started = (self.now)();
        // A failed injection is healed too, because it may have had a partial effect.
        let heal_effect = self.heal(fault, &nodes);
        let entry = Entry {
            kind: fault.kind(),
            fault: fault.clone(),
            leader,
            nodes,
            started,
            injected_at,
            effect: describe(&effect),
            heal_started,
            healed: (self.now)(),
            heal_effect: describe(&heal_effect),
        };
        let mut report = self.report.lock();
        report.count(fault.kind(), &effect);
        if let Err(FaultError::Lab(error)) = heal_effect {
            report.failures.push(format!("healing {}: {error}", fault.kind().name()));
        }
        drop(report);
        self.journal.lock().write(&entry)
    }

    fn inject(&self, fault: &Fault, nodes: &[usize], leader: Option<usize>) -> FaultResult {
        let cluster = self.cluster;
        let node = nodes.first().copied().unwrap_or_default();
        match fault {
            Fault::Partition(shape) => cluster.cut(&shape.cut(cluster.nodes(), leader)),
            Fault::Kill(_) => cluster.kill(node).and_then(|()| verify_down(cluster, node)),
            Fault::KillAll => kill_all(cluster, nodes),
            Fault::Terminate(_) => {
                cluster.terminate(node).and_then(|()| verify_down(cluster, node))
            }
            Fault::Pause(_) | Fault::Stutter { .. } => {
                cluster.pause(node).and_then(|()| verify_paused(cluster, node))
            }
            Fault::Clock(_, skew) => cluster.clock(node, *skew),
            Fault::Weather(link_quality) => cluster.link_quality(link_quality),
            Fault::Disk(_, disk) => {
                cluster.disk(node, disk)?;
                match disk {
                    DiskFault::Power(_) => verify_down(cluster, node),
                    _ => Ok(()),
                }
            }
            Fault::Pressure(_, pressure) => cluster.pressure(node, Some(*pressure)),
            Fault::Remove(_) => cluster.remove(node),
            Fault::Admin(action) => cluster.administer(*action),
            Fault::Upgrade(_) => cluster.restart_with(node, Binary::Other),
        }
    }

    fn heal(&self, fault: &Fault, nodes: &[usize]) -> FaultResult {
        let cluster = self.cluster;
        let node = nodes.first().copied().unwrap_or_default();
        match fault {
            Fault::Partition(_) => cluster.cut(&Cut::none()),
            Fault::Kill(_) | Fault::Terminate(_) => cluster.start(node),
            Fault::KillAll => nodes.iter().try_for_each(|node| cluster.start(*node)),
            // A node that was killed while paused can't be resumed.
            Fault::Pause(_) | Fault::Stutter { .. } if cluster.pid(node).is_none() => Ok(()),
            Fault::Pause(_) | Fault::Stutter { .. } => cluster.resume(node),
            Fault::Clock(..) => cluster.clock(node, Skew::NONE),
            Fault::Weather(_) => cluster.link_quality(&LinkQuality::PERFECT),
            Fault::Disk(..) => cluster.heal_disk(node),
            // The limit may have killed the node.
            Fault::Pressure(..) => cluster.pressure(node, None).and_then(|()| cluster.start(node)),
            Fault::Remove(_) => cluster.add(node),
            Fault::Admin(_) => Ok(()),
            Fault::Upgrade(_) => cluster.restart_with(node, Binary::Own),
        }
    }

    /// Alternately resumes and pauses a node until the plan reaches `until`.
    fn stutter(&self, node: usize, paused_for: Duration, running_for: Duration, until: Duration) {
        let length = |at: Duration, more: Duration| (at + more).min(until);
        loop {
            let keep_going = self.wait(length(self.elapsed(), paused_for));
            if !keep_going || self.elapsed() >= until || self.cluster.resume(node).is_err() {
                return;
            }
            let keep_going = self.wait(length(self.elapsed(), running_for));
            if !keep_going || self.elapsed() >= until || self.cluster.pause(node).is_err() {
                return;
            }
        }
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos((self.now)().saturating_sub(self.started))
    }

    /// Waits until the plan reaches `until`. Returns false if the run is stopped first.
    fn wait(&self, until: Duration) -> bool {
        loop {
            if self.stop.load(Ordering::Relaxed) {
                return false;
            }
            let remaining = until.saturating_sub(self.elapsed());
            if remaining.is_zero() {
                return true;
            }
            std::thread::park_timeout(remaining.min(POLL_INTERVAL));
        }
    }
}

fn describe(effect: &FaultResult) -> String {
    match effect {
        Ok(()) => DONE.to_owned(),
        Err(reason) => reason.to_string(),
    }
}

/// Returns the nodes that a fault affects, given the cluster's size and its leader.
fn affected_nodes(fault: &Fault, nodes: usize, leader: Option<usize>) -> Vec<usize> {
    match fault {
        Fault::Kill(target)
        | Fault::Terminate(target)
        | Fault::Pause(target)
        | Fault::Stutter { target, .. }
        | Fault::Clock(target, _)
        | Fault::Disk(target, _)
        | Fault::Pressure(target, _)
        | Fault::Remove(target)
        | Fault::Upgrade(target) => vec![target.node(nodes, leader)],
        Fault::Partition(_) | Fault::KillAll | Fault::Weather(_) => (0..nodes).collect(),
        Fault::Admin(_) => leader.into_iter().collect(),
    }
}

/// Kills all nodes in parallel, so that they die at nearly the same moment.
fn kill_all(cluster: &dyn Cluster, nodes: &[usize]) -> FaultResult {
    let killed: Vec<FaultResult> = std::thread::scope(|scope| {
        let kills = nodes.iter().map(|node| scope.spawn(move || cluster.kill(*node)));
        let kills: Vec<_> = kills.collect();
        let panicked = |_| Err(FaultError::Lab(LabError::new("a kill", "it panicked")));
        kills.into_iter().map(|kill| kill.join().unwrap_or_else(panicked)).collect()
    });
    killed.into_iter().collect::<FaultResult>()?;
    nodes.iter().try_for_each(|node| verify_down(cluster, *node))
}

fn verify_down(cluster: &dyn Cluster, node: usize) -> FaultResult {
    match cluster.pid(node) {
        None => Ok(()),
        Some(pid) => Err(FaultError::Refused(format!("node {node} runs as {pid}"))),
    }
}

/// Waits until a node's process is paused, which may take the kernel a moment.
fn verify_paused(cluster: &dyn Cluster, node: usize) -> FaultResult {
    let mut last = None;
    let attempts = SIGNAL_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis();
    for _ in 0..attempts {
        let Some(pid) = cluster.pid(node) else { break };
        let state = process_state(pid);
        if state == Some('T') {
            return Ok(());
        }
        last = state;
        std::thread::park_timeout(POLL_INTERVAL);
    }
    Err(FaultError::Refused(format!("node {node} is not paused; its state is {last:?}")))
}

fn process_state(pid: u32) -> Option<char> {
    let process = Process::new(i32::try_from(pid).ok()?).ok()?;
    Some(process.stat().ok()?.state)
}

/// Verifies that a partition dropped packets. Otherwise it had no effect.
fn verify_packets_dropped(before: Option<u64>, after: Option<u64>) -> FaultResult {
    match (before, after) {
        (Some(before), Some(after)) if after <= before => {
            Err(FaultError::Refused("no packet was dropped".to_owned()))
        }
        _ => Ok(()),
    }
}

/// Removes any remaining cut and starts every node, after all faults have been healed.
fn heal_all(cluster: &dyn Cluster, report: &mut Report) {
    report.down = (0..cluster.nodes()).filter(|node| cluster.pid(*node).is_none()).collect();
    let mut healed = vec![cluster.cut(&Cut::none())];
    healed.extend((0..cluster.nodes()).map(|node| cluster.start(node)));
    for effect in healed {
        if let Err(reason) = effect {
            report.failures.push(format!("healing all: {reason}"));
        }
    }
}
