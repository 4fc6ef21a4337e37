//! All that a host knows of one dataset, and what follows from that (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engines::standby::Contents;
use fleet_types::limits::LEASE_TTL;
use fleet_types::reasons::DataHold;
use fleet_types::standby::{
    ConversionStep, Direction, Machine, Part, Rule, SnapshotId, Standby, SwitchStep,
};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::contact::{Facts, Monitor};
use super::descent::Descent;
use super::fence::{Fence, Terms};
use super::problems::{Problems, Seat, Source};
use super::wire::{Goodbye, Heartbeat};
use crate::leases::Lease;

/// What the record wants of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Active,
    Receiver,
    Released,
    Unlisted,
    /// Its data is of a later epoch than the record, so the store was restored.
    Ahead,
}

/// What the storage keeps for the next start of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Note {
    pub terms: Option<Terms>,
    pub arm_number: u64,
    /// Whether the agent has had no contact since its start. Otherwise a crash loop would put the fence off for ever.
    pub has_used_grace: bool,
    /// While the standby host is unreachable and may be armed: when the project has to stop, in milliseconds since 1970.
    /// Otherwise a crash of the agent would let a failover lose more than `max_loss`.
    pub stop_at_ms: Option<u64>,
    pub facts: Option<Facts>,
    /// When the copy was last found whole, in seconds since 1970.
    pub scrubbed_at: u64,
}

/// A snapshot, and what it is known to contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Taken {
    pub snapshot: SnapshotId,
    pub as_of: Instant,
    pub as_of_ms: u64,
    /// [`State::demand`] when it was begun.
    pub demand: u64,
}

/// A step that ends when the standby host has the snapshot for a demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Awaited {
    /// The id of the conversion or of the switch.
    pub id: u64,
    pub demand: u64,
}

/// The state of a worker.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct State {
    pub machine: Machine,
    /// The last record that was read. It stays while the store is away.
    pub record: Option<Arc<Standby>>,
    /// Whether that was read under the present lease.
    pub is_current: bool,
    /// `None` until the storage has answered.
    pub contents: Option<Contents>,
    pub present_paths: BTreeSet<String>,
    pub saved: Note,
    pub problems: Problems,
    /// The revision that is carried out.
    pub revision: u64,
    /// Whether enough is known for a report.
    pub is_reportable: bool,
    /// Whether `copied` and `was_late` have what an earlier agent has reported.
    pub has_inherited: bool,

    /// Grows before and after each `open`, so that a `close` that has overlapped with one doesn't count.
    pub openings: u64,
    /// `openings` at the beginning of the last `close` that has succeeded.
    pub closed_at: u64,
    pub is_closing: bool,
    pub open_parts: Option<BTreeSet<Part>>,
    pub lacking_part: Option<(u64, Part)>,
    pub fenced_at: Option<Instant>,
    pub copied: Option<(u64, Result<(), String>)>,
    pub converted: Option<Awaited>,
    pub flush: Option<Awaited>,
    pub descent: Descent,
    /// Since when the active host fails to open the data.
    pub failing_since: Option<Instant>,
    /// While the storage doesn't answer: whether no container has the data.
    pub is_idle: bool,
    pub is_damaged: bool,
    /// The last scrub that the record has asked for and that has succeeded, and the time of any last one.
    pub scrubbed: Option<u64>,
    pub scrubbed_at: u64,

    pub terms: Option<Terms>,
    pub fence: Fence,
    /// When this agent has begun to send in this epoch, and whether the standby was late before.
    pub active_since: Instant,
    pub was_late: bool,
    /// Grows when a snapshot is needed at once.
    pub demand: u64,
    pub taken: Option<Taken>,
    /// The last snapshot that each receiver has confirmed, by its node id.
    pub confirmed: BTreeMap<String, Taken>,
    /// The snapshots that each receiver may need as a parent.
    pub pins: BTreeMap<String, BTreeSet<SnapshotId>>,
    /// The highest version of the stream that each receiver knows.
    pub stream_versions: BTreeMap<Seat, u32>,
    /// Whether all containers with the data have a lease in the kernel.
    pub has_lease: bool,
    /// Whether the standby host has confirmed that they go on without it.
    pub may_lift_lease: bool,
    pub is_leaving: bool,
    /// Whether the data closes for the rest of this agent's run, because the machine shuts down or is cut off.
    pub is_shutting_down: bool,
    pub goodbye: Option<Goodbye>,
    pub has_said_goodbye: bool,

    pub monitor: Option<Monitor>,
    /// The epoch for which the storage is ready to receive.
    pub receives_in: Option<u64>,
}

