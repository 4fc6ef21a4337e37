//! The resource that the locks protect. It is part of the test and sees every use immediately.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::history::Action;

/// The highest token seen for each lock.
#[derive(Debug, Default)]
pub(crate) struct Resource {
    highest: Mutex<BTreeMap<String, u64>>,
}

impl Resource {
    /// Uses the resource and returns the start time, whether the use was accepted, and the end
    /// time. A use is accepted unless a higher token has been seen. Two uses never overlap.
    pub(crate) fn access(&self, action: &Action, now: impl Fn() -> u64) -> (u64, bool, u64) {
        let mut highest = self.highest.lock();
        let started = now();
        let accepted = match action {
            Action::Use { key, token } => {
                let seen = highest.entry(key.clone()).or_default();
                let accepted = *token >= *seen;
                *seen = (*seen).max(*token);
                accepted
            }
            _ => false,
        };
        (started, accepted, now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_token_is_rejected() {
        let resource = Resource::default();
        let with = |token| resource.access(&Action::Use { key: "k".into(), token }, || 7).1;
        assert_eq!([with(1), with(3), with(3), with(2), with(4)], [true, true, true, false, true]);
    }
}
