//! Decides whether a server without a leader replaces its ensemble. This file has no I/O.
//!
//! In ZooKeeper, an empty server votes at once, and the files alone say what a majority is. Its operators
//! recover in these ways, so the same must work here. But where the tree may be old, only the operator decides.
//!
//! The file `force-new-ensemble` has no effect while a participant with a newer log answers. If survivors or observers restart
//! with files that list only them, the one with the newest log goes on, unless a majority of the old ensemble answers. Servers
//! that were restored from one copy wait a minute for the server from which that copy was taken.
//!
//! A server that waits for `force-new-ensemble` needs no restart when the file is created.
//!
//! A copy of the directories whose `zoo.cfg` has no address of the original ensemble never contacts that ensemble.

use std::collections::BTreeMap;
use std::time::Duration;

use super::messages::{Report, Reports, participants};
use crate::member::is_majority;

/// For how long the same servers must answer, because others may be starting.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(5);
/// After this time, a majority that answers has failed to elect a leader.
const ELECTION_TIME: Duration = Duration::from_mins(1);

/// What a server knows.
pub(super) struct Situation<'a> {
    pub(super) own: &'a Report,
    /// All reports, including the own.
    pub(super) reports: &'a Reports,
    /// The voters in its log: the id for the number of each folder.
    pub(super) voters: &'a BTreeMap<u64, u64>,
    /// For how long these servers have answered.
    pub(super) unchanged_for: Duration,
    /// Whether the operator has changed the lines since this server last served clients.
    pub(super) is_edited: bool,
    /// Whether it has served until the others ended, and has seen that no majority of them has run since.
    pub(super) has_seen_end: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// An election or another server will end this state.
    Wait,
    AskOperator,
    /// The operator has chosen this server, but the one with this id is the better choice.
    Yield(u64),
    Replace(Reason),
}

/// Why a server may replace its ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Reason {
    #[error("dataDir has the file force-new-ensemble")]
    Forced,
    #[error("its file no longer lists most participants, and they don't answer")]
    Unlisted,
    #[error("most participants were restored from the same copy")]
    Restored,
    #[error("too many others have lost their data, and it has served until they ended")]
    DisksLost,
}