impl State {
    pub(super) fn new(machine: Machine, now: Instant) -> Self {
        Self {
            machine,
            record: None,
            is_current: false,
            contents: None,
            present_paths: BTreeSet::new(),
            saved: Note::default(),
            problems: Problems::default(),
            revision: 0,
            is_reportable: false,
            has_inherited: false,
            openings: 0,
            closed_at: 0,
            is_closing: false,
            open_parts: None,
            lacking_part: None,
            fenced_at: None,
            copied: None,
            converted: None,
            flush: None,
            descent: Descent::Unknown,
            failing_since: None,
            is_idle: false,
            is_damaged: false,
            scrubbed: None,
            scrubbed_at: 0,
            terms: None,
            fence: Fence::new(now, 0),
            active_since: now,
            was_late: true,
            demand: 0,
            taken: None,
            confirmed: BTreeMap::new(),
            pins: BTreeMap::new(),
            stream_versions: BTreeMap::new(),
            has_lease: false,
            may_lift_lease: false,
            is_leaving: false,
            is_shutting_down: false,
            goodbye: None,
            has_said_goodbye: false,
            monitor: None,
            receives_in: None,
        }
    }

    /// Goes on from what an earlier agent has left. `started` is this agent's start, on both clocks.
    pub(super) fn resume(
        &mut self,
        contents: Contents,
        may_be_open: bool,
        (started, started_ms): (Instant, u64),
    ) {
        let note: Note = serde_json::from_slice(&contents.note).unwrap_or_default();
        let grace = match &note.terms {
            Some(terms) if !note.has_used_grace => terms.rule.patience(),
            _ => Duration::ZERO,
        };
        let remaining = note.stop_at_ms.map(|at_ms| at_ms.saturating_sub(started_ms));
        let grace = remaining.map_or(grace, |millis| grace.min(Duration::from_millis(millis)));

        // The store may have answered before the storage.
        let fence = Fence::new(started + grace, note.arm_number);
        let early = std::mem::replace(&mut self.fence, fence);
        self.fence.note_disarmed(early.number());
        if let Some(sent) = early.renewed() {
            self.fence.note_renewal(sent);
        }

        // A snapshot for the candidate must not displace the parent that the standby host has.
        if let Some(standby) = note.terms.as_ref().and_then(|terms| terms.standby.as_ref()) {
            let newest = contents.snapshots.iter().rev().take(4).copied().collect();
            self.pins.insert(standby.id.clone(), newest);
        }
        self.terms.clone_from(&note.terms);
        self.scrubbed_at = note.scrubbed_at;
        self.saved = note;
        self.active_since = started;
        if contents.is_open {
            self.descent = Descent::Shown;
        }
        self.openings = may_be_open.into();
        self.contents = Some(contents);
    }

    /// Draws the conclusions from a change or from the time.
    pub(super) fn advance(&mut self, now: Instant, wall_ms: u64) {
        self.failing_since = self.is_failing().then(|| self.failing_since.unwrap_or(now));
        if self.contents.is_none() {
            return;
        }
        self.follow_record(now);
        self.follow_descent(now, wall_ms);

        if let Some(terms) = &self.terms {
            let as_of = self.confirmed_by(Seat::Standby).map(|taken| taken.as_of);
            self.fence.advance(&terms.rule, as_of, now, wall_ms);
        }
        if self.fenced_at.is_none() && !self.is_closed() && self.is_past_deadline(now) {
            self.fenced_at = Some(now);
        } else if self.fenced_at.is_some() && self.is_closed() && self.has_store(now) {
            self.fenced_at = None;
        }
        if self.must_close() {
            self.open_parts = None;
        }
    }

