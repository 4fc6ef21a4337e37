//! What a standby host or a candidate knows of the active host (pure).

use std::time::Duration;

use fleet_types::standby::{Contact, SnapshotId, StandbyReport};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::wire::{Goodbye, Heartbeat};

/// After this time without a heartbeat, the active host no longer counts as heard.
const HEARD_FOR: Duration = Duration::from_secs(4);
/// After this time without a heartbeat, its machine is probed.
const PROBE_AFTER: Duration = Duration::from_millis(1500);
/// A probe can pass a heartbeat, so only so many answers show a machine without its agent.
const ANSWERS_TO_LATCH: u32 = 2;

/// The part that outlasts the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Facts {
    pub epoch: u64,
    pub generation: u64,
    /// Both numbers only grow, so a heartbeat that was delayed on an earlier stream undoes nothing.
    armed: u64,
    disarmed: u64,
    is_unattended: bool,
    has_shut_down: bool,
    has_lease: bool,
    /// This is brought up to date only while the active host is silent, so that no heartbeat costs a write.
    pub newest: Option<(SnapshotId, u64)>,
}

impl Facts {
    pub(super) fn armed(&self) -> Option<u64> {
        (self.armed > self.disarmed).then_some(self.armed)
    }
}

/// Follows the heartbeats and the probes of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Monitor {
    pub facts: Facts,
    /// The last heartbeat, or else the start of this monitor.
    heard: Instant,
    newest: Option<(SnapshotId, u64)>,
    /// The last probe that was answered since then.
    answered: Option<Instant>,
    answers: u32,
    is_answering: bool,
    /// Whether the store may have a report that allows a takeover. An earlier agent may have written one.
    is_withholding: bool,
}

impl Monitor {
    pub(super) fn new(epoch: u64, saved: Option<Facts>, now: Instant) -> Self {
        let saved = saved.filter(|facts| facts.epoch == epoch);
        let facts = saved.unwrap_or(Facts { epoch, ..Facts::default() });
        Self {
            heard: now,
            newest: facts.newest,
            answered: None,
            answers: 0,
            is_answering: false,
            is_withholding: true,
            facts,
        }
    }

    /// `generation` is that of this host's record. Another one may have other times, so it isn't adopted.
    pub(super) fn note_heartbeat(&mut self, heartbeat: &Heartbeat, generation: u64, now: Instant) {
        self.heard = now;
        self.answered = None;
        self.answers = 0;
        self.is_answering = false;

        let facts = &mut self.facts;
        if heartbeat.is_to_standby && heartbeat.generation == generation {
            facts.generation = generation;
        }
        facts.armed = facts.armed.max(heartbeat.armed.unwrap_or(0));
        facts.disarmed = facts.disarmed.max(heartbeat.disarmed);
        facts.is_unattended = heartbeat.goodbye == Some(Goodbye::InUse);
        facts.has_shut_down = heartbeat.goodbye == Some(Goodbye::Idle);
        // The containers go on writing, and nothing is sent. The next agent arms with a higher number.
        if facts.is_unattended {
            facts.disarmed = facts.disarmed.max(facts.armed);
        }
        facts.has_lease = heartbeat.has_lease && !facts.is_unattended;
    }

    pub(super) fn note_snapshot(&mut self, snapshot: SnapshotId, as_of_ms: u64) {
        self.newest = self.newest.max(Some((snapshot, as_of_ms)));
    }

    /// When the probes begin.
    pub(super) fn probe_at(&self) -> Instant {
        self.heard + PROBE_AFTER
    }

    pub(super) fn note_probe(&mut self, began: Instant, is_answered: bool, now: Instant) {
        // A heartbeat has come meanwhile.
        if began < self.probe_at() {
            return;
        }

        self.is_answering = is_answered;
        if is_answered {
            self.answered = Some(now);
            self.answers = self.answers.saturating_add(1);
            self.facts.is_unattended |=
                self.answers >= ANSWERS_TO_LATCH && !self.facts.has_shut_down;
        }
        self.facts.newest = self.newest;
    }

    pub(super) fn contact(&self, after: Duration, now: Instant) -> Contact {
        if now < self.heard + HEARD_FOR {
            Contact::Heard
        } else if self.is_answering {
            Contact::Answering
        } else if now < self.answered.unwrap_or(self.heard) + after {
            Contact::Missed
        } else if self.facts.is_unattended {
            Contact::Unattended
        } else {
            Contact::Gone
        }
    }

    /// Whether the active host's kernel has ended the project's traffic, whatever the probes find.
    pub(super) fn has_lease_ended(&self, after: Duration, now: Instant) -> bool {
        self.facts.has_lease && now >= self.heard + after
    }

    /// The time up to which a snapshot has all writes.
    pub(super) fn as_of_ms(&self, snapshot: SnapshotId) -> u64 {
        let known = self.newest.filter(|(newest, _)| *newest == snapshot);
        known.map_or(snapshot.at_ms, |(_, as_of_ms)| as_of_ms)
    }

    /// Must be called before this report is sent to the store.
    pub(super) fn note_writing(&mut self, report: &StandbyReport) {
        self.is_withholding |= report.allows_takeover();
    }

