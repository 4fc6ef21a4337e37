//! The list-append workload. Each append reads a list and writes it back on the condition that it
//! hasn't changed.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::history::{Action, ListStep};

use super::driver::Driver;

/// The number of lists in use at the same time.
const LISTS: u64 = 12;
/// The number of operations on a list before a new one replaces it. Long lists make operations
/// slow.
const OPERATIONS_PER_LIST: u64 = 200;
/// The maximum number of steps in a transaction.
const STEPS_MAX: u64 = 4;

/// The operation counter that all clients share.
#[derive(Debug, Default)]
pub(super) struct Lists {
    operations: AtomicU64,
}

impl Lists {
    pub(super) async fn step(&self, driver: &mut Driver) {
        let nth = self.operations.fetch_add(1, Ordering::Relaxed);
        let generation = nth / (LISTS * OPERATIONS_PER_LIST);
        let action = match driver.below(100) {
            0..30 => {
                Action::Append { key: key(generation, driver), element: driver.state.next_value() }
            }
            30..55 => Action::List { key: key(generation, driver), level: driver.level() },
            _ => Action::Lists { steps: transaction(generation, driver) },
        };
        driver.try_act(action).await;
    }
}

/// Generates a transaction of reads and appends on several lists.
fn transaction(generation: u64, driver: &mut Driver) -> Vec<ListStep> {
    let steps = 1 + driver.below(STEPS_MAX);
    let step = |_| {
        let key = key(generation, driver);
        if driver.chance(50) {
            ListStep::Read { key }
        } else {
            ListStep::Append { key, element: driver.state.next_value() }
        }
    };
    (0..steps).map(step).collect()
}

fn key(generation: u64, driver: &mut Driver) -> String {
    format!("a/{generation}-{}", driver.below(LISTS))
}
