//! The error in a report. It changes rarely, because each change is a write to the store (pure).

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use fleet_types::limits::ERROR_CHARS_MAX;
use tokio::time::Instant;

/// A broken link is reported only after this time, because each restart of an agent breaks it.
const LINK_GRACE: Duration = Duration::from_secs(5);
/// The texts of repeated failures may differ in a number or a name, so a text stays for this time.
const TEXT_STAYS: Duration = Duration::from_mins(5);

/// What has failed. The first one is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Close,
    Data,
    Note,
    Receive,
    Transfer(Seat),
    Link(Seat),
}

/// The role of a host that receives snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Seat {
    Standby,
    Candidate,
}

#[derive(Debug)]
struct Problem {
    text: String,
    shown_from: Instant,
    is_of_link: bool,
}

/// The present failures of one dataset.
#[derive(Debug, Default)]
pub(super) struct Problems(BTreeMap<Source, Problem>);

impl Problems {
    /// Notes a failure. One that `is_of_link` says little, so any other replaces it.
    pub(super) fn add(
        &mut self,
        source: Source,
        why: &dyn Display,
        is_of_link: bool,
        now: Instant,
    ) {
        let text: String = why.to_string().chars().take(ERROR_CHARS_MAX).collect();
        let shown_from = match self.0.get(&source) {
            None if is_of_link => now + LINK_GRACE,
            None => now,
            Some(old) if old.is_of_link && !is_of_link => now,
            Some(old) if old.text != text && now >= old.shown_from + TEXT_STAYS => now,
            Some(_) => return,
        };
        self.0.insert(source, Problem { text, shown_from, is_of_link });
    }

    pub(super) fn clear(&mut self, source: Source) {
        self.0.remove(&source);
    }

    pub(super) fn text_of(&self, source: Source) -> Option<&str> {
        self.0.get(&source).map(|problem| &*problem.text)
    }

    pub(super) fn shown(&self, now: Instant) -> Option<String> {
        let mut all = self.0.values();
        all.find(|problem| problem.shown_from <= now).map(|problem| problem.text.clone())
    }
}

/// The pauses between attempts.
#[derive(Debug, Default)]
pub(super) struct Backoff(u32);

impl Backoff {
    const FIRST: Duration = Duration::from_millis(200);

    pub(super) fn next(&mut self, most: Duration) -> Duration {
        let pause = Self::FIRST * (1 << self.0);
        self.0 = (self.0 + 1).min(12);
        pause.min(most)
    }

    pub(super) fn reset(&mut self) {
        self.0 = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_do_not_change_the_error() {
        let now = base::time::now();
        let source = Source::Transfer(Seat::Standby);
        let mut problems = Problems::default();
        problems.add(source, &"reset", true, now);
        assert_eq!(problems.shown(now), None);

        let now = now + LINK_GRACE;
        problems.add(source, &"refused", true, now);
        assert_eq!(problems.shown(now).unwrap(), "reset");

        problems.add(source, &"5 bytes are free", false, now);
        problems.add(source, &"4 bytes are free", false, now);
        problems.add(source, &"reset", true, now);
        assert_eq!(problems.shown(now).unwrap(), "5 bytes are free");

        problems.clear(source);
        assert_eq!(problems.shown(now), None);
    }
}
