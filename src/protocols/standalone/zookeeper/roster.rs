//! The servers of an ensemble, and the rules by which they change. This file has no I/O.
//!
//! A server is added, removed, or made an observer or a participant when the files of most other participants say so. To move a
//! server, the operator changes its address in all files. A removed server serves no clients.
//!
//! A server that only its own file lists joins as an observer, even if its line is that of a participant. `/zookeeper/config`
//! doesn't show it then, and with `sslQuorum` its certificate must name its address.

use std::collections::BTreeMap;

use base::model::Feature;
use base::time;
use serde::{Deserialize, Serialize};
use server::replica::{Peer, WantedServer};

use super::line::{Endpoint, Line, Lines, SERVERS_MAX};
use super::messages::{Report, Reports};
use crate::member::{Membership, is_emptied};

/// The servers of an ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Roster {
    /// The random number that tells ensembles apart.
    pub(super) ensemble: u64,
    /// The number of changes. The first roster has 0, and is not in the store.
    pub(super) serial: u64,
    pub(super) servers: BTreeMap<u64, Entry>,
    /// The earlier ensembles whose tree this one continues.
    #[serde(default)]
    pub(super) replaced: Vec<u64>,
    /// Whether `reconfig` has changed the servers, so that the files are outdated.
    #[serde(default)]
    pub(super) is_dynamic: bool,
    /// The serial number at which the text of `/zookeeper/config` last changed.
    pub(super) listed_since: Option<u64>,
}

/// One server of a roster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The number of its data folder, which is also its number in Raft.
    pub(super) disk: u64,
    pub(super) version: u32,
    pub(super) line: Line,
    /// A removed server stays until Raft has removed it, because its address is needed until then.
    pub(super) is_leaving: bool,
    /// Whether it is an observer that only its own file lists.
    #[serde(default)]
    pub(super) is_guest: bool,
    /// Whether it has ever answered a leader of this ensemble.
    #[serde(default)]
    pub(super) has_started: bool,
}

impl Roster {
    /// The first roster. An absent participant gets a folder that doesn't exist, so that a quorum is a majority
    /// of the lines, and not only of the founders.
    pub(super) fn first(lines: &Lines, founders: &Reports) -> Self {
        let servers = lines.iter().filter(|(_, line)| !line.is_observer).map(|(id, line)| {
            let oldest = founders.values().map(|report| report.version).min();
            let absent = (time::random().max(1), oldest.unwrap_or(Feature::ZooKeeper.version()));
            let (disk, version) =
                founders.get(id).map_or(absent, |report| (report.file.disk, report.version));
            (*id, Entry { disk, version, line: line.clone(), ..Entry::default() })
        });
        Self { ensemble: time::random(), servers: servers.collect(), ..Self::default() }
    }

    /// The id of the server with this folder.
    pub(super) fn id_of(&self, disk: u64) -> Option<u64> {
        self.servers.iter().find(|(_, entry)| entry.disk == disk).map(|(id, _)| *id)
    }

    /// Whether the server with the folder `disk` has lost this ensemble's tree, and has founded `rival`.
    pub(super) fn finds_emptied(&self, caller_disk: u64, rival: &Self, disk: u64) -> bool {
        let Some((caller, server)) = self.id_of(caller_disk).zip(rival.id_of(disk)) else {
            return false;
        };
        rival.replaced.is_empty()
            && is_emptied(server, caller, &self.membership(), &rival.membership())
    }

    fn membership(&self) -> Membership {
        let started = self.servers.iter().filter(|(_, entry)| entry.has_started);
        Membership {
            listed: self.servers.keys().copied().collect(),
            started: started.map(|(id, _)| *id).collect(),
        }
    }

    /// Where the others call the server with this folder.
    pub(super) fn own_endpoints(&self, disk: u64) -> Vec<Endpoint> {
        let own = self.servers.values().filter(|entry| entry.disk == disk);
        own.flat_map(|entry| entry.line.endpoints()).cloned().collect()
    }

