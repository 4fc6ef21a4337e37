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
        reason: String,
    },
    /// Nothing, because samples are missing. The text says where.
    Unknown(String),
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
