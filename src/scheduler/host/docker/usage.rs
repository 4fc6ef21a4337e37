//! Measures roughly how much of the host is in use. Each new figure is a write to the store, so the
//! figure changes only after a large and lasting change.

use fleet_types::Resources;
use procfs::{Current, CurrentSI, KernelStats, LoadAverage, Meminfo};

/// How many samples in a row must differ from the figure. They are three seconds apart.
const LASTING_SAMPLES: u32 = 10;
/// The difference that counts, in percent of the capacity.
const LARGE_PERCENT: u64 = 20;

/// A share of a capacity, in percent.
#[derive(Clone, Copy, Debug, Default)]
struct Share {
    percent: u64,
    /// The number and the sum of the latest samples that all differ from `percent`.
    differing: u32,
    sum: u64,
}

impl Share {
    fn new(percent: u64) -> Self {
        Self { percent: (percent.min(100) + 5) / 10 * 10, differing: 0, sum: 0 }
    }

    fn add(&mut self, sample: u64) {
        if sample.abs_diff(self.percent) < LARGE_PERCENT {
            *self = Self::new(self.percent);
            return;
        }
        (self.differing, self.sum) = (self.differing + 1, self.sum + sample);
        if self.differing == LASTING_SAMPLES {
            *self = Self::new(self.sum / u64::from(LASTING_SAMPLES));
        }
    }
}

/// The use of the processors and the memory.
#[derive(Debug, Default)]
pub(super) struct Usage {
    processors: Share,
    memory: Share,
    /// The busy ticks and all ticks of the processors at the last sample.
    ticks: Option<(u64, u64)>,
}

impl Usage {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a small load")]
    pub(super) fn new() -> Self {
        let load = LoadAverage::current().map_or(0, |load| (load.one * 100.0) as u64);
        let processors =
            KernelStats::current().map_or(1, |stats| stats.cpu_time.len().max(1) as u64);
        let memory = Share::new(memory_percent().unwrap_or(0));
        Self { processors: Share::new(load / processors), memory, ticks: ticks() }
    }

    /// Takes a sample, and returns whether the figure has changed.
    pub(super) fn sample(&mut self) -> bool {
        let before = (self.processors.percent, self.memory.percent);
        let last = std::mem::replace(&mut self.ticks, ticks());
        if let Some(((busy_then, all_then), (busy, all))) = last.zip(self.ticks) {
            let (busy, all) = (busy.saturating_sub(busy_then), all.saturating_sub(all_then));
            self.processors.add(busy * 100 / all.max(1));
        }
        if let Some(percent) = memory_percent() {
            self.memory.add(percent);
        }
        before != (self.processors.percent, self.memory.percent)
    }

    pub(super) fn of(&self, capacity: Resources) -> Resources {
        Resources {
            millicpus: capacity.millicpus * self.processors.percent / 100,
            memory: capacity.memory / 100 * self.memory.percent,
        }
    }
}

/// The busy ticks and all ticks of the processors.
pub(super) fn ticks() -> Option<(u64, u64)> {
    let time = KernelStats::current().ok()?.total;
    let others = [time.irq, time.softirq, time.steal].into_iter().flatten().sum::<u64>();
    let busy = time.user + time.nice + time.system + others;
    Some((busy, busy + time.idle + time.iowait.unwrap_or(0)))
}

fn memory_percent() -> Option<u64> {
    let memory = Meminfo::current().ok()?;
    (memory.mem_total.saturating_sub(memory.mem_available?) * 100).checked_div(memory.mem_total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_and_lasting_change_counts() {
        let after = |samples: &[&[u64]]| {
            let mut share = Share::new(31);
            samples.concat().into_iter().for_each(|sample| share.add(sample));
            share.percent
        };
        assert_eq!(after(&[&[49; 50]]), 30);
        assert_eq!(after(&[&[100; 9], &[30], &[100; 9]]), 30);
        assert_eq!(after(&[&[68; 10]]), 70);
    }
}
