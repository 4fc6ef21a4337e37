//! Checks that sessions and leases live as long as they are renewed, and not much longer.
//!
//! The rules are:
//!
//! - Unless its owner destroys it, a session lives for at least its TTL after the invocation of
//!   each acknowledged renewal.
//! - A session is not alive later than its TTL plus a bound after its last possible renewal.
//! - A dead session stays dead. No renewal, read or acquire succeeds if it was invoked after the
//!   session was known to have ended.
//! - A lock is free once all of its possible holders are known to have been dead for the bound.
//!
//! A renewal with an unknown outcome counts as a renewal at the time when its client gave up. The
//! bound must cover requests that take effect later than that.
//!
//! Sources: Gray & Cheriton, Leases (1989); Consul's page on sessions; Jepsen's etcd 3.4.3
//! analysis.

use std::collections::BTreeMap;

use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Answer, Op, Outcome};

/// The guarantees to check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How long a session may outlive its TTL, and a lock its session (lock delay), in nanoseconds.
    pub bound: u64,
}

impl Default for Options {
    /// Uses a bound of two seconds.
    fn default() -> Self {
        Self { bound: 2_000_000_000 }
    }
}

#[derive(Default)]
struct Session {
    /// The TTL in nanoseconds, or 0 if the history doesn't contain the session's creation.
    ttl: u64,
    /// The creation and all acknowledged renewals.
    renewed: Vec<usize>,
    /// The invocation and completion times of all operations that may have renewed the session.
    attempts: Vec<(u64, u64)>,
    alive: Vec<usize>,
    dead: Vec<usize>,
    ends: Vec<usize>,
    /// The time from which the session was definitely dead, and the operation that proves it.
    dead_since: Option<(u64, usize)>,
}

/// Checks sessions and the locks that they hold. Returns [`Verdict::Unknown`] if no response
/// reveals whether a session is alive.
pub fn check(ops: &[Op], options: &Options) -> Verdict {
    let mut findings = Findings::new(ops);
    let mut sessions: BTreeMap<&str, Session> = BTreeMap::new();
    for (op_index, op) in ops.iter().enumerate() {
        record_op(&mut sessions, op_index, op);
    }
    let mut checked = 0;
    for session in sessions.values_mut() {
        checked += session.alive.len() + session.dead.len();
        session.attempts.sort_unstable();
        let known = session
            .dead
            .iter()
            .chain(session.ends.iter().filter(|&&op_index| is_ok(&ops[op_index])));
        session.dead_since = known.map(|&op_index| (ops[op_index].completed, op_index)).min();
        session.check_no_early_expiry(ops, &mut findings);
        session.check_no_late_expiry(ops, options, &mut findings);
        session.check_stays_dead(ops, &mut findings);
    }
    check_locks(ops, &sessions, options, &mut findings);
    findings.verdict(checked)
}

fn is_ok(op: &Op) -> bool {
    matches!(op.outcome, Outcome::Ok(_))
}

fn record_op<'a>(sessions: &mut BTreeMap<&'a str, Session>, op_index: usize, op: &'a Op) {
    match (&op.action, &op.outcome) {
        (Action::CreateSession { ttl }, Outcome::Ok(Answer::SessionCreated { session })) => {
            let session = sessions.entry(session).or_default();
            session.ttl = ttl.saturating_mul(1_000_000);
            session.renewed.push(op_index);
            session.attempts.push((op.invoked, op.completed));
        }
        (Action::Renew { session }, outcome) => {
            let session = sessions.entry(session).or_default();
            match outcome {
                Outcome::Ok(Answer::Alive { alive: true }) => {
                    session.renewed.push(op_index);
                    session.alive.push(op_index);
                    session.attempts.push((op.invoked, op.completed));
                }
                Outcome::Ok(Answer::Alive { alive: false }) => session.dead.push(op_index),
                Outcome::Unknown { .. } => session.attempts.push((op.invoked, op.completed)),
                _ => {}
            }
        }
        (Action::SessionInfo { session }, Outcome::Ok(Answer::Alive { alive })) => {
            let session = sessions.entry(session).or_default();
            if *alive { session.alive.push(op_index) } else { session.dead.push(op_index) }
        }
        (Action::DestroySession { session }, Outcome::Ok(_) | Outcome::Unknown { .. }) => {
            sessions.entry(session).or_default().ends.push(op_index);
        }
        _ => {}
    }
}