    fn follow_record(&mut self, now: Instant) {
        let (Some(record), Some(role)) = (self.record.clone(), self.role()) else {
            // Without a record, no host can take over.
            if self.is_current {
                self.terms = None;
            }
            self.monitor = None;
            return;
        };
        if role == Role::Active {
            // After a planned move, the former active host has all the data.
            if self.monitor.is_some() {
                self.was_late = record.standby.is_none();
            }
            self.set_terms(Terms::of(&record), now);
        } else if self.is_closed() || role == Role::Ahead {
            // Until the data is closed, a restarted agent needs the terms to fence the project.
            self.terms = None;
        }

        if role != Role::Receiver {
            self.monitor = None;
            self.receives_in = None;
        } else if self.monitor.as_ref().is_none_or(|monitor| monitor.facts.epoch != record.epoch) {
            self.monitor = Some(Monitor::new(record.epoch, self.saved.facts.clone(), now));
        }
    }

    fn follow_descent(&mut self, now: Instant, wall_ms: u64) {
        let Some(record) = self.record.as_ref().filter(|_| self.role() == Some(Role::Active))
        else {
            return;
        };
        self.descent = self.descent.follow(record);
        if self.proof_ends().is_some_and(|end| end <= now) {
            self.descent = Descent::unproven(record.epoch, &self.snapshots(), wall_ms);
        }
    }

    /// When the active host no longer waits for the standby host to show its snapshots.
    fn proof_ends(&self) -> Option<Instant> {
        let waits = self.descent == Descent::Unknown
            && self.role() == Some(Role::Active)
            && self.has_data();
        Some(self.active_since + self.terms.as_ref().filter(|_| waits)?.rule.after())
    }

    /// Takes in the snapshots of the standby host.
    pub(super) fn compare(&mut self, theirs: &BTreeSet<SnapshotId>, wall_ms: u64) {
        let Some(epoch) = self.terms.as_ref().map(|terms| terms.epoch) else { return };
        // Without any data, the host has nothing to compare yet.
        let own = self.snapshots();
        if self.live_epoch() == Some(epoch) || !own.is_empty() {
            self.descent =
                self.descent.compare((epoch, self.record.as_deref()), [&own, theirs], wall_ms);
        }
    }

    /// Whether this is the active host, and an error keeps its data closed. A part that the data lacks has a cure of its own.
    fn is_failing(&self) -> bool {
        self.role() == Some(Role::Active)
            && self.problems.text_of(Source::Data).is_some()
            && self.lacking_part.is_none()
            && self.contents.as_ref().map_or(self.is_idle, |contents| !contents.is_open)
    }

    /// Whether the data is there, and may be used and sent.
    pub(super) fn has_valid_data(&self) -> bool {
        self.has_data() && self.descent == Descent::Shown
    }

    /// The id of the switch for which the data has to be closed.
    pub(super) fn flushing(&self) -> Option<u64> {
        let switch = self.record.as_ref()?.switch.as_ref()?;
        (switch.step == SwitchStep::Flushing).then_some(switch.id)
    }

    /// The lease for the traffic of the containers with the data; `None` leaves it as it is.
    pub(super) fn lease(&self) -> Option<Lease> {
        match self.role() {
            // Another host may serve by now.
            Some(Role::Receiver | Role::Released | Role::Unlisted) => None,
            Some(Role::Ahead) => Some(Lease::Lifted),
            None if self.is_current => Some(Lease::Lifted),
            None | Some(Role::Active) if self.may_lift_lease => Some(Lease::Lifted),
            None | Some(Role::Active) => self.fence.lease(self.terms.as_ref()?),
        }
    }

    /// The highest arm number that is void. A host that serves nothing loses no further write, so it leaves the failover armed.
    pub(super) fn disarmed(&self) -> u64 {
        if self.has_valid_data() {
            self.fence.number() - u64::from(self.fence.armed().is_some())
        } else {
            0
        }
    }

