//! The load on the service with `x-autoscale`, and the rules for its number of copies.
//!
//! The load changes at random during the faults, and ends at a peak. When the fleet has followed that, the
//! load falls and the scheduler gets another leader. The copies must stay for the quiet time, and then go.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use base::lifecycle::Tasks;
use base::time;
use fleet_types::{Autoscale, ContainerUse, Health, Phase};
use host::simulated::Engine;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, sleep_until};

use super::oracle::Oracle;
use super::processes::Engines;
use super::project::{AUTOSCALED, MILLICPUS_A_COPY, copy_name};

/// A service keeps the most copies that its load has needed within this time. Source: `docs/autoscaling.md`.
const QUIET: Duration = Duration::from_mins(2);
/// How much later the copies may go. A new leader has to take over, and begins the quiet time anew.
const LATENESS_MAX: Duration = Duration::from_secs(40);
/// A copy that starts counts as needed, so rebalancing can begin the quiet time again. It must end all the same.
const FALL_MAX: Duration = Duration::from_mins(6);
const STEP: Duration = Duration::from_millis(500);

/// The requests to the service. All copies that work get equal shares of them.
pub(super) struct Load {
    /// The number of copies that the load needs, regardless of `min` and `max`.
    needed: Arc<AtomicU32>,
    rule: Autoscale,
    /// What the load needs when the faults end.
    peak: u32,
    rng: StdRng,
}

impl Load {
    pub(super) fn start(
        rule: Autoscale,
        engines: &Engines,
        tasks: &Tasks,
        mut rng: StdRng,
    ) -> Self {
        let needed = Arc::default();
        tasks.spawn_until_shutdown(share_out(Arc::clone(&needed), engines.clone()));
        Self { needed, rule, peak: rng.random_range(rule.min + 2..=rule.max + 2), rng }
    }

    /// Changes the load at random until `end`, and leaves it at its peak.
    pub(super) async fn vary(&mut self, end: Instant) {
        while time::now() < end {
            self.needed.store(self.rng.random_range(0..=self.peak + 1), Ordering::Relaxed);
            let lasts = Duration::from_millis(self.rng.random_range(1_000..15_000));
            sleep_until(end.min(time::now() + lasts)).await;
        }
        self.needed.store(self.peak, Ordering::Relaxed);
    }

    /// The numbers of copies that are right at the peak. An earlier load may have needed more.
    pub(super) fn copies_at_peak(&self) -> RangeInclusive<u32> {
        self.peak.min(self.rule.max)..=self.rule.max
    }

    /// Lowers the load, and waits until the copies have followed. Returns how many have gone.
    pub(super) async fn fall(&mut self, engines: &Engines) -> Result<u32, String> {
        let at_peak = *self.copies_at_peak().start();
        let needed = self.rng.random_range(0..at_peak);
        self.needed.store(needed, Ordering::Relaxed);
        let (fell, before, wanted) = (time::now(), copies(engines), needed.max(self.rule.min));
        loop {
            sleep(STEP).await;
            let (waited, copies) = (fell.elapsed(), copies(engines));
            let quiet = waited.min(last_start(engines).map_or(waited, |at| at.elapsed()));
            let problem = if copies < at_peak && waited + 2 * STEP < QUIET {
                "that is too early"
            } else if copies < wanted {
                "that is too few"
            } else if copies == wanted {
                return Ok(before - copies);
            } else if quiet > QUIET + LATENESS_MAX || waited > FALL_MAX {
                "that is too many"
            } else {
                continue;
            };
            return Err(format!(
                "{waited:?} after the load fell from {} to {needed} copies, {AUTOSCALED} has {copies}: \
                 {problem}",
                self.peak
            ));
        }
    }
}

/// Sets the use of each copy again and again, because copies come and go.
async fn share_out(needed: Arc<AtomicU32>, engines: Engines) {
    loop {
        let total = u64::from(needed.load(Ordering::Relaxed)) * MILLICPUS_A_COPY;
        let millicpus = total / working(&engines).count().max(1) as u64;
        for engine in engines.values() {
            engine.set_use(AUTOSCALED, ContainerUse { millicpus, ..ContainerUse::default() });
        }
        sleep(STEP).await;
    }
}

/// The name of each container that gets requests.
fn working(engines: &Engines) -> impl Iterator<Item = String> {
    engines.values().flat_map(Engine::contents).filter_map(|(container, program)| {
        let report = &container.report;
        let works = report.phase == Phase::Running && report.health == Some(Health::Healthy);
        (works && program.name == AUTOSCALED).then_some(container.instance)
    })
}

fn last_start(engines: &Engines) -> Option<Instant> {
    let runs = engines.values().flat_map(Engine::runs);
    runs.filter(|run| run.program.name == AUTOSCALED).map(|run| run.started).max()
}

/// A copy that is being replaced has two containers of one name, and counts once.
fn copies(engines: &Engines) -> u32 {
    let names: BTreeSet<_> = working(engines).collect();
    u32::try_from(names.len()).expect("a seed has few containers")
}

impl Oracle<'_> {
    /// Copies are numbered from 1, so a number above `max` shows that there were too many.
    pub(super) fn copy_beyond_max(&self) -> Option<String> {
        self.of(AUTOSCALED).find_map(|run| {
            let max = self.release(run).autoscale?.max;
            let is_allowed = (1..=max).any(|number| run.instance == copy_name(AUTOSCALED, number));
            (!is_allowed).then(|| format!("max is {max}, but there was {}", self.describe(run)))
        })
    }
}
