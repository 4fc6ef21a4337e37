//! Checks that streams of events lose, repeat and reorder nothing.
//!
//! The known changes are the acknowledged writes and all events that any watcher has received. The rules are:
//!
//! - Revisions ascend from the watch's start, and the events of one revision arrive in one message.
//! - A watcher has received every known change up to its last event or progress notification.
//! - Each event matches the watch, and comes from a write that may have taken effect at that revision.
//! - An event names the version that it replaces, unless a compaction may have removed that.
//! - A watch ends as compacted only if a client has compacted revisions that the watch still needed.
//!
//! Source: the guarantees of etcd's watch API (ordered, unique, reliable, atomic, resumable, bookmarkable).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::report::Findings;
use super::verdict::Verdict;
use crate::history::{Action, Answer, Event, Message, Op, Outcome, Write};

/// What the whole history reveals.
#[derive(Default)]
struct Known<'a> {
    /// For each key and revision, the new value and an operation that shows the change.
    changes: BTreeMap<&'a str, BTreeMap<u64, (Option<u64>, usize)>>,
    /// The key and the value of each write that may have taken effect.
    attempts: BTreeSet<(&'a str, Option<u64>)>,
    /// The revision of each value.
    revisions: HashMap<u64, u64>,
    /// The invocation time and the revision of each compaction that may have taken effect.
    compactions: Vec<(u64, u64)>,
}

/// One watch with all that it has received.
struct Watch<'a> {
    op_index: usize,
    completed: u64,
    prefix: &'a str,
    after: u64,
    messages: &'a [Message],
    compacted: Option<u64>,
}

/// Checks all streams of events. Returns [`Verdict::Unknown`] if no event has arrived.
pub fn check(ops: &[Op]) -> Verdict {
    let mut known = Known::default();
    let mut watches = Vec::new();
    for (op_index, op) in ops.iter().enumerate() {
        match (&op.action, &op.outcome) {
            (_, Outcome::Failed { .. } | Outcome::Ok(Answer::Refused { .. })) => {}
            (Action::Write(write), _) => {
                known.add_writes(std::slice::from_ref(write), op, op_index);
            }
            (Action::Transaction { writes }, _) => known.add_writes(writes, op, op_index),
            (Action::Compact { revision }, _) => known.compactions.push((op.invoked, *revision)),
            (
                Action::Events { prefix, after },
                Outcome::Ok(Answer::Events { messages, compacted }),
            ) => {
                let (completed, after, compacted) = (op.completed, *after, *compacted);
                watches.push(Watch { op_index, completed, prefix, after, messages, compacted });
            }
            _ => {}
        }
    }
    for watch in &watches {
        for event in watch.events() {
            known.add_change(&event.key, event.value, event.revision, watch.op_index);
        }
    }
    let mut findings = Findings::new(ops);
    for watch in &watches {
        let reached = watch.check_order(&mut findings);
        watch.check_complete(reached, &known, &mut findings);
        watch.check_contents(reached, &known, &mut findings);
    }
    findings.verdict(watches.iter().flat_map(Watch::events).count())
}

impl<'a> Known<'a> {
    fn add_writes(&mut self, writes: &'a [Write], op: &Op, op_index: usize) {
        for write in writes {
            self.attempts.insert((&write.key, write.value));
            // One of several writes may delete a key that doesn't exist.
            if let Outcome::Ok(Answer::Written { revision: Some(revision) }) = op.outcome
                && (write.value.is_some() || writes.len() == 1)
            {
                self.add_change(&write.key, write.value, revision, op_index);
            }
        }
    }

    fn add_change(&mut self, key: &'a str, value: Option<u64>, revision: u64, op_index: usize) {
        self.changes.entry(key).or_default().entry(revision).or_insert((value, op_index));
        if let Some(value) = value {
            self.revisions.entry(value).or_insert(revision);
        }
    }

    fn is_written(&self, event: &Event) -> bool {
        self.attempts.contains(&(event.key.as_str(), event.value))
            && self.changes[event.key.as_str()][&event.revision].0 == event.value
            && event.value.is_none_or(|value| self.revisions[&value] == event.revision)
    }
}

impl<'a> Watch<'a> {
    fn events(&self) -> impl Iterator<Item = &'a Event> + use<'a> {
        self.messages.iter().flat_map(|message| &message.events)
    }

    /// Returns the revision up to which the watcher must have all events.
    fn check_order(&self, findings: &mut Findings<'_>) -> u64 {
        let mut reached = self.after;
        for message in self.messages {
            let is_late = message.events.first().is_some_and(|event| event.revision <= reached);
            if is_late || !message.events.is_sorted_by_key(|event| event.revision) {
                let text = format!("an event is repeated or out of order after revision {reached}");
                findings.add(text, &[self.op_index]);
            }
            reached = reached.max(message.reached());
        }
        reached
    }

