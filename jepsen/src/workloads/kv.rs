//! The key-value workload: writes, deletes, multi-key transactions and scans on many keys.

use std::collections::BTreeMap;

use crate::history::{Action, Answer, Condition, Level, Write};

use super::driver::Driver;

/// The number of key prefixes. A scan reads one of them.
const FOLDERS: u64 = 10;
/// The number of keys per prefix.
const KEYS: u64 = 20;
/// The maximum number of writes in a transaction.
const WRITES_MAX: u64 = 4;

/// The last revision of each key that one client has seen.
#[derive(Debug, Default)]
pub(super) struct SeenRevisions(BTreeMap<String, u64>);

impl SeenRevisions {
    pub(super) async fn step(&mut self, driver: &mut Driver) {
        let action = self.next(driver);
        let Some(answer) = driver.try_act(action.clone()).await else { return };
        match (action, answer) {
            (Action::Read { key, .. }, Answer::Value { revision, .. }) => {
                self.0.insert(key, revision);
            }
            (Action::Write(write), Answer::Written { revision: Some(revision) }) => {
                let exists = write.value.is_some();
                self.0.insert(write.key, if exists { revision } else { 0 });
            }
            (Action::Scan { .. }, Answer::Values { values, .. }) => {
                self.0.extend(values.into_iter().map(|(key, (_, revision))| (key, revision)));
            }
            _ => {}
        }
    }

    fn next(&self, driver: &mut Driver) -> Action {
        let (roll, key) = (driver.below(100), random_key(driver));
        match roll {
            0..42 => Action::Read { key, level: random_level(driver) },
            42..67 => Action::Write(write(driver, key, Condition::Always)),
            67..77 => {
                let condition = self.condition(&key);
                Action::Write(write(driver, key, condition))
            }
            // A single delete reports no revision, but a delete in a transaction does.
            77..79 => Action::Write(Write { key, value: None, condition: Condition::Always }),
            79..95 => self.transaction(driver),
            _ => {
                Action::Scan { prefix: folder(driver.below(FOLDERS)), level: random_level(driver) }
            }
        }
    }

    /// Generates a transaction on several keys. Some writes are deletes, and some are conditional.
    fn transaction(&self, driver: &mut Driver) -> Action {
        let mut writes: BTreeMap<String, Write> = BTreeMap::new();
        for _ in 0..=driver.below(WRITES_MAX - 1) + 1 {
            let key = random_key(driver);
            let condition =
                if driver.chance(15) { self.condition(&key) } else { Condition::Always };
            let is_delete = condition == Condition::Always && driver.chance(30);
            let mut write = write(driver, key.clone(), condition);
            write.value = write.value.filter(|_| !is_delete);
            writes.insert(key, write);
        }
        Action::Transaction { writes: writes.into_values().collect() }
    }

    fn condition(&self, key: &str) -> Condition {
        match self.0.get(key) {
            None | Some(0) => Condition::Absent,
            Some(revision) => Condition::Unchanged(*revision),
        }
    }
}

/// Returns the final reads, which cover every key.
pub(super) fn final_reads(level: Level) -> Vec<Action> {
    (0..FOLDERS).map(|number| Action::Scan { prefix: folder(number), level }).collect()
}

fn write(driver: &Driver, key: String, condition: Condition) -> Write {
    Write { key, value: Some(driver.state.next_value()), condition }
}

fn folder(number: u64) -> String {
    format!("kv/{number}/")
}

fn random_key(driver: &mut Driver) -> String {
    let folder = folder(driver.below(FOLDERS));
    format!("{folder}{}", driver.below(KEYS))
}

/// Returns the run's consistency level, or `Stale` for one read in ten.
fn random_level(driver: &mut Driver) -> Level {
    if driver.chance(10) { Level::Stale } else { driver.level() }
}
