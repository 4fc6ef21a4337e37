//! What the leader concludes from the samples, as an input of the planner.

use std::collections::{BTreeMap, BTreeSet};

use crate::records::Resources;

/// What the load of a service asks of the planner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Demand {
    /// Another number of copies.
    Copies {
        /// The number for which this holds.
        from: u32,
        /// The new number.
        to: u32,
        /// Why.
        reason: ScalingReason,
    },
    /// Nothing, because samples are missing.
    Unknown {
        /// A host that sends none.
        host: String,
    },
}

/// Why a service needs another number of copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScalingReason {
    /// Its copies use more than they should.
    Busy(Excess),
    /// Its load has been low for a while.
    Quiet {
        /// For how long.
        minutes: u64,
        /// The most copies that it has needed in that time.
        needed: u32,
    },
}

/// A load that is above its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Excess {
    /// The number of copies that were measured.
    pub copies: u64,
    /// What was measured.
    pub metric: Metric,
    /// What they use together.
    pub total: u64,
    /// What each should use.
    pub target: u64,
    /// Whether they are at their limit, so that the real load may be higher.
    pub is_throttled: bool,
}

/// What a service can scale by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    /// Thousandths of a processor.
    Processors,
    /// Bytes of memory.
    Memory,
    /// Open connections.
    Connections,
}

/// What may be rebalanced now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Occasion {
    /// The hosts that may give and get copies.
    pub hosts: BTreeMap<String, Strain>,
    /// The projects whose copies may move.
    pub projects: BTreeSet<String>,
}

/// What a host uses. All is 0 if it sends no samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Strain {
    /// In the last sample.
    pub present: Resources,
    /// On average, over about half a minute.
    pub lasting: Resources,
}
