//! Collects what other members report about the id of this member, and limits how often this member
//! answers.
//!
//! foca would answer each such report immediately: it declares every other identity with its own id
//! dead, and takes a new identity when it is declared dead itself. Two agents with the same id, for
//! example after a machine was cloned, would declare each other dead forever, as fast as packets
//! travel. Therefore foca doesn't receive such reports. This module collects them, and only the
//! newest report is answered, at a limited rate. [`super::duplicate_id`] contains the answers.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

use std::time::Duration;

use bytes::BufMut as _;
use foca::{Codec as _, Member as Seen, Message, State};
use tokio::time::Instant;
use uuid::Uuid;

use super::identity::{Identity, Wire, WireError};

/// The first pause between two answers to reports of a newer identity. Each further pause is twice
/// as long.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
/// Maximum pause. If this member answers no report for twice this time, the next pause is
/// [`PAUSE_FIRST`] again.
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// Minimum time between two refutations of a suspicion.
const REFUTE_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two TCP checks of members that declared this member dead.
const ASK_PAUSE: Duration = Duration::from_secs(1);

/// A report about another identity with this member's id, or about the death of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Report {
    pub(super) identity: Identity,
    /// Whether the identity is reported as dead.
    pub(super) down: bool,
}

/// The reports that wait for an answer.
#[derive(Debug, Default)]
pub(super) struct Reports {
    newest: Option<Report>,
    /// The highest incarnation of this member that others suspect.
    suspected: Option<u16>,
    /// When a report was answered last, and the pause after that.
    answered: Option<(Instant, Duration)>,
    /// When a suspicion was refuted last.
    refuted: Option<Instant>,
    /// When a member that declared this member dead was checked last.
    asked: Option<Instant>,
}

impl Reports {
    /// Stores how another member sees an identity with the id of `me`. An identity older than `me`
    /// is ignored, because the others will receive the newer one.
    pub(super) fn add(&mut self, seen: &Seen<Identity>, me: Identity) {
        let (identity, down) = (*seen.id(), seen.state() == State::Down);
        if identity == me && seen.state() == State::Suspect {
            self.suspected = self.suspected.max(Some(seen.incarnation()));
        } else if identity > me || (identity == me && down) {
            self.newest = self.newest.max(Some(Report { identity, down }));
        }
    }

    /// Takes the newest report, if it may be answered now.
    pub(super) fn take_due_report(&mut self, now: Instant) -> Option<Report> {
        let rests = self.rest_ends().is_some_and(|until| now < until);
        let report = self.newest.take_if(|_| !rests)?;
        let pause = match self.answered {
            Some((at, pause))
                if now.saturating_duration_since(at) < PAUSE_MAX.saturating_mul(2) =>
            {
                pause.saturating_mul(2).min(PAUSE_MAX)
            }
            _ => PAUSE_FIRST,
        };
        self.answered = Some((now, pause));
        Some(report)
    }

    /// Takes the suspected incarnation, if the suspicion may be refuted now.
    pub(super) fn take_due_suspicion(&mut self, now: Instant) -> Option<u16> {
        let rests = self.refuted.is_some_and(|at| now < after(at, REFUTE_PAUSE));
        let suspected = self.suspected.take_if(|_| !rests)?;
        self.refuted = Some(now);
        Some(suspected)
    }

    /// Whether a member that declared this member dead may be checked now. If so, the next check is
    /// allowed only after [`ASK_PAUSE`].
    pub(super) fn may_check(&mut self, now: Instant) -> bool {
        let may = self.asked.is_none_or(|at| now >= after(at, ASK_PAUSE));
        if may {
            self.asked = Some(now);
        }
        may
    }

    /// When the next stored report may be answered.
    pub(super) fn due(&self) -> Option<Instant> {
        let report = self.newest.and(self.rest_ends());
        let suspicion = self.suspected.and(self.refuted).map(|at| after(at, REFUTE_PAUSE));
        report.into_iter().chain(suspicion).min()
    }

    /// When the pause after the last answer ends.
    fn rest_ends(&self) -> Option<Instant> {
        self.answered.map(|(at, pause)| after(at, pause))
    }
}

/// The moment at which a pause that began at `at` ends.
fn after(at: Instant, pause: Duration) -> Instant {
    at.checked_add(pause).unwrap_or(at)
}

/// A message without its reports about one id, and these reports.
type Split = (Vec<u8>, Vec<Seen<Identity>>);

