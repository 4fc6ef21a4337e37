//! When the active host arms and disarms the failover, and when it has to stop the project (pure).
//!
//! All times are those at which a request was sent or a snapshot was begun, so a delay only makes the host stop earlier.

use fleet_types::standby::{Machine, Rule, Standby};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::leases::Lease;

/// What the active host needs of the record to go on without the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Terms {
    pub epoch: u64,
    pub generation: u64,
    pub rule: Rule,
    pub standby: Option<Machine>,
    pub candidate: Option<Machine>,
}

impl Terms {
    pub(super) fn of(record: &Standby) -> Self {
        Self {
            epoch: record.epoch,
            generation: record.generation,
            rule: record.rule.clone(),
            standby: record.standby.clone(),
            candidate: record.candidate.clone(),
        }
    }

    /// The host whose confirmations keep the project running without a quorum.
    pub(super) fn witness(&self) -> Option<&Machine> {
        self.standby.as_ref().or(self.candidate.as_ref())
    }

    /// Whether another host could take over without a command.
    pub(super) fn needs_fence(&self) -> bool {
        self.rule.max_loss_ms.is_some() && self.witness().is_some()
    }
}

/// Whether the standby host may take over without a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arming {
    Off,
    /// It has all writes from before `as_of`.
    Armed {
        as_of: Instant,
    },
    /// It may still be armed. The project stops at `until`, unless the standby host or the store confirms the disarming.
    Disarming {
        until: Instant,
    },
}

/// The timers of an active host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fence {
    /// Until then, a restarted agent needs no contact.
    grace_until: Instant,
    renewed: Option<Instant>,
    confirmed: Option<Instant>,
    arming: Arming,
    /// The last arm number.
    number: u64,
}

