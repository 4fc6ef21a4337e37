//! Decides when a finding becomes an alert, and when that is over (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::find::{BRIEFLY, Findings};
use super::records::{Alert, Ledger, Subject, new_alert};

/// How long a problem must be gone until its alert is over.
const END_HOLD: Duration = Duration::from_secs(7);
/// How long a change that is due waits for others that are due soon.
const GATHERING: Duration = Duration::from_secs(3);
/// A message with more changes than this is a storm.
const STORM: usize = 10;
/// For how long only a critical alert causes another message then.
const CALM: Duration = Duration::from_secs(30);

/// What the leader remembers from one look to the next.
#[derive(Debug, Default)]
pub(super) struct Timing {
    /// The subjects about which the findings and the open alerts differ, each with since when.
    differing: BTreeMap<Subject, Since>,
    calm_until: Option<Instant>,
    has_looked: bool,
}

#[derive(Clone, Copy, Debug)]
struct Since {
    at: Instant,
    /// The same in seconds since 1970.
    seconds: u64,
    /// Whether the alert is open, and the problem is gone.
    is_end: bool,
    /// The longest hold that it has had. An agent that comes back ends its excuse a moment before its absence.
    hold: Duration,
}

/// What the store should have next.
#[derive(Debug)]
pub(super) struct Step {
    pub ledger: Ledger,
    /// The alerts that begin or end.
    pub changes: Vec<Alert>,
}

impl Timing {
    /// `seconds` is `now` on the wall clock. If the step is not stored, the next call returns it again.
    pub(super) fn advance(
        &mut self,
        ledger: &Ledger,
        findings: &Findings,
        (now, seconds): (Instant, u64),
    ) -> Step {
        self.compare(ledger, findings, (now, seconds));
        let due = self.due(now);
        let (over, mut open): (Vec<_>, Vec<_>) =
            ledger.open.iter().cloned().partition(|alert| due.contains(&alert.subject));
        let new = findings.iter().filter(|(subject, _)| due.contains(subject));
        let mut changes: Vec<_> = new
            .map(|(subject, finding)| new_alert(subject.clone(), finding.text.clone(), seconds))
            .collect();
        open.extend_from_slice(&changes);
        open.sort_by(|one, other| one.subject.cmp(&other.subject));
        changes.extend(over.into_iter().map(|alert| alert.ended(seconds)));
        let lasting = self.differing.iter().filter(|(subject, since)| {
            !since.is_end && now >= since.at + BRIEFLY && !due.contains(subject)
        });
        let suspected = lasting.map(|(subject, since)| (subject.clone(), since.seconds)).collect();
        Step { ledger: Ledger { open, suspected }, changes }
    }

    /// Notes that a step with so many changes was stored.
    pub(super) fn stored(&mut self, changes: usize, now: Instant) {
        if changes > STORM {
            self.calm_until = Some(now + CALM);
        }
    }

    fn compare(&mut self, ledger: &Ledger, findings: &Findings, (now, seconds): (Instant, u64)) {
        let open: BTreeSet<_> = ledger.open.iter().map(|alert| &alert.subject).collect();
        let found: BTreeSet<_> = findings.keys().collect();
        let mut known = std::mem::take(&mut self.differing);
        if !std::mem::replace(&mut self.has_looked, true) {
            for (subject, began) in &ledger.suspected {
                // Whatever the last leader's clock said, this one looks more than once.
                let most = findings
                    .get(subject)
                    .map_or(BRIEFLY, |finding| finding.hold)
                    .saturating_sub(BRIEFLY);
                let age = Duration::from_secs(seconds.saturating_sub(*began)).min(most);
                let at = now.checked_sub(age).unwrap_or(now);
                known.insert(
                    subject.clone(),
                    Since { at, seconds: *began, is_end: false, hold: BRIEFLY },
                );
            }
        }
        for subject in open.symmetric_difference(&found).copied() {
            let is_end = open.contains(subject);
            let since = known.remove(subject).filter(|since| since.is_end == is_end);
            let hold = findings.get(subject).map_or(END_HOLD, |finding| finding.hold);
            let since = since.unwrap_or(Since { at: now, seconds, is_end, hold });
            self.differing.insert(subject.clone(), Since { hold: hold.max(since.hold), ..since });
        }
    }

    /// The subjects that change now.
    fn due(&self, now: Instant) -> BTreeSet<&Subject> {
        let times = self
            .differing
            .iter()
            .map(|(subject, since)| (subject, since.is_end, since.at + since.hold));
        let first = times.clone().map(|(subject, is_end, at)| match self.calm_until {
            Some(calm) if is_end || !subject.kind.is_critical() => at.max(calm),
            _ => at,
        });
        let is_time = first.min().is_some_and(|first| {
            first <= now && !times.clone().any(|(.., at)| now < at && at <= first + GATHERING)
        });
        times.filter(|(.., at)| is_time && *at <= now).map(|(subject, ..)| subject).collect()
    }
}