    fn set_terms(&mut self, new: Terms, now: Instant) {
        let old = self.terms.take().unwrap_or_default();
        self.fence.change_terms(&old, &new);
        if old.epoch != new.epoch {
            self.active_since = now;
            self.descent = Descent::Unknown;
            self.taken = None;
            self.confirmed.clear();
            self.pins.clear();
        }

        let receivers = [&new.standby, &new.candidate];
        let ids: Vec<_> = receivers.into_iter().flatten().map(|machine| &machine.id).collect();
        self.confirmed.retain(|id, _| ids.contains(&id));
        self.pins.retain(|id, _| ids.contains(&id));
        self.terms = Some(new);
    }

    /// When [`Self::advance`] has to be called although nothing happens.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let terms = self.terms.as_ref()?;
        let is_running = self.fenced_at.is_none() && !self.is_closed();
        let stop = if is_running { self.fence.deadline(terms) } else { None };
        stop.into_iter().chain(self.fence.disarms_at(&terms.rule)).chain(self.proof_ends()).min()
    }

    fn is_past_deadline(&self, now: Instant) -> bool {
        let deadline = self.terms.as_ref().and_then(|terms| self.fence.deadline(terms));
        deadline.is_some_and(|deadline| deadline <= now)
    }

    /// Whether the record is known to be true, and the fence has no objection. The standby host's ack is not enough.
    fn has_store(&self, now: Instant) -> bool {
        let rule = self.record.as_ref().map(|record| &record.rule);
        let patience = rule.map_or(LEASE_TTL, Rule::patience);
        let is_recent = self.fence.renewed().is_some_and(|sent| {
            now < sent + patience && self.fenced_at.is_none_or(|fenced_at| sent >= fenced_at)
        });
        self.is_current && is_recent && !self.is_past_deadline(now)
    }

    pub(super) fn live_epoch(&self) -> Option<u64> {
        self.contents.as_ref()?.live_epoch
    }

    pub(super) fn snapshots(&self) -> BTreeSet<SnapshotId> {
        self.contents.as_ref().map_or_default(|contents| contents.snapshots.clone())
    }

    pub(super) fn role(&self) -> Option<Role> {
        let record = self.record.as_ref()?;
        let machine = Some(&self.machine);
        Some(if self.live_epoch() > Some(record.epoch) {
            Role::Ahead
        } else if record.active == self.machine && !record.has_ended {
            Role::Active
        } else if record.standby.as_ref() == machine || record.candidate.as_ref() == machine {
            Role::Receiver
        } else if record.released.contains(&self.machine) {
            Role::Released
        } else {
            Role::Unlisted
        })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed_at == self.openings
    }

    pub(super) fn must_close(&self) -> bool {
        if self.fenced_at.is_some() || self.is_closing || self.is_shutting_down {
            return true;
        }
        let (Some(record), Some(role)) = (&self.record, self.role()) else { return false };
        match role {
            Role::Ahead => false,
            Role::Active => {
                let moves_out = record.conversion.as_ref().is_some_and(|conversion| {
                    conversion.direction != Direction::In
                        && conversion.step != ConversionStep::Stopping
                });
                self.flushing().is_some()
                    || moves_out
                    || self.descent == Descent::Older
                    || self.live_epoch() != Some(record.epoch)
            }
            Role::Receiver | Role::Released | Role::Unlisted => true,
        }
    }

    pub(super) fn may_open(&self, now: Instant) -> bool {
        let needs_note = self.terms.as_ref().is_some_and(Terms::needs_fence);
        self.role() == Some(Role::Active)
            && self.record.as_ref().is_some_and(|record| !record.parts.is_empty())
            && self.descent == Descent::Shown
            && !self.must_close()
            && !self.is_leaving
            && self.has_store(now)
            && (!needs_note || self.saved.terms == self.terms)
    }

    pub(super) fn is_open(&self) -> bool {
        self.record.as_ref().is_some_and(|record| self.open_parts.as_ref() == Some(&record.parts))
    }

    /// Why containers can't start; `None` if they can.
    pub(super) fn hold(&self) -> Option<DataHold> {
        // The assignment for a new part may come before the record that has it.
        let conversion = self.record.as_ref().and_then(|record| record.conversion.as_ref());
        let gets_parts = conversion.is_some_and(|conversion| {
            conversion.direction == Direction::In && conversion.step == ConversionStep::Switching
        });

        if self.fenced_at.is_some() {
            Some(DataHold::Fenced)
        } else if self.role() != Some(Role::Active) {
            Some(DataHold::NotActive)
        } else if self.is_open() && self.is_current && !gets_parts && !self.is_leaving {
            let services = self.record.as_ref()?.users_of_lost_parts();
            (!services.is_empty()).then_some(DataHold::Lost(services))
        } else {
            let mut sources = [Source::Data, Source::Note].into_iter();
            let error = sources.find_map(|source| self.problems.text_of(source));
            Some(error.map_or(DataHold::Closed, |error| DataHold::Failing(error.to_owned())))
        }
    }

    /// What the note should have.
    pub(super) fn note(&self) -> Note {
        let facts = match self.role() {
            None => self.saved.facts.clone(),
            Some(_) => self.monitor.as_ref().map(|monitor| monitor.facts.clone()),
        };
        let needs_fence = self.terms.as_ref().is_some_and(Terms::needs_fence);
        Note {
            terms: self.terms.clone(),
            arm_number: self.fence.number(),
            has_used_grace: needs_fence && !self.fence.has_had_contact(),
            stop_at_ms: self.stop_at_ms(),
            facts,
            scrubbed_at: self.scrubbed_at,
        }
    }

    /// This changes with each snapshot, so it is saved only while none arrives. An agent that stops in good order either
    /// prevents the automatic failover or stops the project, so it leaves no deadline.
    fn stop_at_ms(&self) -> Option<u64> {
        if self.reaches_standby() || self.is_leaving || !self.fence.may_be_armed() {
            return None;
        }
        let writing = self.terms.as_ref()?.rule.max_loss()?.saturating_sub(Rule::FENCE_GRACE);
        let as_of_ms = self.confirmed_by(Seat::Standby)?.as_of_ms;
        Some(as_of_ms + u64::try_from(writing.as_millis()).ok()?)
    }

    pub(super) fn reaches_standby(&self) -> bool {
        self.receiver(Seat::Standby).is_some()
            && self.problems.text_of(Source::Link(Seat::Standby)).is_none()
    }

    /// The host that could take over from the running project, unless it has confirmed this agent's goodbye.
    pub(super) fn uninformed_witness(&self) -> Option<Machine> {
        let terms = self.terms.as_ref().filter(|terms| terms.needs_fence())?;
        terms.witness().filter(|_| !self.is_closed() && !self.has_said_goodbye).cloned()
    }

    /// Whether the note has to be saved. A host that has never had a role stores nothing.
    pub(super) fn is_note_outdated(&self) -> bool {
        let note = self.note();
        let is_needed = note.terms.is_some() || note.facts.is_some();
        self.contents.is_some() && is_needed && note != self.saved
    }

    pub(super) fn receiver(&self, seat: Seat) -> Option<&Machine> {
        let terms = self.terms.as_ref()?;
        match seat {
            Seat::Standby => terms.standby.as_ref(),
            Seat::Candidate => terms.candidate.as_ref(),
        }
    }

    pub(super) fn confirmed_by(&self, seat: Seat) -> Option<Taken> {
        self.confirmed.get(&self.receiver(seat)?.id).copied()
    }

    /// Whether there is data to take snapshots of.
    pub(super) fn has_data(&self) -> bool {
        let is_complete = self.record.as_ref().is_none_or(|record| !record.parts.is_empty());
        is_complete
            && self.terms.as_ref().is_some_and(|terms| self.live_epoch() == Some(terms.epoch))
    }

    /// The next heartbeat, without its time.
    pub(super) fn heartbeat(&self, seat: Seat) -> Heartbeat {
        let saved = self.saved.terms.as_ref();
        let is_to_standby = seat == Seat::Standby
            && saved.is_some_and(|terms| terms.standby.as_ref() == self.receiver(seat));
        let armed = self.fence.armed().filter(|number| *number <= self.saved.arm_number);
        Heartbeat {
            generation: saved.map_or(0, |terms| terms.generation),
            is_to_standby,
            armed: if is_to_standby { armed } else { None },
            disarmed: self.disarmed(),
            goodbye: self.goodbye,
            has_lease: self.has_lease,
        }
    }

    /// Asks for a snapshot at once, and returns the demand that it will have.
    pub(super) fn demand_snapshot(&mut self) -> u64 {
        self.demand += 1;
        self.demand
    }

    /// The standby host's snapshot, if that was begun after a demand.
    pub(super) fn delivered(&self, demand: u64) -> Option<SnapshotId> {
        let taken = self.confirmed_by(Seat::Standby)?;
        (taken.demand >= demand).then_some(taken.snapshot)
    }
}

