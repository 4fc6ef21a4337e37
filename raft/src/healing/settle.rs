//! Decides from the logs of the others which lost entries can have been committed (pure).
//!
//! A committed entry is on a majority. A node that answers and has lost nothing is a **witness**. If the other
//! nodes are no majority, then a witness has each committed entry, and so has the longest log. A node with a torn
//! end counts as a witness: at most one disk is damaged, and if it is that one, this node has lost nothing.
//!
//! A leader that doesn't answer may still count this node's lost acknowledgement, and commit the entry later with a
//! witness. So unless all voters answer, the witnesses must first leave that leader's term.

use std::collections::{BTreeMap, BTreeSet};

use crate::options::NodeId;
use crate::peer::LogReport;
use crate::types::Members;
use crate::wal::{LogPosition, Loss};

/// What a node with a loss has found out.
pub(super) struct Evidence<'a> {
    pub(super) node: NodeId,
    pub(super) loss: Loss,
    /// The end of its own log.
    pub(super) last: Option<LogPosition>,
    /// The newest membership that any node knows.
    pub(super) members: &'a Members,
    pub(super) reports: &'a BTreeMap<NodeId, LogReport>,
    pub(super) is_accepted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Settlement {
    /// A log that reaches this position has every entry that matters.
    UpTo(LogPosition),
    /// The node had lost its vote, which was at most of this term.
    Term(u64),
    /// There are enough witnesses, once they have left the term of the loss.
    Fence,
    /// A majority answers, but may lack committed entries. It takes further nodes, or the operator.
    Open,
    /// No majority answers.
    NoQuorum,
}

impl Evidence<'_> {
    pub(super) fn settle(&self) -> Settlement {
        // A leader has all entries that were committed before its term, and all that it has sent.
        let leader =
            self.reports.values().find(|report| report.is_leader && report.term >= self.loss.term);
        if let Some(last) = leader.and_then(|leader| leader.last) {
            return Settlement::UpTo(last);
        }

        let answers = |voter| voter == self.node || self.reports.contains_key(&voter);
        let sets = &self.members.record.configs;
        if sets.is_empty() || !sets.iter().all(|set| is_majority(set, answers)) {
            return Settlement::NoQuorum;
        }
        let have_all_answered = self.silent().is_empty();
        if self.loss.lacks_vote() {
            // Each candidate has stored its term before it has asked for this node's vote.
            let term = self.reports.values().map(|report| report.term).max().unwrap_or(0);
            return if have_all_answered || self.is_accepted {
                Settlement::Term(term)
            } else {
                Settlement::Open
            };
        }

        // Without any log, nobody could lead.
        let Some(longest) = self.longest() else { return Settlement::NoQuorum };
        let is_fenced = |report: &LogReport| have_all_answered || report.term > self.loss.term;
        if self.is_accepted || self.has_witnesses(is_fenced) {
            Settlement::UpTo(longest)
        } else if self.has_witnesses(|_| true) {
            Settlement::Fence
        } else {
            Settlement::Open
        }
    }

    /// Whether each majority has a witness that `counts`.
    fn has_witnesses(&self, counts: impl Fn(&LogReport) -> bool) -> bool {
        // A damaged node hides nothing if another log has all that it had.
        let is_covered = |loss: Loss| !loss.lacks_vote() && loss.certain <= self.longest();
        let is_witness = |voter| {
            self.reports
                .get(&voter)
                .is_some_and(|report| report.loss.is_none_or(is_covered) && counts(report))
        };
        !self.members.record.configs.iter().any(|set| is_majority(set, |voter| !is_witness(voter)))
    }

    pub(super) fn longest(&self) -> Option<LogPosition> {
        self.reports.values().map(|report| report.last).fold(self.last, Ord::max)
    }

    /// The voters that have not answered.
    pub(super) fn silent(&self) -> BTreeSet<NodeId> {
        let mut voters = self.members.other_voters(self.node);
        voters.retain(|voter| !self.reports.contains_key(voter));
        voters
    }
}

fn is_majority(set: &BTreeSet<NodeId>, counts: impl Fn(NodeId) -> bool) -> bool {
    set.iter().filter(|voter| counts(**voter)).count() * 2 > set.len()
}

#[cfg(test)]
mod tests {
    use super::Settlement::{Fence, NoQuorum, Open, Term, UpTo};
    use super::*;

    const TERM: u64 = 4;

    fn at(index: u64) -> LogPosition {
        LogPosition { term: TERM, index }
    }

    /// Each word is another voter: `-` if it is silent, or else the end of its log. A letter says that it is `t`orn,
    /// has `d`amage up to entry 8, `l`eads, is an `o`ld leader, or is `f`enced.
    fn settle(loss: Loss, others: &str, is_accepted: bool) -> Settlement {
        let mut members = Members::default();
        members.record.configs.push((1..).take(others.split(' ').count() + 1).collect());
        let mut reports = BTreeMap::new();
        for (word, node) in others.split(' ').zip(2..).filter(|(word, _)| *word != "-") {
            let (index, kind) = word.split_at(1);
            let mut report = LogReport {
                term: TERM,
                last: Some(at(index.parse().unwrap())),
                ..LogReport::default()
            };
            report.is_leader = matches!(kind, "l" | "o");
            match kind {
                "t" => report.loss = Some(Loss::within(TERM)),
                "d" => report.loss = Some(Loss { certain: Some(at(8)), ..Loss::within(TERM) }),
                "f" => report.term += 1,
                "o" => report.term -= 1,
                _ => {}
            }
            reports.insert(node, report);
        }
        Evidence {
            node: 1,
            loss,
            last: Some(at(3)),
            members: &members,
            reports: &reports,
            is_accepted,
        }
        .settle()
    }

    #[test]
    fn doubt_ends_only_if_no_majority_can_hide_an_entry() {
        for (case, others, expected) in [
            ("all answer", "5 7", UpTo(at(7))),
            ("a power cut of all", "2t 1t", UpTo(at(3))),
            ("the silent one may have more", "5 -", Open),
            ("the leader has everything", "5l -", UpTo(at(5))),
            ("an earlier leader has not", "5o -", Open),
            ("nobody answers", "- -", NoQuorum),
            ("two voters store everything on both", "5", UpTo(at(5))),
            ("two damaged disks and a whole one", "1d 8", UpTo(at(8))),
            ("two damaged disks and one that lags", "1d 7", Open),
            ("a silent leader of five may still commit", "5 5 6f -", Fence),
            ("not any more", "5f 5f 6f -", UpTo(at(6))),
            ("two of five are silent", "5f 5f - -", Open),
        ] {
            assert_eq!(settle(Loss::within(TERM), others, false), expected, "{case}");
        }
    }

    #[test]
    fn the_operator_can_give_up_silent_voters_but_not_the_majority() {
        assert_eq!(settle(Loss::within(TERM), "5 -", true), UpTo(at(5)));
        assert_eq!(settle(Loss::within(TERM), "- -", true), NoQuorum);
    }

    #[test]
    fn a_lost_vote_needs_the_terms_of_all() {
        assert_eq!(settle(Loss::TOTAL, "5l -", false), Open);
        assert_eq!(settle(Loss::TOTAL, "5l 5f", false), Term(TERM + 1));
    }
}