    /// The version that clients see.
    pub(super) fn version(&self) -> u64 {
        self.listed_since.unwrap_or(self.serial)
    }

    /// The lines that clients see.
    pub(super) fn listed(&self) -> Lines {
        let listed = self.servers.iter().filter(|(_, entry)| !entry.is_guest);
        listed.map(|(id, entry)| (*id, entry.line.clone())).collect()
    }

    /// The same without the servers that are being removed.
    pub(super) fn staying(&self) -> Lines {
        self.listed().into_iter().filter(|(id, _)| !self.servers[id].is_leaving).collect()
    }

    /// Whether no server is of a release that would undo a change which its file lacks.
    pub(super) fn is_upgraded(&self) -> bool {
        self.servers.values().all(|entry| entry.version >= Feature::DynamicEnsemble.version())
    }

    /// Adds the servers that have asked to observe and that answer, and follows their addresses.
    pub(super) fn admit(&mut self, guests: Lines, reports: &Reports) {
        for (id, line) in guests {
            let is_free = self
                .servers
                .get(&id)
                .map_or(self.servers.len() < SERVERS_MAX, |entry| entry.is_guest);
            if let Some(report) = reports.get(&id).filter(|_| is_free) {
                self.servers.insert(id, Entry { is_guest: true, ..Entry::new(line, Some(report)) });
            }
        }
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
                entry.has_started = true;
            }
            let mut lines = [leader]
                .into_iter()
                .chain(reports.values().filter(|_| !self.is_dynamic))
                .filter_map(|report| report.lines.get(id));
            if let Some(line) = lines.find(|line| !line.has_wildcard() && !entry.is_guest) {
                let is_observer = entry.line.is_observer;
                entry.line.clone_from(line);
                entry.line.is_observer = is_observer;
            }
        }
        if self.is_dynamic {
            return next;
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
        let present = self.servers.get(&id).filter(|entry| !entry.is_leaving && !entry.is_guest);
        if role(agreed) == role(present.map(|entry| &entry.line)) {
            return None;
        }
        let Some(line) = agreed.cloned() else {
            return Some(Entry { is_leaving: true, ..present?.clone() });
        };
        Some(Entry::new(line, Some(reports.get(&id)?)))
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
    /// A server without a report gets a folder that doesn't exist, until it answers.
    pub(super) fn new(line: Line, report: Option<&Report>) -> Self {
        let absent = (time::random().max(1), Feature::DynamicEnsemble.version());
        let (disk, version) = report.map_or(absent, |report| (report.file.disk, report.version));
        Self { disk, version, line, ..Self::default() }
    }

    pub(super) fn votes(&self) -> bool {
        !self.is_leaving && !self.line.is_observer
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::folder::ServerFile;
    use super::*;

    /// Each word is the file of a server, or `-` if that is down. Each letter is the role in a line, and `_` is none.
    pub(in crate::zookeeper) fn reports(files: &str) -> Reports {
        let report = |(id, roles): (u64, &str)| {
            let line = |(id, role): (u64, char)| {
                let role = if role == 'o' { "observer" } else { "participant" };
                (id, format!("s{id}:1:2:{role}").parse().unwrap())
            };
            let lines =
                (1..).zip(roles.chars()).filter(|(_, role)| *role != '_').map(line).collect();
            (
                id,
                Report {
                    id,
                    version: base::model::SERVER_VERSION,
                    lines,
                    file: ServerFile { disk: id, ..ServerFile::default() },
                    ..Report::default()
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
    fn a_majority_that_has_founded_an_ensemble_again_is_emptied() {
        let founded = |files| {
            let founders = reports(files);
            Roster::first(&founders[&1].lines, &founders).next(&founders[&1], &founders)
        };
        let old = founded("ppp ppp ppp");
        let new = founded("ppp ppp -");
        assert!(old.finds_emptied(3, &new, 1));
        assert!(!new.finds_emptied(1, &old, 3));

        let recovered = Roster { replaced: vec![7], ..new };
        assert!(!old.finds_emptied(3, &recovered, 1));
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
