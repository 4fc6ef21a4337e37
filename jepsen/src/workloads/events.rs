//! The clients that the events workload adds to those of the key-value workload. They follow the changes
//! of a prefix, resume where their last stream has ended, and sometimes compact the history.

use crate::history::{Action, Answer};

use super::driver::Driver;

/// A stream starts up to this many revisions earlier than it has to, so that it begins in the history.
const REWIND_MAX: u64 = 50;

/// The position of one watcher.
#[derive(Debug)]
pub(super) struct Follower {
    prefix: &'static str,
    after: u64,
}

impl Follower {
    pub(super) fn new(client_index: usize) -> Self {
        Self { prefix: if client_index.is_multiple_of(8) { "kv/" } else { "kv/3/" }, after: 0 }
    }

    pub(super) async fn step(&mut self, driver: &mut Driver) {
        let after = self.after.saturating_sub(driver.below(REWIND_MAX));
        let action = Action::Events { prefix: self.prefix.to_owned(), after };
        let answer = driver.try_act(action).await;
        let Some(reached) = answer.as_ref().and_then(Answer::resume_after) else { return };
        self.after = self.after.max(reached);
        if driver.chance(10) {
            let revision = reached.saturating_sub(2 * REWIND_MAX);
            driver.try_act(Action::Compact { revision }).await;
        }
    }
}