#[cfg(test)]
mod tests {
    use fleet_types::standby::{Inability, Switch};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    fn machine(name: &str) -> Machine {
        Machine { name: name.to_owned(), id: name.to_owned() }
    }

    fn record() -> Standby {
        Standby {
            rule: Rule { max_loss_ms: Some(30_000), ..Rule::default() },
            epoch: 1,
            active: machine("a"),
            standby: Some(machine("s")),
            parts: [Part::Volume("data".to_owned())].into(),
            ..Standby::default()
        }
    }

    /// An agent that starts on the active host, with open data.
    fn restarted(has_used_grace: bool, now: Instant) -> State {
        let note = Note { terms: Some(Terms::of(&record())), has_used_grace, ..Note::default() };
        restarted_with(&note, now, 0)
    }

    fn restarted_with(note: &Note, now: Instant, wall_ms: u64) -> State {
        let note = serde_json::to_vec(note).unwrap();
        let contents = Contents { live_epoch: Some(1), is_open: true, note, ..Contents::default() };
        let mut state = State::new(machine("a"), now);
        state.resume(contents, true, (now, wall_ms));
        state.advance(now, 0);
        state
    }

    fn read(state: &mut State, record: Standby, now: Instant) {
        state.record = Some(Arc::new(record));
        state.is_current = true;
        state.fence.note_renewal(now);
        state.advance(now, 0);
    }