impl Session {
    fn check_no_early_expiry(&self, ops: &[Op], findings: &mut Findings<'_>) {
        let Some(&last) = self.renewed.iter().max_by_key(|&&op_index| ops[op_index].invoked) else {
            return;
        };
        let ended =
            self.ends.iter().map(|&op_index| ops[op_index].invoked).min().unwrap_or(u64::MAX);
        for &op_index in &self.dead {
            let lived = ops[op_index].completed.saturating_sub(ops[last].invoked);
            if lived < self.ttl && ended > ops[op_index].completed {
                let message =
                    format!("a session with a TTL of {} ns expired after {lived} ns", self.ttl);
                findings.add(message, &[last, op_index]);
            }
        }
    }

    fn check_no_late_expiry(&self, ops: &[Op], options: &Options, findings: &mut Findings<'_>) {
        if self.ttl == 0 {
            return;
        }
        for &op_index in &self.alive {
            // A successful renewal is compared only with the renewals before it.
            let before =
                self.attempts.partition_point(|(invoked, _)| *invoked < ops[op_index].invoked);
            let last = self.attempts[..before].iter().map(|(_, completed)| *completed).max();
            let Some(last) = last else { continue };
            let lived = ops[op_index].invoked.saturating_sub(last);
            if lived > self.ttl.saturating_add(options.bound) {
                let message =
                    format!("a session with a TTL of {} ns was alive after {lived} ns", self.ttl);
                findings.add(message, &[op_index]);
            }
        }
    }

    fn check_stays_dead(&self, ops: &[Op], findings: &mut Findings<'_>) {
        let Some((dead_since, evidence_op)) = self.dead_since else { return };
        for &op_index in self.alive.iter().filter(|&&op_index| ops[op_index].invoked > dead_since) {
            findings
                .add("a session was alive after it had ended".to_owned(), &[evidence_op, op_index]);
        }
    }
}

/// The operations on one lock.
#[derive(Default)]
struct Lock<'a> {
    /// The session, invocation and completion of each acquire that may have succeeded. The
    /// completion is `u64::MAX` if the outcome is unknown.
    acquires: Vec<(&'a str, u64, u64)>,
    /// The session, invocation and completion of each successful release.
    releases: Vec<(&'a str, u64, u64)>,
    denied: Vec<(&'a str, usize)>,
}

fn check_locks(
    ops: &[Op],
    sessions: &BTreeMap<&str, Session>,
    options: &Options,
    findings: &mut Findings<'_>,
) {
    let mut locks: BTreeMap<&str, Lock<'_>> = BTreeMap::new();
    for (op_index, op) in ops.iter().enumerate() {
        match (&op.action, &op.outcome) {
            (Action::Acquire { key, session }, Outcome::Ok(Answer::Acquired { token })) => {
                let lock = locks.entry(key).or_default();
                if token.is_none() {
                    lock.denied.push((session, op_index));
                    continue;
                }
                lock.acquires.push((session, op.invoked, op.completed));
                let dead_since =
                    sessions.get(session.as_str()).and_then(|session| session.dead_since);
                if let Some((_, evidence_op)) =
                    dead_since.filter(|(dead_since, _)| *dead_since < op.invoked)
                {
                    findings.add("a dead session got a lock".to_owned(), &[evidence_op, op_index]);
                }
            }
            (Action::Acquire { key, session }, Outcome::Unknown { .. }) => {
                locks.entry(key).or_default().acquires.push((session, op.invoked, u64::MAX));
            }
            (Action::Release { key, session }, Outcome::Ok(Answer::Written { .. })) => {
                locks.entry(key).or_default().releases.push((session, op.invoked, op.completed));
            }
            _ => {}
        }
    }
    for lock in locks.values() {
        for (session, op_index) in &lock.denied {
            if !lock.may_be_held(ops, (session, *op_index), sessions, options) {
                findings.add(
                    "a lock was denied although it must have been free".to_owned(),
                    &[*op_index],
                );
            }
        }
    }
}

impl Lock<'_> {
    /// Whether some session may have held the lock when an acquire was denied.
    fn may_be_held(
        &self,
        ops: &[Op],
        (session, op_index): (&str, usize),
        sessions: &BTreeMap<&str, Session>,
        options: &Options,
    ) -> bool {
        let op = &ops[op_index];
        let past = |time: u64| time.saturating_add(options.bound) < op.invoked;
        let dead = |name: &str| {
            let dead_since = sessions.get(name).and_then(|session| session.dead_since);
            dead_since.is_some_and(|(dead_since, _)| past(dead_since))
        };
        if dead(session) {
            return true;
        }
        let holds = |(holder, invoked, completed): &(&str, u64, u64)| {
            let releases = self.releases.iter().any(|(releaser, started, ended)| {
                releaser == holder && *started > *completed && past(*ended)
            });
            *invoked < op.completed && !releases && !dead(holder)
        };
        self.acquires.iter().any(holds)
    }
}