impl Situation<'_> {
    pub(super) fn decide(&self) -> Decision {
        let has_leader = |report: &Report| report.standing.is_some_and(|now| now.has_leader);
        let intact = self.count(|disk, report| report.file.disk == disk);
        let can_elect = is_majority(intact, self.voters.len());
        if self.voters.is_empty()
            || self.unchanged_for < SETTLE_TIME
            || self.reports.values().any(has_leader)
            || can_elect && self.unchanged_for < ELECTION_TIME
        {
            return Decision::Wait;
        }
        if self.own.standing.is_some_and(|own| own.has_force_file) {
            let rank = |report: &&Report| {
                report.standing.map(|now| (now.last_entry, now.has_force_file, report.id))
            };
            let listed = participants(&self.own.lines);
            let rivals = self.reports.values().filter(|report| listed.contains(&report.id));
            let better = rivals.max_by_key(rank).filter(|best| rank(best) > rank(&self.own));
            return better
                .map_or(Decision::Replace(Reason::Forced), |best| Decision::Yield(best.id));
        }
        match (self.newest(), self.reason()) {
            (Some(newest), _) if newest != self.own.id => Decision::Wait,
            (Some(_), Some(reason)) if !can_elect => Decision::Replace(reason),
            _ => Decision::AskOperator,
        }
    }

    /// The number of voters that answer and pass a test.
    fn count(&self, test: impl Fn(u64, &Report) -> bool) -> usize {
        let passes = |(disk, id): &(&u64, &u64)| {
            self.reports.get(id).is_some_and(|report| test(**disk, report))
        };
        self.voters.iter().filter(passes).count()
    }

    /// The participant with the newest log, if most of them answer and list the same ones.
    fn newest(&self) -> Option<u64> {
        let listed = participants(&self.own.lines);
        let mut logs = Vec::new();
        for report in self.reports.values().filter(|report| listed.contains(&report.id)) {
            logs.push((report.standing?.last_entry, report.id));
        }
        let agreeing =
            logs.iter().filter(|(_, id)| participants(&self.reports[id].lines) == listed);
        logs.iter().max().filter(|_| is_majority(agreeing.count(), listed.len())).map(|(_, id)| *id)
    }

    fn reason(&self) -> Option<Reason> {
        let listed = participants(&self.own.lines);
        let kept = self.voters.values().filter(|id| listed.contains(id)).count();
        let copies =
            self.count(|_, report| report.file.history.copy_of == Some(self.own.file.disk));
        if self.is_edited && !is_majority(kept, self.voters.len()) {
            Some(Reason::Unlisted)
        } else if is_majority(copies + 1, self.voters.len()) {
            Some(Reason::Restored)
        } else {
            // A voter that is down may have writes that this server lacks.
            let all_answer = self.count(|_, _| true) == self.voters.len();
            let lost = self.count(|disk, report| report.file.disk != disk);
            (self.has_seen_end && all_answer && lost > 0).then_some(Reason::DisksLost)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::Standing;
    use super::super::roster::tests::reports;
    use super::Decision::{AskOperator, Replace, Wait, Yield};
    use super::*;

    /// The servers 1 to 3 have voted, and the first that answers decides. Each letter of `folders` is the
    /// length of a log, `e` for an empty folder, `c` for a former copy of the first, or `l` for a leader.
    #[test]
    fn a_tree_that_may_be_old_needs_the_operator() {
        for (files, folders, facts, expected) in [
            ("ppp ppp -", "55-", "force end", Wait),
            ("ppp - -", "5--", "end", AskOperator),
            ("ppp - -", "5--", "force", Replace(Reason::Forced)),
            ("ppp ppp ppp", "5ee", "", AskOperator),
            ("ppp ppp -", "5e-", "end", AskOperator),
            ("ppp ppp ppp", "5ee", "end", Replace(Reason::DisksLost)),
            ("ppp ppp ppp", "5ee", "end early", Wait),
            ("ppp ppp -", "5c-", "", Replace(Reason::Restored)),
            ("ppp ppp ppp", "5le", "force", Wait),
            ("- - - ___ppp ___ppp", "---56", "force", Yield(5)),
            ("- - - ___ppp ___ppp", "---55", "force", Yield(5)),
            ("- - - ___ppp ___ppp", "---65", "force", Replace(Reason::Forced)),
            ("p - -", "5--", "edited", Replace(Reason::Unlisted)),
            ("p - -", "5--", "", AskOperator),
            ("p ppp -", "55-", "edited", Wait),
            ("pp pp -", "5e-", "edited", AskOperator),
            ("- - - ___ppp ___ppp", "---65", "edited", Replace(Reason::Unlisted)),
            ("- - - ___ppp ___ppp", "---56", "edited", Wait),
            ("- - - ___ppp pppooo", "---65", "edited", AskOperator),
        ] {
            let mut reports = reports(files);
            for (report, folder) in reports.values_mut().zip(folders.replace('-', "").chars()) {
                let last_entry = folder.to_digit(10).map(|index| (1, index.into()));
                report.standing = Some(Standing {
                    has_leader: folder == 'l',
                    has_force_file: facts.contains("force"),
                    last_entry,
                });
                report.file.disk += if last_entry.is_some() { 0 } else { 100 };
                report.file.history.copy_of = (folder == 'c').then_some(1);
            }
            let situation = Situation {
                own: reports.values().next().unwrap(),
                reports: &reports,
                voters: &(1..=3).map(|id| (id, id)).collect(),
                unchanged_for: if facts.contains("early") { Duration::ZERO } else { SETTLE_TIME },

                is_edited: facts.contains("edited"),
                has_seen_end: facts.contains("end"),
            };
            assert_eq!(situation.decide(), expected, "{files}, {folders}, {facts}");
        }
    }
}