    /// The store has this report, and no earlier write can replace it.
    pub(super) fn note_stored(&mut self, report: &StandbyReport) {
        self.is_withholding = report.allows_takeover();
    }

    pub(super) fn may_confirm(&self) -> bool {
        !self.is_withholding
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays `EVENT@SECOND`, and returns the monitor and its contact at the last event. `after` is 60 s.
    fn play(script: &str) -> (Monitor, Contact) {
        let start = base::time::now();
        let mut monitor = Monitor::new(1, None, start);
        let mut contact = Contact::Heard;
        for step in script.split_whitespace() {
            let (event, second) = step.split_once('@').unwrap();
            let now = start + Duration::from_secs(second.parse().unwrap());
            let plain = Heartbeat { generation: 3, is_to_standby: true, ..Heartbeat::default() };
            let heartbeat = match event {
                "beat" => Some(plain),
                "arm" => Some(Heartbeat { armed: Some(7), ..plain }),
                "disarm" => Some(Heartbeat { disarmed: 7, ..plain }),
                "leased" => Some(Heartbeat { has_lease: true, ..plain }),
                "lifted" => {
                    Some(Heartbeat { has_lease: true, goodbye: Some(Goodbye::InUse), ..plain })
                }
                "ahead" => Some(Heartbeat { generation: 4, ..plain }),
                "in-use" => Some(Heartbeat { goodbye: Some(Goodbye::InUse), ..plain }),
                "idle" => Some(Heartbeat { goodbye: Some(Goodbye::Idle), ..plain }),
                _ => None,
            };
            let report = StandbyReport { contact, ..StandbyReport::default() };
            match (event, heartbeat) {
                (_, Some(heartbeat)) => monitor.note_heartbeat(&heartbeat, 3, now),
                ("answer" | "silence", _) => monitor.note_probe(now, event == "answer", now),
                ("restart", _) => monitor = Monitor::new(1, Some(monitor.facts), now),
                ("writing", _) => monitor.note_writing(&report),
                ("stored", _) => monitor.note_stored(&report),
                (other, _) => panic!("{other}"),
            }
            contact = monitor.contact(Duration::from_mins(1), now);
        }
        (monitor, contact)
    }

    #[test]
    fn the_contact_follows_from_heartbeats_and_probes() {
        for (script, expected) in [
            ("beat@1 silence@3", Contact::Heard),
            ("beat@1 silence@60", Contact::Missed),
            ("beat@1 silence@61", Contact::Gone),
            ("beat@1 answer@99", Contact::Answering),
            ("beat@1 answer@3 silence@62", Contact::Missed),
            ("beat@1 answer@3 silence@63", Contact::Gone),
            ("beat@1 answer@2 answer@3 silence@99", Contact::Gone),
            ("beat@1 answer@3 answer@4 silence@99", Contact::Unattended),
            ("beat@1 answer@3 answer@4 restart@5 silence@99", Contact::Unattended),
            ("beat@1 answer@3 answer@4 beat@5 silence@99", Contact::Gone),
            ("in-use@1 silence@99", Contact::Unattended),
            ("idle@1 answer@3 answer@4 silence@99", Contact::Gone),
            ("beat@1 restart@50 silence@99", Contact::Missed),
        ] {
            assert_eq!(play(script).1, expected, "{script}");
        }
    }

    #[test]
    fn no_heartbeat_is_confirmed_while_the_store_may_allow_a_takeover() {
        for (script, expected) in [
            ("beat@1", false),
            ("beat@1 stored@1", true),
            ("beat@1 stored@1 silence@9 writing@9", true),
            ("beat@1 stored@1 silence@70 writing@70 beat@71 writing@71", false),
            ("beat@1 silence@70 writing@70 stored@70 beat@71", false),
            ("beat@1 silence@70 writing@70 beat@71 stored@71", true),
            ("beat@1 stored@1 restart@2 beat@3", false),
        ] {
            assert_eq!(play(script).0.may_confirm(), expected, "{script}");
        }
    }

    #[test]
    fn a_lease_ends_with_the_heartbeats_unless_the_agent_has_lifted_it() {
        for (script, seconds, expected) in [
            ("leased@0 answer@3 answer@4", 59, false),
            ("leased@0 answer@3 answer@4", 60, true),
            ("leased@0 restart@5", 60, true),
            ("leased@0 beat@1", 60, false),
            ("leased@0 lifted@1", 60, false),
        ] {
            let (monitor, _) = play(script);
            let now = monitor.heard + Duration::from_secs(seconds);
            assert_eq!(monitor.has_lease_ended(Duration::from_mins(1), now), expected, "{script}");
        }
    }

    #[test]
    fn a_late_heartbeat_arms_nothing_and_another_generation_is_not_adopted() {
        assert_eq!(play("arm@1 beat@2").0.facts.armed(), Some(7));
        assert_eq!(play("arm@1 in-use@2 beat@3").0.facts.armed(), None);
        assert_eq!(play("arm@1 disarm@2 arm@3").0.facts.armed(), None);
        assert_eq!(play("beat@1 ahead@2").0.facts.generation, 3);
    }
}
