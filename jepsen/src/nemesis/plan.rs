//! Generates the schedule of faults from a seed.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{AdminAction, Fault, Kind, Shape, Target};
use crate::lab::clock::Skew;
use crate::lab::disk::{DiskFault, Loss};
use crate::lab::pressure::Pressure;
use crate::lab::switch::LinkQuality;
use crate::random::Random;

/// The frequency and duration of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The minimum and maximum time between two faults of the same kind.
    pub gap: (Duration, Duration),
    /// The minimum and maximum duration of a fault.
    pub length: (Duration, Duration),
}

impl Default for Timing {
    fn default() -> Self {
        let seconds = |from, to| (Duration::from_secs(from), Duration::from_secs(to));
        Self { gap: seconds(1, 5), length: seconds(1, 8) }
    }
}

/// A scheduled fault. Times are relative to the start of the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFault {
    /// When the fault is injected.
    pub at: Duration,
    /// When the fault is healed.
    pub heal_at: Duration,
    /// The fault.
    pub fault: Fault,
}

/// All faults of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The seed. Together with the other fields, it determines the faults.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The duration of the plan.
    pub length: Duration,
    /// The fault kinds, sorted and without duplicates.
    pub kinds: Vec<Kind>,
    /// The faults, sorted by start time. All of them are healed within `length`.
    pub faults: Vec<PlannedFault>,
}

impl Plan {
    /// Generates the plan for a seed.
    ///
    /// The faults of one kind don't depend on the other kinds. Each kind goes through all of its
    /// variants before it repeats one, and occurs at least once even in a short run.
    pub fn new(seed: u64, nodes: usize, length: Duration, kinds: &[Kind], timing: Timing) -> Self {
        let mut kinds = kinds.to_vec();
        kinds.sort_unstable();
        kinds.dedup();
        let per_kind = kinds.iter().map(|kind| faults_of_kind(seed, nodes, length, *kind, timing));
        let mut faults: Vec<PlannedFault> = per_kind.flatten().collect();
        faults.sort_by_key(|planned| (planned.at, planned.fault.kind()));
        Self { seed, nodes, length, kinds, faults }
    }

    /// Returns the faults of one kind, in order.
    pub fn faults_of_kind(&self, kind: Kind) -> impl Iterator<Item = &PlannedFault> {
        self.faults.iter().filter(move |planned| planned.fault.kind() == kind)
    }
}

fn faults_of_kind(
    seed: u64,
    nodes: usize,
    length: Duration,
    kind: Kind,
    timing: Timing,
) -> Vec<PlannedFault> {
    let mut random = Random::substream(seed, kind as u64 + 1);
    let mut variants = Vec::new();
    let mut faults = Vec::new();
    let mut now = Duration::ZERO;
    loop {
        if variants.is_empty() {
            variants = variants_of(kind, nodes, &mut random);
            random.shuffle(&mut variants);
        }
        let Some(fault) = variants.pop() else { return faults };
        let mut at = now + random.duration(timing.gap.0, timing.gap.1);
        let mut heal_at = at + random.duration(timing.length.0, timing.length.1);
        if heal_at > length {
            if !faults.is_empty() {
                return faults;
            }
            // Make the first fault fit, so that every kind occurs at least once.
            at = at.min(length / 4);
            heal_at = length * 3 / 4;
        }
        now = heal_at;
        faults.push(PlannedFault { at, heal_at, fault });
    }
}

/// Returns one fault for each variant of a kind.
fn variants_of(kind: Kind, nodes: usize, random: &mut Random) -> Vec<Fault> {
    let mut node = || random.index(nodes);
    let (any, leader, other) = (Target::Node(node()), Target::Leader(node()), node());
    match kind {
        Kind::Partition => shapes(nodes, random).into_iter().map(Fault::Partition).collect(),
        Kind::Kill => vec![Fault::Kill(any), Fault::Kill(leader)],
        Kind::KillAll => vec![Fault::KillAll],
        Kind::Terminate => vec![Fault::Terminate(any), Fault::Terminate(leader)],
        Kind::Pause => vec![
            Fault::Pause(any),
            Fault::Pause(leader),
            stutter(leader, random),
            stutter(Target::Node(other), random),
        ],
        Kind::Clock => clock_faults(any, leader, random),
        Kind::Weather => link_faults(random),
        Kind::Disk => disk_faults(any, leader),
        Kind::Pressure => pressure_faults(any, leader),
        Kind::Membership => vec![Fault::Remove(any), Fault::Remove(leader)],
        Kind::Admin => {
            let all = [
                AdminAction::Snapshot,
                AdminAction::Restore,
                AdminAction::TransferLeader,
                AdminAction::Compact,
            ];
            all.into_iter().map(Fault::Admin).collect()
        }
        Kind::Upgrade => vec![Fault::Upgrade(any), Fault::Upgrade(leader)],
    }
}

fn shapes(nodes: usize, random: &mut Random) -> Vec<Shape> {
    let (any, leader) = (Target::Node(random.index(nodes)), Target::Leader(random.index(nodes)));
    let other = random.index(nodes);
    let mut half = |size: usize| {
        let mut all: Vec<usize> = (0..nodes).collect();
        random.shuffle(&mut all);
        all.truncate(size);
        all.sort_unstable();
        all
    };
    let (minority, majority, small) = (half(nodes / 2), half(nodes - nodes / 2), half(nodes / 2));
    vec![
        Shape::Isolate(any),
        Shape::Isolate(leader),
        Shape::DropInbound(any),
        Shape::DropInbound(leader),
        Shape::DropOutbound(any),
        Shape::DropOutbound(leader),
        Shape::Halves(minority),
        Shape::HalvesOneWay(small),
        Shape::HalvesOneWay(majority),
        Shape::Link(leader, other),
        Shape::Bridge(random.index(nodes)),
        Shape::Ring,
        Shape::Clients(leader),
        Shape::Unreachable(leader),
    ]
}