    #[test]
    fn a_restarted_agent_fences_without_the_store_and_gets_its_grace_only_once() {
        let now = base::time::now();
        let mut state = restarted(false, now);
        assert!(!state.must_close() && state.note().has_used_grace);
        assert_eq!(state.next_deadline(), Some(now + PATIENCE));
        state.advance(now + PATIENCE, 0);
        assert_eq!((state.must_close(), state.hold()), (true, Some(DataHold::Fenced)));
        assert!(restarted(true, now).must_close());
    }

    /// An active host whose standby has the writes up to second 100 of the wall clock.
    fn armed(now: Instant) -> State {
        let mut state = restarted(false, now);
        let snapshot = SnapshotId::default();
        let taken = Taken { snapshot, as_of: now, as_of_ms: 100_000, demand: 0 };
        state.confirmed.insert("s".to_owned(), taken);
        read(&mut state, record(), now);
        state
    }

    #[test]
    fn a_crash_on_a_host_that_is_cut_off_keeps_the_deadline_of_max_loss() {
        let now = base::time::now();
        let mut state = armed(now);
        state.problems.add(Source::Link(Seat::Standby), &"no route", true, now);
        for (restart_ms, seconds_left) in [(101_000, 20), (119_000, 10), (500_000, 0)] {
            let next = restarted_with(&state.note(), now, restart_ms);
            let deadline = next.fence.deadline(&Terms::of(&record()));
            assert_eq!(deadline, Some(now + Duration::from_secs(seconds_left)), "{restart_ms}");
        }
    }

