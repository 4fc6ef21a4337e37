//! The set workload. Many clients add elements to grow-only sets concurrently and sometimes read
//! them.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::history::{Action, Level};

use super::driver::Driver;

/// The number of sets in use at the same time.
const SETS: u64 = 32;
/// The number of operations on a set before a new one replaces it.
const OPERATIONS_PER_SET: u64 = 150;
/// The percentage of operations that add an element.
const ADD_PERCENT: u32 = 75;
/// The percentage of reads that may be stale.
const STALE_PERCENT: u32 = 15;

/// The operation counter that all clients share.
#[derive(Debug, Default)]
pub(super) struct Sets {
    operations: AtomicU64,
}

impl Sets {
    pub(super) async fn step(&self, driver: &mut Driver) {
        let nth = self.operations.fetch_add(1, Ordering::Relaxed);
        let key = format!("s/{}-{}", nth / (SETS * OPERATIONS_PER_SET), driver.below(SETS));
        let action = if driver.chance(ADD_PERCENT) {
            Action::Append { key, element: driver.state.next_value() }
        } else {
            let stale = driver.chance(STALE_PERCENT);
            Action::List { key, level: if stale { Level::Stale } else { driver.level() } }
        };
        driver.try_act(action).await;
    }
}