    fn check_complete(&self, reached: u64, known: &Known<'_>, findings: &mut Findings<'_>) {
        let received: BTreeSet<_> =
            self.events().map(|event| (event.key.as_str(), event.revision)).collect();
        if received.len() < self.events().count() {
            findings.add("an event is repeated".to_owned(), &[self.op_index]);
        }
        for (key, changes) in known.changes.iter().filter(|(key, _)| key.starts_with(self.prefix)) {
            let mut due =
                changes.range(self.after + 1..).take_while(|(revision, _)| **revision <= reached);
            if let Some((revision, (_, evidence))) =
                due.find(|(revision, _)| !received.contains(&(*key, **revision)))
            {
                let text = format!("a watch has lost the event of {key} at revision {revision}");
                findings.add(text, &[*evidence, self.op_index]);
            }
        }
    }

    fn check_contents(&self, reached: u64, known: &Known<'_>, findings: &mut Findings<'_>) {
        let earlier = known.compactions.iter().filter(|(invoked, _)| *invoked <= self.completed);
        let floor = earlier.map(|(_, revision)| *revision).max().unwrap_or_default();
        if self.compacted.is_some_and(|compacted| compacted > floor || compacted <= reached + 1) {
            findings
                .add("a watch has ended as compacted without cause".to_owned(), &[self.op_index]);
        }
        let mut values = BTreeMap::new();
        for event in self.events() {
            if !event.key.starts_with(self.prefix) || !known.is_written(event) {
                findings.add(format!("no watched write explains {event:?}"), &[self.op_index]);
            }
            let may_be_compacted = event.previous.is_none() && event.revision <= floor;
            let before = values.insert(&event.key, event.value);
            if before.is_some_and(|before| before != event.previous) && !may_be_compacted {
                findings.add(format!("the previous value is wrong in {event:?}"), &[self.op_index]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Condition;

    fn op(action: Action, answer: Answer) -> Op {
        Op { client: 0, node: 0, invoked: 0, completed: 1, action, outcome: Outcome::Ok(answer) }
    }

    fn message(revisions: &[u64]) -> Message {
        let event = |&revision: &u64| {
            let (value, previous) = (Some(revision), Some(revision - 1));
            Event { key: "a".to_owned(), value, previous, revision }
        };
        Message { revision: 4, events: revisions.iter().map(event).collect() }
    }

    /// The findings for one watch, if the revisions 2 to 4 have written their own numbers to one key.
    fn findings(messages: Vec<Message>, compacted: Option<u64>) -> String {
        let write = |revision| {
            let write =
                Write { key: "a".to_owned(), value: Some(revision), condition: Condition::Always };
            op(Action::Write(write), Answer::Written { revision: Some(revision) })
        };
        let mut ops: Vec<Op> = (2..=4).map(write).collect();
        let watch = Action::Events { prefix: "a".to_owned(), after: 1 };
        ops.push(op(watch, Answer::Events { messages, compacted }));
        match check(&ops) {
            Verdict::Valid => String::new(),
            Verdict::Unknown { reason } => reason,
            Verdict::Invalid { findings } => {
                findings.into_iter().map(|found| found.message).collect()
            }
        }
    }

    #[test]
    fn complete_stream_and_its_beginning_are_valid() {
        assert_eq!(findings(vec![message(&[2, 3]), message(&[4]), message(&[])], None), "");
        assert_eq!(findings(vec![message(&[2])], None), "");
    }

    #[test]
    fn each_anomaly_is_found() {
        let mut wrong_previous = message(&[2, 3]);
        wrong_previous.events[1].previous = None;
        for (messages, compacted, expected) in [
            (vec![message(&[2, 4])], None, "lost the event of a at revision 3"),
            (vec![message(&[2, 3]), message(&[])], None, "lost the event of a at revision 4"),
            (vec![message(&[2, 2])], None, "is repeated"),
            (vec![message(&[3, 2])], None, "out of order"),
            (vec![message(&[]), message(&[2, 3, 4])], None, "out of order"),
            (vec![message(&[2, 3, 4, 5])], None, "no watched write"),
            (vec![wrong_previous], None, "previous value"),
            (vec![message(&[2])], Some(4), "without cause"),
        ] {
            let found = findings(messages, compacted);
            assert!(found.contains(expected), "{expected}: {found}");
        }
    }
}
