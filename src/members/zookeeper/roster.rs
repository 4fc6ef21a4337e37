//! The servers of an ensemble, and the rules by which they change. This file has no I/O.

use std::collections::BTreeMap;

use base::model::Feature;
use base::time;
use serde::{Deserialize, Serialize};
use server::replica::{Peer, WantedServer};

use super::line::{Endpoint, Line, Lines};
use super::messages::{Report, Reports};

/// The servers of an ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Roster {
    /// The random number that tells ensembles apart.
    pub(super) ensemble: u64,
    /// The number of changes. The first roster has 0, and is not in the store.
    pub(super) serial: u64,
    pub(super) servers: BTreeMap<u64, Entry>,
}

/// One server of a roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The number of its data folder, which is also its number in Raft.
    pub(super) disk: u64,
    pub(super) version: u32,
    pub(super) line: Line,
    /// A removed server stays until Raft has removed it, because its address is needed until then.
    pub(super) is_leaving: bool,
}

impl Roster {
    /// The first roster. An absent participant gets a folder that doesn't exist, so that a quorum is a majority
    /// of the lines, and not only of the founders.
    pub(super) fn first(lines: &Lines, founders: &Reports) -> Self {
        let servers = lines.iter().filter(|(_, line)| !line.is_observer).map(|(id, line)| {
            let absent = (time::random().max(1), Feature::ZooKeeper.version());
            let (disk, version) =
                founders.get(id).map_or(absent, |report| (report.file.disk, report.version));
            (*id, Entry { disk, version, line: line.clone(), is_leaving: false })
        });
        Self { ensemble: time::random(), serial: 0, servers: servers.collect() }
    }

    /// The id of the server with this folder.
    pub(super) fn id_of(&self, disk: u64) -> Option<u64> {
        self.servers.iter().find(|(_, entry)| entry.disk == disk).map(|(id, _)| *id)
    }

    /// The roster that follows from the reports, which include the leader's.
    pub(super) fn next(&self, leader: &Report, reports: &Reports) -> Self {
        let mut next = self.clone();
        // A standalone server gets its id when it gets its lines.
        if let Some(entry) = self.id_of(leader.file.disk).and_then(|id| next.servers.remove(&id)) {
            next.servers.insert(leader.id, entry);
        }
        for (id, entry) in &mut next.servers {
            if let Some(report) = reports.get(id) {
                (entry.disk, entry.version) = (report.file.disk, report.version);
            }
            let mut lines = [leader]
                .into_iter()
                .chain(reports.values())
                .filter_map(|report| report.lines.get(id));
            if let Some(line) = lines.find(|line| !line.endpoints().any(Endpoint::is_wildcard)) {
                let is_observer = entry.line.is_observer;
                entry.line.clone_from(line);
                entry.line.is_observer = is_observer;
            }
        }
        // One role changes at a time, because each change alters who decides about the next.
        let mut ids = leader.lines.keys().chain(next.servers.keys());
        let change = ids.find_map(|id| Some((*id, next.with_new_role(*id, reports)?)));
        next.servers.extend(change);
        next
    }

    /// The new entry of a server, if the files of most other participants add it, remove it or change its role.
    fn with_new_role(&self, id: u64, reports: &Reports) -> Option<Entry> {
        let others = self.servers.iter().filter(|(other, entry)| **other != id && entry.votes());
        let needed = others.clone().count() / 2 + 1;
        let lines = others.filter_map(|(other, _)| Some(reports.get(other)?.lines.get(&id)));
        let role = |line: Option<&Line>| line.map(|line| line.is_observer);
        let agreed = lines.clone().find(|line| {
            lines.clone().filter(|other| role(*other) == role(*line)).count() >= needed
        })?;
        let present = self.servers.get(&id).filter(|entry| !entry.is_leaving);
        if role(agreed) == role(present.map(|entry| &entry.line)) {
            return None;
        }
        let Some(line) = agreed.cloned() else {
            return Some(Entry { is_leaving: true, ..present?.clone() });
        };
        let report = reports.get(&id)?;
        Some(Entry { disk: report.file.disk, version: report.version, line, is_leaving: false })
    }