fn stutter(target: Target, random: &mut Random) -> Fault {
    let ms = Duration::from_millis;
    // Pauses near the election timeout are the most disruptive.
    Fault::Stutter {
        target,
        paused_for: random.duration(ms(50), ms(1500)),
        running_for: random.duration(ms(20), ms(400)),
    }
}

fn clock_faults(any: Target, leader: Target, random: &mut Random) -> Vec<Fault> {
    let mut jump = |max_ms: u64| i64::try_from(random.below(max_ms) + 100).unwrap_or(i64::MAX);
    let skew = |ahead_ms| Skew { ahead_ms, percent: 100 };
    vec![
        Fault::Clock(any, skew(jump(5_000))),
        Fault::Clock(any, skew(-jump(5_000))),
        Fault::Clock(leader, skew(jump(600_000))),
        Fault::Clock(leader, skew(-jump(600_000))),
        Fault::Clock(leader, skew(365 * 86_400_000)),
        Fault::Clock(any, Skew { ahead_ms: 0, percent: 300 }),
    ]
}

fn link_faults(random: &mut Random) -> Vec<Fault> {
    let perfect = LinkQuality::PERFECT;
    let mut us = |max: u64| u32::try_from(random.below(max) + 1_000).unwrap_or(u32::MAX);
    let all = vec![
        LinkQuality { delay_us: us(100_000), jitter_us: us(50_000), ..perfect },
        LinkQuality { loss: 150_000, ..perfect },
        LinkQuality { delay_us: us(10_000), duplicate: 100_000, reorder: 200_000, ..perfect },
        LinkQuality { rate_bits: 2_000_000, ..perfect },
        LinkQuality {
            delay_us: 75_000,
            jitter_us: 50_000,
            loss: 20_000,
            reorder: 50_000,
            ..perfect
        },
    ];
    all.into_iter().map(Fault::Weather).collect()
}

fn disk_faults(any: Target, leader: Target) -> Vec<Fault> {
    vec![
        Fault::Disk(any, DiskFault::Power(Loss::Drop)),
        Fault::Disk(leader, DiskFault::Power(Loss::Torn)),
        Fault::Disk(any, DiskFault::Power(Loss::Subset)),
        Fault::Disk(leader, DiskFault::FailedFlush),
        Fault::Disk(any, DiskFault::FailedWrite),
        Fault::Disk(leader, DiskFault::Slow { delay_us: 30_000 }),
        Fault::Disk(any, DiskFault::Full),
    ]
}

fn pressure_faults(any: Target, leader: Target) -> Vec<Fault> {
    vec![
        Fault::Pressure(leader, Pressure::Processor(5)),
        Fault::Pressure(any, Pressure::Memory(64 << 20)),
        Fault::Pressure(leader, Pressure::Files(24)),
        Fault::Pressure(any, Pressure::Threads(4)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    #[test]
    fn seed_determines_the_plan() {
        let plan = |seed| Plan::new(seed, 3, MINUTE, &Kind::ALL, Timing::default());
        assert_eq!(plan(4), plan(4));
        assert_ne!(plan(4).faults, plan(5).faults);
        let text = serde_json::to_string(&plan(4)).unwrap();
        assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan(4));
    }

    #[test]
    fn faults_of_one_kind_do_not_depend_on_other_kinds() {
        let alone = Plan::new(9, 5, MINUTE, &[Kind::Pause], Timing::default());
        let combined = Plan::new(9, 5, MINUTE, &Kind::ALL, Timing::default());
        assert!(alone.faults.iter().eq(combined.faults_of_kind(Kind::Pause)));
    }

    #[test]
    fn faults_of_one_kind_do_not_overlap_and_end_in_time() {
        for (nodes, seconds) in [(1, 1), (3, 20), (5, 300)] {
            for seed in 0..200 {
                let length = Duration::from_secs(seconds);
                assert_valid_timing(&Plan::new(seed, nodes, length, &Kind::ALL, Timing::default()));
            }
        }
    }

    fn assert_valid_timing(plan: &Plan) {
        for kind in Kind::ALL {
            let mut before = Duration::ZERO;
            for planned in plan.faults_of_kind(kind) {
                assert!(before <= planned.at && planned.at < planned.heal_at, "{plan:?}");
                assert!(planned.heal_at <= plan.length, "{plan:?}");
                before = planned.heal_at;
            }
            assert!(before > Duration::ZERO, "no {} in {plan:?}", kind.name());
        }
    }

    #[test]
    fn long_plan_has_every_variant_of_every_kind() {
        let plan = Plan::new(1, 3, MINUTE * 10, &Kind::ALL, Timing::default());
        for kind in Kind::ALL {
            let expected = variants_of(kind, 3, &mut Random::new(0)).len();
            let first: Vec<_> =
                plan.faults_of_kind(kind).take(expected).map(|planned| &planned.fault).collect();
            for (at, fault) in first.iter().enumerate() {
                assert!(!first[..at].contains(fault), "{fault:?} twice in {first:?}");
            }
            assert_eq!(first.len(), expected);
        }
    }
}
