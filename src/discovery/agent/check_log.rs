//! Logs when a check begins to fail, and when it passes again.
//!
//! A line has no output of the check, because that may contain a URL with a password or a page of
//! the service. The lines of each check and of all together are limited. A change that was left out
//! is logged with a later result, if it still holds.

use std::time::Duration;

use base::model::{Check, CheckStatus};
use tokio::time::Instant;

/// The time for which the limits count.
const PERIOD: Duration = Duration::from_mins(1);
/// Maximum number of lines about one check in a period, so that a check that flaps hides no other.
const LINES_A_CHECK_MAX: u8 = 6;
/// Maximum number of lines about all checks in a period.
const LINES_MAX: u8 = 100;

/// Counts the lines of the present period.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lines {
    began: Option<Instant>,
    count: u8,
}

impl Lines {
    fn is_below(&mut self, max: u8, now: Instant) -> bool {
        if self.began.is_none_or(|began| now - began >= PERIOD) {
            *self = Self { began: Some(now), count: 0 };
        }
        self.count < max
    }
}

/// What the log says about a check.
#[derive(Clone, Debug, Default)]
pub(super) struct Logged {
    /// The status in its last line; `None` if it passes, or has no line.
    failure: Option<CheckStatus>,
    lines: Lines,
}

impl Logged {
    /// Logs the status of a result if it is new and the limits allow it. Returns whether it did.
    pub(super) fn log(
        &mut self,
        check: &Check,
        status: &CheckStatus,
        all: &mut Lines,
        now: Instant,
    ) -> bool {
        let failure = Some(status).filter(|status| **status != CheckStatus::Passing);
        if failure == self.failure.as_ref()
            || !self.lines.is_below(LINES_A_CHECK_MAX, now)
            || !all.is_below(LINES_MAX, now)
        {
            return false;
        }
        self.failure = failure.cloned();
        self.lines.count += 1;
        all.count += 1;
        let (kind, service, check) = (check.kind.as_str(), &check.service_name, &check.id);
        if failure.is_some() {
            let status = status.as_str();
            tracing::warn!(
                check,
                service,
                kind,
                status,
                "a check fails; `portolan status` says why"
            );
        } else {
            tracing::info!(check, service, kind, "a check passes again");
        }
        if all.count == LINES_MAX {
            tracing::warn!("many checks change; no more of them are logged for up to a minute");
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use CheckStatus::{Critical, Passing, Warning};

    use super::*;

    #[test]
    fn changes_are_logged_within_limits() {
        let (check, now, mut all) = (Check::default(), Instant::now(), Lines::default());
        let mut one = Logged::default();
        let results = [Passing, Critical, Critical, Warning, Passing, Passing];
        let logged = results.map(|status| one.log(&check, &status, &mut all, now));
        assert_eq!(logged, [false, true, false, true, true, false]);
        let flaps = [Critical, Passing, Critical, Passing];
        let logged = flaps.map(|status| one.log(&check, &status, &mut all, now));
        assert_eq!(logged, [true, true, true, false]);
        let others = (0..500).filter(|_| Logged::default().log(&check, &Critical, &mut all, now));
        assert_eq!(others.count(), usize::from(LINES_MAX - LINES_A_CHECK_MAX));
        assert!(one.log(&check, &Passing, &mut all, now + PERIOD), "it was left out before");
    }
}