    /// The membership that Raft shall have next, if it has these voters. The address of a server is its id.
    pub(super) fn wanted(&self, voters: &BTreeMap<u64, Peer>) -> BTreeMap<u64, WantedServer> {
        let mut wanted = BTreeMap::new();
        for (id, entry) in self.servers.iter().filter(|(_, entry)| !entry.is_leaving) {
            let peer = Peer {
                id: format!("{:x}", entry.disk),
                name: format!("server.{id}"),
                address: id.to_string(),
            };
            match (entry.votes(), voters.contains_key(&entry.disk)) {
                // A voter becomes an observer by leaving and returning.
                (false, true) => continue,
                // A lost folder counts until its successor votes, so that the quorum never shrinks.
                (true, false) => {
                    let lost = voters.iter().filter(|(_, voter)| voter.address == peer.address);
                    wanted.extend(lost.map(|(disk, voter)| {
                        (*disk, WantedServer { peer: voter.clone(), may_vote: true })
                    }));
                }
                _ => {}
            }
            wanted.insert(entry.disk, WantedServer { peer, may_vote: entry.votes() });
        }
        wanted
    }
}

impl Entry {
    pub(super) fn votes(&self) -> bool {
        !self.is_leaving && !self.line.is_observer
    }
}

#[cfg(test)]
mod tests {
    use super::super::folder::ServerFile;
    use super::*;

    /// Each word is the file of a server, or `-` if that is down. Each letter is the role in a line.
    fn reports(files: &str) -> Reports {
        let report = |(id, roles): (u64, &str)| {
            let line = |role| if role == 'o' { "a:1:2:observer" } else { "a:1:2" }.parse().unwrap();
            let lines = (1..).zip(roles.chars().map(line)).collect();
            (
                id,
                Report {
                    id,
                    version: 9,
                    lines,
                    file: ServerFile { disk: id, ..ServerFile::default() },
                    lacks_marker: false,
                },
            )
        };
        (1..).zip(files.split(' ')).filter(|(_, roles)| *roles != "-").map(report).collect()
    }

    #[test]
    fn a_role_changes_when_most_other_participants_agree() {
        let founders = reports("ppp ppp ppp");
        let roster = Roster::first(&founders[&1].lines, &founders);
        for (files, expected) in [
            ("pppp ppp ppp pppp", "ppp"),
            ("pppp pppp ppp -", "ppp"),
            ("pppp pppp - pppp", "pppp"),
            ("pppo pppo ppp pppp", "pppo"),
            ("p ppp -", "ppp"),
            ("pp pp ppp", "pp"),
            ("ppo ppp ppo", "ppp"),
            ("ppo ppo ppp", "ppo"),
        ] {
            let reports = reports(files);
            let next = roster.next(&reports[&1], &reports);
            let staying = next.servers.values().filter(|entry| !entry.is_leaving);
            let roles: String =
                staying.map(|entry| if entry.votes() { 'p' } else { 'o' }).collect();
            assert_eq!(roles, expected, "{files}");
        }
    }

    #[test]
    fn an_absent_folder_counts_until_its_successor_votes() {
        let step = |roster: &Roster, voters| -> BTreeMap<u64, Peer> {
            roster.wanted(&voters).into_iter().map(|(disk, server)| (disk, server.peer)).collect()
        };
        let all = reports("ppp ppp ppp");
        let first = Roster::first(&all[&1].lines, &reports("ppp ppp -"));
        let next = first.next(&all[&1], &all);
        let both = step(&next, step(&first, BTreeMap::new()));
        assert_eq!(both.len(), 4);
        assert!(step(&next, both).into_keys().eq(1..=3));
    }
}
