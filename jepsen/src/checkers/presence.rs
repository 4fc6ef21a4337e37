//! Computes when a service instance may have been in the catalog, and when it definitely was.
//!
//! Each instance (service, node and id) is modelled as a register, called a slot. A registration
//! writes the slot, and its unique port identifies it in responses. A write takes effect after its
//! invocation, and before either its completion or the completion of the first read that observes
//! it.

use std::collections::{BTreeMap, HashMap};

use crate::history::{Action, Answer, Instance, Op, Outcome};

/// An inclusive time interval in nanoseconds.
pub(super) type Interval = (u64, u64);

/// A registration or deregistration.
#[derive(Clone, Copy)]
struct Write {
    op_index: usize,
    invoked: u64,
    /// The time by which the write had definitely taken effect, or `u64::MAX` if that is unknown.
    certain: u64,
    port: Option<u16>,
    passing: bool,
}

/// All instances of one service.
#[derive(Default)]
pub(super) struct Service<'a> {
    slots: BTreeMap<(&'a str, &'a str), Vec<Write>>,
    /// The slot and the operation that registered each port.
    ports: HashMap<u16, ((&'a str, &'a str), usize)>,
    /// For each slot, the intervals in which it definitely held a passing instance.
    definitely_present: BTreeMap<(&'a str, &'a str), Vec<Interval>>,
    /// For each port, the interval in which it may have been registered.
    possibly_present: HashMap<u16, Interval>,
    /// The completion time of the last change.
    pub(super) last_change: u64,
}

/// Builds the model of every service in the history.
pub(super) fn services(ops: &[Op]) -> BTreeMap<&str, Service<'_>> {
    let mut services: BTreeMap<&str, Service<'_>> = BTreeMap::new();
    for (op_index, op) in ops.iter().enumerate() {
        let (service, slot, instance) = match &op.action {
            Action::Register { service, instance } => {
                (service, (instance.node.as_str(), instance.id.as_str()), Some(instance))
            }
            Action::Deregister { service, node, id } => {
                (service, (node.as_str(), id.as_str()), None)
            }
            _ => continue,
        };
        let certain = match &op.outcome {
            Outcome::Ok(Answer::Refused { .. }) | Outcome::Failed { .. } => continue,
            Outcome::Ok(_) => op.completed,
            Outcome::Unknown { .. } => u64::MAX,
        };
        let service = services.entry(service).or_default();
        service.last_change = service.last_change.max(op.completed);
        let port = instance.map(|instance| instance.port);
        let passing = instance.is_some_and(|instance| instance.passing);
        if let Some(port) = port {
            service.ports.insert(port, (slot, op_index));
        }
        let write = Write { op_index, invoked: op.invoked, certain, port, passing };
        service.slots.entry(slot).or_default().push(write);
    }
    let observed = first_observed(ops);
    for (name, service) in &mut services {
        for write in service.slots.values_mut().flatten() {
            if let Some(first) = write.port.and_then(|port| observed.get(&(*name, port))) {
                write.certain = write.certain.min(*first);
            }
        }
        service.compute_intervals();
    }
    services
}

/// Returns the time at which each port of each service was first observed.
fn first_observed(ops: &[Op]) -> HashMap<(&str, u16), u64> {
    let mut first = HashMap::new();
    for op in ops {
        let (Action::Lookup { service, .. } | Action::Resolve { service }) = &op.action else {
            continue;
        };
        for instance in instances(op).unwrap_or_default() {
            let time = first.entry((service.as_str(), instance.port)).or_insert(op.completed);
            *time = op.completed.min(*time);
        }
    }
    first
}

/// Returns the instances in an operation's response, if it has any such list.
pub(super) fn instances(op: &Op) -> Option<&[Instance]> {
    match &op.outcome {
        Outcome::Ok(Answer::Instances { instances, .. }) => Some(instances),
        _ => None,
    }
}

