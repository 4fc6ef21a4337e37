//! Samples the memory and file descriptors of the processes during a run.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use procfs::process::Process;

use super::check::CheckResult;
use crate::checkers::hygiene::{GrowthOptions, Sample, check_growth};
use crate::nemesis::Cluster;
use crate::targets::node_name;

/// The time between two samples.
const INTERVAL: Duration = Duration::from_millis(500);
/// A process is checked only if it has this many samples (half a minute) after its warm-up.
const SAMPLES_MIN: usize = 60;

/// The samples of each process, by node index and process id.
pub(super) type Samples = BTreeMap<(usize, u32), Vec<Sample>>;

/// Samples every process of a cluster until `stop` is set.
pub(super) fn collect(cluster: &dyn Cluster, now: &dyn Fn() -> u64, stop: &AtomicBool) -> Samples {
    let mut samples = Samples::new();
    while !stop.load(Ordering::Relaxed) {
        for node in 0..cluster.nodes() {
            let Some(pid) = cluster.pid(node) else { continue };
            // The process may have exited in the meantime.
            let Some((memory, descriptors)) = usage(pid) else { continue };
            let sample = Sample { time: now(), memory, descriptors };
            samples.entry((node, pid)).or_default().push(sample);
        }
        std::thread::park_timeout(INTERVAL);
    }
    samples
}

/// Checks the growth of every process that ran long enough without a restart.
pub(super) fn check(samples: &Samples) -> Vec<CheckResult> {
    let options = GrowthOptions::default();
    let results = samples.iter().filter_map(|((node, _), samples)| {
        let started = samples.first()?.time;
        let relative: Vec<Sample> = samples
            .iter()
            .map(|sample| Sample { time: sample.time - started, ..*sample })
            .collect();
        let after_warm_up = relative.iter().filter(|sample| sample.time >= options.warm_up).count();
        let verdict = check_growth(&node_name(*node), &relative, &options);
        (after_warm_up >= SAMPLES_MIN).then_some(CheckResult { checker: "growth", verdict })
    });
    results.collect()
}

/// Returns a process's resident memory in bytes and its number of open file descriptors.
fn usage(pid: u32) -> Option<(u64, u64)> {
    let process = Process::new(i32::try_from(pid).ok()?).ok()?;
    let memory = process.statm().ok()?.resident * procfs::page_size();
    Some((memory, u64::try_from(process.fd_count().ok()?).ok()?))
}
