//! The register workload: reads, writes and compare-and-set on a few keys at a time, for the
//! checker that ignores revisions. Its search is expensive, so each key is retired after about two
//! hundred operations.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::history::{Action, Answer, Condition, Write};

use super::driver::Driver;

/// The number of clients that share a key.
pub(super) const CLIENTS_PER_KEY: usize = 5;
/// The number of operations on one key, not counting the final reads.
const OPERATIONS_PER_KEY: u64 = 170;

/// A group of clients that share a key, and their operation counter.
#[derive(Debug, Default)]
pub(super) struct Group {
    number: usize,
    operations: AtomicU64,
}

impl Group {
    pub(super) fn new(number: usize) -> Self {
        Self { number, operations: AtomicU64::new(0) }
    }

    /// Returns the key for the next operation.
    fn key(&self) -> String {
        let nth = self.operations.fetch_add(1, Ordering::Relaxed) / OPERATIONS_PER_KEY;
        format!("r/{}-{nth}", self.number)
    }
}

/// The last revision of its key that one client has seen.
#[derive(Debug, Default)]
pub(super) struct SeenRevisions(BTreeMap<String, u64>);

impl SeenRevisions {
    /// Performs one operation: 50 % are reads, 25 % plain writes and 25 % conditional writes.
    pub(super) async fn step(&mut self, group: &Group, driver: &mut Driver) {
        let key = group.key();
        let seen = self.0.get(&key).copied();
        let action = if driver.chance(50) {
            Action::Read { key: key.clone(), level: driver.level() }
        } else {
            let condition = match (driver.chance(50), seen) {
                (false, _) => Condition::Always,
                (true, None | Some(0)) => Condition::Absent,
                (true, Some(revision)) => Condition::Unchanged(revision),
            };
            let value = Some(driver.state.next_value());
            Action::Write(Write { key: key.clone(), value, condition })
        };
        let Some(Answer::Written { revision: Some(revision) } | Answer::Value { revision, .. }) =
            driver.try_act(action).await
        else {
            return;
        };
        // The revisions of retired keys are no longer needed.
        self.0.clear();
        self.0.insert(key, revision);
    }
}