impl Service<'_> {
    fn compute_intervals(&mut self) {
        for (slot, writes) in &self.slots {
            // For each invocation time, find the earliest completion of the writes invoked from
            // then on.
            let mut by_invocation: Vec<(u64, u64)> =
                writes.iter().map(|write| (write.invoked, write.certain)).collect();
            by_invocation.sort_unstable();
            suffix_minimum(&mut by_invocation);
            // For each completion time, find the earliest invocation of the removals that complete
            // from then on.
            let removals = writes.iter().filter(|write| !write.passing);
            let mut by_end: Vec<(u64, u64)> =
                removals.map(|write| (write.certain, write.invoked)).collect();
            by_end.sort_unstable();
            suffix_minimum(&mut by_end);
            let mut intervals = Vec::new();
            for write in writes {
                let Some(port) = write.port else { continue };
                let next = by_invocation.partition_point(|(invoked, _)| *invoked <= write.certain);
                let end = by_invocation.get(next).map_or(u64::MAX, |(_, end)| *end);
                self.possibly_present.insert(port, (write.invoked, end));
                let next = by_end.partition_point(|(end, _)| *end < write.invoked);
                let end = by_end.get(next).map_or(u64::MAX, |(_, invoked)| *invoked);
                if write.passing && write.certain < end {
                    intervals.push((write.certain, end));
                }
            }
            self.definitely_present.insert(*slot, merge_overlapping(intervals));
        }
    }

    /// Returns the operation that registered a port, if there is one.
    pub(super) fn registration(&self, port: u16) -> Option<usize> {
        self.ports.get(&port).map(|(_, op_index)| *op_index)
    }

    /// Whether some passing instance was registered throughout the window.
    pub(super) fn always_had_instances(&self, window: Interval) -> bool {
        let mut all = self.definitely_present.values().flatten();
        all.any(|(from, to)| *from < window.0 && *to > window.1)
    }

    /// Returns the parts of `window` in which the catalog may have matched `observed`. If
    /// `complete` is set, instances that are missing from `observed` must have been absent.
    pub(super) fn matching_intervals(
        &self,
        observed: &[Instance],
        window: Interval,
        complete: bool,
    ) -> Vec<Interval> {
        let mut left = vec![window];
        let mut slots = Vec::new();
        for instance in observed {
            let Some(possibly_present) = self.possibly_present.get(&instance.port) else {
                return Vec::new();
            };
            left = intersect(&left, &[*possibly_present]);
            slots.push(self.ports[&instance.port].0);
        }
        for (slot, intervals) in
            self.definitely_present.iter().filter(|(slot, _)| complete && !slots.contains(slot))
        {
            debug_assert!(self.slots.contains_key(slot), "each slot has writes");
            left = intersect(&left, &gaps(intervals, window));
        }
        left
    }

    /// Returns the last few writes to this service before `time`, as context for a finding.
    pub(super) fn writes_before(&self, time: u64) -> Vec<usize> {
        let mut all: Vec<(u64, usize)> = self
            .slots
            .values()
            .flatten()
            .filter(|write| write.invoked <= time)
            .map(|write| (write.invoked, write.op_index))
            .collect();
        all.sort_unstable();
        all.into_iter().rev().take(6).map(|(_, op_index)| op_index).collect()
    }
}

/// Replaces the second element of each pair with the minimum over that pair and all later ones.
fn suffix_minimum(pairs: &mut [(u64, u64)]) {
    let mut lowest = u64::MAX;
    for (_, second) in pairs.iter_mut().rev() {
        lowest = lowest.min(*second);
        *second = lowest;
    }
}

fn merge_overlapping(mut all: Vec<Interval>) -> Vec<Interval> {
    all.sort_unstable();
    let mut merged: Vec<Interval> = Vec::new();
    for (from, to) in all {
        match merged.last_mut() {
            Some(last) if from <= last.1 => last.1 = last.1.max(to),
            _ => merged.push((from, to)),
        }
    }
    merged
}

/// Returns the parts of `window` outside the given intervals, including their endpoints.
fn gaps(intervals: &[Interval], window: Interval) -> Vec<Interval> {
    let mut gaps = Vec::new();
    let mut from = window.0;
    let first = intervals.partition_point(|(_, to)| *to < window.0);
    for (begin, end) in intervals[first..].iter().take_while(|(begin, _)| *begin <= window.1) {
        if from <= *begin {
            gaps.push((from, *begin));
        }
        from = *end;
    }
    if from <= window.1 {
        gaps.push((from, window.1));
    }
    gaps
}

/// Intersects two lists of intervals. Both must be sorted by time.
fn intersect(one: &[Interval], other: &[Interval]) -> Vec<Interval> {
    let mut shared = Vec::new();
    let (mut left, mut right) = (one.iter().peekable(), other.iter().peekable());
    while let (Some(&&(from, to)), Some(&&(begin, end))) = (left.peek(), right.peek()) {
        if from.max(begin) <= to.min(end) {
            shared.push((from.max(begin), to.min(end)));
        }
        if to <= end {
            left.next()
        } else {
            right.next()
        };
    }
    shared
}
