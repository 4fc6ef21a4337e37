//! The membership workload. Clients read the Raft membership at every consistency level while
//! servers leave and join, and add a light key-value load.

use crate::history::{Action, Condition, Level, Write};

use super::driver::Driver;

/// The number of keys in the key-value load.
const KEYS: u64 = 20;

pub(super) async fn step(driver: &mut Driver) {
    let key = format!("m/{}", driver.below(KEYS));
    let action = match driver.below(100) {
        0..30 => Action::Members { level: Level::Default },
        30..50 => Action::Members { level: Level::Stale },
        50..75 => Action::Read { key, level: driver.level() },
        _ => {
            let value = Some(driver.state.next_value());
            Action::Write(Write { key, value, condition: Condition::Always })
        }
    };
    driver.try_act(action).await;
}

/// Returns the final reads, which cover every key and the membership.
pub(super) fn final_reads(level: Level) -> Vec<Action> {
    let keys = (0..KEYS).map(|number| Action::Read { key: format!("m/{number}"), level });
    let members = [Level::Default, Level::Stale].map(|level| Action::Members { level });
    keys.chain(members).collect()
}