impl Fence {
    /// An agent that starts doesn't know whether its last arm number was disarmed.
    pub(super) fn new(grace_until: Instant, number: u64) -> Self {
        let arming =
            if number == 0 { Arming::Off } else { Arming::Disarming { until: grace_until } };
        Self { grace_until, renewed: None, confirmed: None, arming, number }
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// The number with which the failover is armed.
    pub(super) fn armed(&self) -> Option<u64> {
        matches!(self.arming, Arming::Armed { .. }).then_some(self.number)
    }

    /// Whether the standby host may believe that it is armed.
    pub(super) fn may_be_armed(&self) -> bool {
        self.arming != Arming::Off
    }

    pub(super) fn renewed(&self) -> Option<Instant> {
        self.renewed
    }

    pub(super) fn has_had_contact(&self) -> bool {
        self.renewed.is_some() || self.confirmed.is_some()
    }

    pub(super) fn note_renewal(&mut self, sent: Instant) {
        self.renewed = self.renewed.max(Some(sent));
    }

    /// The witness has confirmed a heartbeat of the present generation.
    pub(super) fn note_confirmation(&mut self, sent: Instant) {
        self.confirmed = self.confirmed.max(Some(sent));
    }

    /// The standby host or the store knows that this number and all lower ones are disarmed.
    pub(super) fn note_disarmed(&mut self, number: u64) {
        if number >= self.number {
            self.arming = Arming::Off;
            self.number = number;
        }
    }

    /// Forgets what a change of the record has made void.
    pub(super) fn change_terms(&mut self, old: &Terms, new: &Terms) {
        if old.generation != new.generation || old.witness() != new.witness() {
            self.confirmed = None;
        }
        if old.epoch != new.epoch || old.standby != new.standby {
            self.arming = Arming::Off;
        }
    }

    /// Arms or disarms. `as_of` is the time up to which the standby host has confirmed all writes.
    pub(super) fn advance(
        &mut self,
        rule: &Rule,
        as_of: Option<Instant>,
        now: Instant,
        wall_ms: u64,
    ) {
        let recent = as_of.filter(|as_of| now < *as_of + rule.late_after());
        self.arming = match (self.arming, recent, rule.max_loss()) {
            (Arming::Armed { .. }, Some(as_of), Some(_)) => Arming::Armed { as_of },
            (_, Some(as_of), Some(_)) => {
                self.number = wall_ms.max(self.number + 1);
                Arming::Armed { as_of }
            }
            (Arming::Armed { as_of }, ..) => Arming::Disarming { until: last_write(rule, as_of) },
            (other, ..) => other,
        };
    }

    /// When [`Self::advance`] will disarm.
    pub(super) fn disarms_at(&self, rule: &Rule) -> Option<Instant> {
        match self.arming {
            Arming::Armed { as_of } => Some(as_of + rule.late_after()),
            Arming::Off | Arming::Disarming { .. } => None,
        }
    }

    /// When the project has to stop, unless something is confirmed before.
    pub(super) fn deadline(&self, terms: &Terms) -> Option<Instant> {
        if !terms.needs_fence() {
            return None;
        }

        let contact = self.renewed.max(self.confirmed);
        let alone = contact.map_or(self.grace_until, |sent| sent + terms.rule.patience());
        Some(match self.arming {
            Arming::Off => alone,
            Arming::Armed { as_of } => alone.min(last_write(&terms.rule, as_of)),
            Arming::Disarming { until } => alone.min(until),
        })
    }

    /// The lease for the project's traffic; `None` leaves it as it is. Only contact prolongs it, so it also holds for an agent that
    /// crashes again and again. It lasts long enough for one restart.
    pub(super) fn lease(&self, terms: &Terms) -> Option<Lease> {
        if self.deadline(terms).is_none() {
            return Some(Lease::Lifted);
        }

        let alone = self.renewed.max(self.confirmed)? + terms.rule.patience() * 2;
        Some(Lease::Until(match self.arming {
            Arming::Off => alone,
            Arming::Armed { as_of } => alone.min(last_write(&terms.rule, as_of)),
            // Only the last agent knew how far the standby was behind.
            Arming::Disarming { until } if until == self.grace_until => return None,
            Arming::Disarming { until } => alone.min(until),
        }))
    }
}

/// When the containers have to begin to stop, so that a failover loses at most `max_loss`.
fn last_write(rule: &Rule, as_of: Instant) -> Instant {
    as_of + rule.max_loss().unwrap_or(Rule::TIME_MAX).saturating_sub(Rule::FENCE_GRACE)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// `patience` is 20 s, `late_after` 8 s, and `max_loss` less the grace 9.5 s.
    fn terms() -> Terms {
        let rule = Rule { max_loss_ms: Some(10_500), ..Rule::default() };
        Terms { rule, standby: Some(Machine::default()), ..Terms::default() }
    }

    /// Plays `EVENT@SECOND` or `EVENT@SECOND=NUMBER`, and returns the arm number and the deadline in seconds.
    fn play(saved_number: u64, script: &str) -> (Option<u64>, Option<u64>) {
        let start = base::time::now();
        let (fence, terms) = play_from(start, saved_number, script);
        (fence.armed(), fence.deadline(&terms).map(|at| (at - start).as_secs()))
    }

    fn play_from(start: Instant, saved_number: u64, script: &str) -> (Fence, Terms) {
        let mut terms = terms();
        let mut fence = Fence::new(start + terms.rule.patience(), saved_number);
        let mut as_of = None;
        for step in script.split_whitespace() {
            let (event, rest) = step.split_once('@').unwrap();
            let (second, number) = rest.split_once('=').unwrap_or((rest, "0"));
            let now = start + Duration::from_secs(second.parse().unwrap());
            let old = terms.clone();
            match event {
                "renewal" => fence.note_renewal(now),
                "ack" => fence.note_confirmation(now),
                "snapshot" => as_of = Some(now),
                "disarmed" => fence.note_disarmed(number.parse().unwrap()),
                "generation" => terms.generation += 1,
                "alone" => (terms.standby, as_of) = (None, None),
                "manual" => terms.rule.max_loss_ms = None,
                other => assert_eq!(other, "tick"),
            }
            fence.change_terms(&old, &terms);
            // The wall clock is stuck, and the numbers grow all the same.
            fence.advance(&terms.rule, as_of, now, 100);
        }
        (fence, terms)
    }

    #[test]
    fn only_contact_prolongs_the_lease_and_never_beyond_max_loss() {
        let start = base::time::now();
        let until = |millis| Some(Lease::Until(start + Duration::from_millis(millis)));
        for (saved_number, script, expected) in [
            (0, "", None),
            (0, "renewal@5", until(45_000)),
            (0, "renewal@5 snapshot@5", until(14_500)),
            (0, "snapshot@1 renewal@9", until(10_500)),
            (500, "renewal@5", None),
            (500, "renewal@5 disarmed@5=500", until(45_000)),
            (0, "renewal@5 manual@6", Some(Lease::Lifted)),
        ] {
            let (fence, terms) = play_from(start, saved_number, script);
            assert_eq!(fence.lease(&terms), expected, "{saved_number}: {script}");
        }
    }

    #[test]
    fn the_deadline_follows_from_contact_and_from_the_lag() {
        for (saved_number, script, expected) in [
            (0, "", (None, Some(20))),
            (0, "renewal@5", (None, Some(25))),
            (0, "renewal@5 ack@9", (None, Some(29))),
            (0, "renewal@5 ack@9 generation@10", (None, Some(25))),
            (0, "renewal@5 alone@6", (None, None)),
            (0, "snapshot@1 manual@2", (None, None)),
            (0, "snapshot@1", (Some(100), Some(10))),
            (0, "snapshot@1 snapshot@6", (Some(100), Some(15))),
            (0, "snapshot@1 renewal@9", (None, Some(10))),
            (0, "snapshot@1 renewal@9 disarmed@9=99", (None, Some(10))),
            (0, "snapshot@1 renewal@9 disarmed@9=100", (None, Some(29))),
            (0, "snapshot@1 tick@9 snapshot@9 disarmed@9=100", (Some(101), Some(18))),
            (500, "renewal@15", (None, Some(20))),
            (500, "renewal@15 disarmed@15=500", (None, Some(35))),
            (500, "snapshot@1", (Some(501), Some(10))),
            (0, "disarmed@0=700 snapshot@1", (Some(701), Some(10))),
        ] {
            assert_eq!(play(saved_number, script), expected, "{saved_number}: {script}");
        }
    }
}