    #[test]
    fn a_late_restart_stops_nothing_if_no_failover_was_pending() {
        let now = base::time::now();
        for case in ["connected", "stopped in good order", "disarmed"] {
            let mut state = armed(now);
            if case != "connected" {
                state.problems.add(Source::Link(Seat::Standby), &"no route", true, now);
            }
            state.is_leaving = case == "stopped in good order";
            if case == "disarmed" {
                state.fence.note_disarmed(state.fence.number());
            }
            assert!(!restarted_with(&state.note(), now, 500_000).must_close(), "{case}");
        }
    }

    #[test]
    fn fenced_data_opens_with_the_store_and_not_with_the_standby_host() {
        let start = base::time::now();
        let mut state = restarted(false, start);
        read(&mut state, record(), start);
        let now = start + PATIENCE;
        state.advance(now, 0);
        state.closed_at = state.openings;

        state.fence.note_confirmation(now);
        state.advance(now, 0);
        assert!(!state.may_open(now));

        read(&mut state, record(), now);
        assert!(state.may_open(now));
    }

    #[test]
    fn after_a_boot_the_data_opens_only_if_the_standby_has_nothing_later() {
        let id = |at_ms| SnapshotId { epoch: 1, at_ms };
        let now = base::time::now();
        for (theirs, may_open, inability) in
            [(None, false, None), (Some(5), true, None), (Some(6), false, Some(Inability::Older))]
        {
            let note =
                serde_json::to_vec(&Note { terms: Some(Terms::of(&record())), ..Note::default() })
                    .unwrap();
            let mut state = State::new(machine("a"), now);
            state.resume(
                Contents {
                    live_epoch: Some(1),
                    snapshots: [id(5)].into(),
                    note,
                    ..Contents::default()
                },
                false,
                (now, 0),
            );
            read(&mut state, record(), now);
            if let Some(at_ms) = theirs {
                state.compare(&[id(at_ms)].into(), 9);
            }
            assert_eq!(
                (state.may_open(now), state.report(now).unwrap().inability),
                (may_open, inability),
                "{theirs:?}"
            );
        }
    }

    #[test]
    fn a_host_that_has_lost_its_role_prolongs_no_lease() {
        let now = base::time::now();
        let mut state = armed(now);
        assert!(matches!(state.lease(), Some(Lease::Until(_))));
        read(
            &mut state,
            Standby { epoch: 2, active: machine("s"), standby: None, ..record() },
            now,
        );
        assert_eq!(state.lease(), None);
    }

    #[test]
    fn the_record_says_when_the_data_closes() {
        let flushing = Switch { step: SwitchStep::Flushing, ..Switch::default() };
        for (record, must_close) in [
            (record(), false),
            (Standby { switch: Some(Switch::default()), ..record() }, false),
            (Standby { switch: Some(flushing), ..record() }, true),
            (Standby { epoch: 2, active: machine("s"), ..record() }, true),
            (Standby { epoch: 3, ..record() }, true),
            (Standby { epoch: 0, active: machine("s"), ..record() }, false),
        ] {
            let now = base::time::now();
            let mut state = restarted(false, now);
            read(&mut state, record.clone(), now);
            assert_eq!(state.must_close(), must_close, "{record:?}");
        }
    }

    #[test]
    fn the_standby_is_not_late_right_after_a_planned_move() {
        let now = base::time::now();
        let mut state = State::new(machine("s"), now);
        state.resume(Contents::default(), false, (now, 0));
        read(&mut state, record(), now);

        let now = now + Duration::from_hours(1);
        let standby = Some(machine("a"));
        read(&mut state, Standby { epoch: 2, active: machine("s"), standby, ..record() }, now);
        assert!(!state.report(now).unwrap().is_late);
    }

    #[test]
    fn a_restart_makes_the_standby_late_only_after_some_time() {
        let now = base::time::now();
        let mut state = restarted(false, now);
        read(&mut state, record(), now);
        assert!(state.report(now).unwrap().is_late);
        state.was_late = false;
        assert!(!state.report(now).unwrap().is_late);
        assert!(state.report(now + record().rule.late_after()).unwrap().is_late);
    }
}
