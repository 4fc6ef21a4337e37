//! How many copies the load of a service needs at one moment.
//!
//! The load is the sum over all copies. Unlike their average, it doesn't change when copies come or go, or
//! when old connections keep the load on a few of them.
//!
//! Replicas that run at their CPU limit hide the real load. Their number is therefore at least doubled, and grows by at least
//! four. For the same reason a target may be at most 85% of a limit: the load must be able to rise clearly above the target.
//!
//! A program is often busy while it starts, which must not cause more replicas. So in its first minute, a replica counts at most as
//! much as the older ones.

use std::time::Duration;

use fleet_types::{Autoscale, ContainerUse, Excess, Metric};

/// By how many percent the load must exceed the target before copies are added.
const TOLERANCE_PERCENT: u64 = 10;
/// The share of their limit at which copies count as throttled, in percent.
const THROTTLED_PERCENT: u64 = 95;
/// For how long a new copy counts at most as much as the older ones. A start takes processor time.
const WARM_UP: Duration = Duration::from_mins(1);
/// Copies whose ages differ by less than this have started together.
const TOGETHER: Duration = Duration::from_secs(3);

/// A copy with a sample.
pub(super) struct Measured<'a> {
    pub used: &'a ContainerUse,
    /// For how long it has worked.
    pub age: Duration,
}

/// What the load asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    /// The number of copies that meets all targets.
    pub enough: u32,
    /// The same if the present copies are clearly too few, and else 0.
    pub urgent: u32,
    /// The load that decides.
    pub load: Excess,
}

/// One thing to measure.
struct Gauge {
    target: Option<u64>,
    limit: Option<u64>,
    of: fn(&ContainerUse) -> u64,
    metric: Metric,
}

/// `None` without a copy, or without a target.
pub(super) fn read(rule: &Autoscale, replicas: u32, copies: &[Measured<'_>]) -> Option<Reading> {
    let gauges = [
        Gauge {
            target: rule.millicpus,
            limit: rule.millicpus_max,
            of: |used| used.millicpus,
            metric: Metric::Processors,
        },
        Gauge { target: rule.memory, limit: None, of: |used| used.memory, metric: Metric::Memory },
        Gauge {
            target: rule.connections,
            limit: None,
            of: |used| used.connections.unwrap_or(0).into(),
            metric: Metric::Connections,
        },
    ];
    let readings = gauges.iter().filter_map(|gauge| gauge.read(replicas, copies));
    readings.max_by_key(|reading| (reading.urgent, reading.enough))
}

impl Gauge {
    fn read(&self, replicas: u32, copies: &[Measured<'_>]) -> Option<Reading> {
        let (target, count) = (self.target?.max(1), copies.len() as u64);
        let total = self.total(copies)?;
        let mut enough = total.div_ceil(target);
        let scaled = |one: u64, copies: u64, percent: u64| {
            u128::from(one) * u128::from(copies) * u128::from(percent) / 100
        };
        let is_throttled = self
            .limit
            .is_some_and(|limit| u128::from(total) >= scaled(limit, count, THROTTLED_PERCENT));
        if is_throttled {
            // The limit hides how large the load is.
            enough = enough.max(count * 2).max(count + 4);
        }
        let is_over = u128::from(total) > scaled(target, replicas.into(), 100 + TOLERANCE_PERCENT);
        let enough = u32::try_from(enough).unwrap_or(u32::MAX);
        let load = Excess { copies: count, metric: self.metric, total, target, is_throttled };
        Some(Reading { enough, urgent: if is_over || is_throttled { enough } else { 0 }, load })
    }

    /// `None` without a copy.
    fn total(&self, copies: &[Measured<'_>]) -> Option<u64> {
        let oldest = copies.iter().map(|copy| copy.age).max()?;
        let is_settled =
            |copy: &&Measured<'_>| copy.age >= WARM_UP.min(oldest.saturating_sub(TOGETHER));
        let settled = || copies.iter().filter(is_settled).map(|copy| (self.of)(copy.used));
        let sum = settled().fold(0, u64::saturating_add);
        let usual = sum / settled().count().max(1) as u64;
        let young = copies.iter().filter(|copy| !is_settled(copy));
        Some(young.map(|copy| (self.of)(copy.used).min(usual)).fold(sum, u64::saturating_add))
    }
}