/// Removes the reports about one id from a message of the failure detector, and those about members
/// for which `is_full_for` returns true: foca itself has no limit of members. Returns `None` if
/// there are no such reports, which is the usual case.
pub(super) fn split(
    message: &[u8],
    id: Uuid,
    is_full_for: impl Fn(Uuid) -> bool,
) -> Result<Option<Split>, WireError> {
    let mut rest = message;
    let header = Wire.decode_header(&mut rest)?;
    let head = message.len().saturating_sub(rest.len());
    // As in foca: a broadcast contains no list of members.
    if rest.len() < 2 || header.message == Message::Broadcast {
        return Ok(None);
    }
    let count = bytes::Buf::get_u16(&mut rest);
    let (mut kept, mut others) = (Vec::new(), 0_u16);
    let mut of_id = Vec::new();
    for _ in 0..count {
        let before = rest;
        let seen = Wire.decode_member(&mut rest)?;
        if seen.id().id == id {
            of_id.push(seen);
        } else if !is_full_for(seen.id().id) {
            let length = before.len().saturating_sub(rest.len());
            kept.extend_from_slice(before.get(..length).unwrap_or_default());
            others = others.saturating_add(1);
        }
    }
    if others == count {
        return Ok(None);
    }
    let mut without = message.get(..head).unwrap_or_default().to_vec();
    without.put_u16(others);
    without.extend_from_slice(&kept);
    without.extend_from_slice(rest);
    Ok(Some((without, of_id)))
}

#[cfg(test)]
mod tests {
    use base::time;
    use foca::Header;

    use super::*;

    fn identity(id: u128, generation: u64) -> Identity {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], 8301));
        Identity { generation, address, id: Uuid::from_u128(id) }
    }

    #[test]
    fn reports_about_one_id_are_removed_from_a_message() {
        let header = |message| Header {
            src: identity(1, 1),
            src_incarnation: 0,
            dst: identity(2, 1),
            message,
        };
        let message = |message: Message<Identity>, members: &[Seen<Identity>]| {
            let mut bytes = Vec::new();
            Wire.encode_header(&header(message), &mut bytes).unwrap();
            bytes.put_u16(u16::try_from(members.len()).unwrap());
            for seen in members {
                Wire.encode_member(seen, &mut bytes).unwrap();
            }
            bytes.extend_from_slice(b"rumors");
            bytes
        };
        let (three, four) = (Seen::alive(identity(3, 1)), Seen::down(identity(4, 1)));
        let own = [Seen::down(identity(2, 1)), Seen::alive(identity(2, 9))];
        let mixed = message(
            Message::Gossip,
            &[three.clone(), own[0].clone(), four.clone(), own[1].clone()],
        );
        let (without, found) = split(&mixed, Uuid::from_u128(2), |_| false).unwrap().unwrap();
        assert_eq!(without, message(Message::Gossip, &[three, four]));
        assert_eq!(found, own);
        assert!(split(&without, Uuid::from_u128(2), |_| false).unwrap().is_none());
        assert!(
            split(mixed.get(..60).unwrap_or_default(), Uuid::from_u128(2), |_| false).is_err(),
            "truncated"
        );
        let mut broadcast = Vec::new();
        Wire.encode_header(&header(Message::Broadcast), &mut broadcast).unwrap();
        broadcast.extend_from_slice(b"rumors");
        assert!(split(&broadcast, Uuid::from_u128(2), |_| false).unwrap().is_none());
    }

    #[test]
    fn the_newest_report_is_answered_at_a_limited_rate() {
        let (now, me) = (time::now(), identity(2, 5));
        let mut reports = Reports::default();
        reports.add(&Seen::alive(identity(2, 4)), me);
        reports.add(&Seen::alive(me), me);
        assert_eq!(
            (reports.due(), reports.take_due_report(now)),
            (None, None),
            "nothing to answer"
        );
        let mut answers = 0;
        for millis in 0..60_000 {
            let now = now + Duration::from_millis(millis);
            reports.add(&Seen::alive(identity(2, 6 + millis)), me);
            reports.add(&Seen::down(me), me);
            let Some(report) = reports.take_due_report(now) else { continue };
            assert_eq!((report.identity.generation, report.down), (6 + millis, false));
            answers += 1;
        }
        assert_eq!(answers, 10, "after 0, 1, 3, 7, 15, 23, … seconds");
        reports.newest = None;
        let later = now + Duration::from_mins(5);
        reports.add(&Seen::down(me), me);
        assert!(reports.take_due_report(later).is_some_and(|report| report.down));
        reports.add(&Seen::down(me), me);
        assert_eq!(reports.due(), Some(later + PAUSE_FIRST), "the pauses started again");
    }

    #[test]
    fn suspicions_are_refuted_at_a_limited_rate() {
        let (now, me) = (time::now(), identity(2, 5));
        let mut reports = Reports::default();
        let mut refuted = Vec::new();
        for millis in 0..250 {
            let seen = Seen::new(me, u16::try_from(millis).unwrap(), State::Suspect);
            reports.add(&seen, me);
            refuted.extend(reports.take_due_suspicion(now + Duration::from_millis(millis)));
        }
        assert_eq!(refuted, [0, 100, 200]);
    }
}
