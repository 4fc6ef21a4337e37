//! The members of a cluster that `portolan etcd` has formed, and the rules for changing them.
//!
//! The roster is the wanted state, and the leader makes Raft's membership follow it. So a member is listed
//! as soon as it is added, but counts for the quorum only when it has caught up.

use std::collections::{BTreeMap, BTreeSet};

use etcd_proto::Error;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde::{Deserialize, Serialize};

use super::{ClusterError, Member, MemberChange, Url};

/// Maximum number of members. The leader sends every entry to each of them.
const MEMBERS_MAX: usize = 64;
/// Maximum length of all peer URLs of a member in bytes, so that the roster stays small.
const URL_BYTES_MAX: usize = 4096;

/// The members of a cluster. It is stored and sent as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Roster {
    /// Which cluster this is.
    pub cluster: ClusterIdentity,
    /// Grows with each change. It is 0 until the first leader has stored the roster.
    pub serial: u64,
    /// The members by id.
    pub members: BTreeMap<u64, RosterEntry>,
    /// The incarnations that `--force-new-cluster` has replaced with this one.
    pub replaced: Vec<u64>,
}

/// Tells clusters apart. The id alone can't, because the same flags always give the same id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterIdentity {
    /// The id that clients see.
    pub id: u64,
    /// A hash of the data with which the cluster began, or 0 if it began empty.
    pub origin: u64,
    /// A random number that the first leader chooses, or 0 until it is known.
    pub incarnation: u64,
}

/// A member in the [`Roster`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RosterEntry {
    /// What clients see.
    pub member: Member,
    /// The random number of its data folder, once it has started. With another folder it has forgotten its
    /// votes, and must not vote again.
    pub disk: Option<u64>,
    /// Its version as a server, once it has started.
    pub version: Option<u32>,
    /// Whether the leader shall remove it. It runs until then, because Raft may need its vote for that.
    pub is_leaving: bool,
}

/// What the decision about a change depends on, besides the roster.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// The members that have a vote in Raft.
    pub voters: BTreeSet<u64>,
    /// The members that answer the leader.
    pub answering: BTreeSet<u64>,
    /// Those of them that have nearly all of the leader's log.
    pub caught_up: BTreeSet<u64>,
    /// Whether members are only added to a healthy cluster.
    pub is_strict: bool,
    /// Maximum number of learners.
    pub learners_max: usize,
}

impl ClusterIdentity {
    /// Whether both can be the same cluster.
    pub fn matches(self, other: Self) -> bool {
        let is_known = self.incarnation != 0 && other.incarnation != 0;
        (self.id, self.origin) == (other.id, other.origin)
            && (!is_known || self.incarnation == other.incarnation)
    }
}

impl Roster {
    /// The roster of a new cluster with these names and peer URLs. Its ids are those that etcd computes.
    pub fn initial(token: &str, members: &BTreeMap<String, Vec<Url>>) -> Self {
        let mut roster = Self::default();
        for (name, urls) in members {
            let peer_urls = Url::texts(urls);
            let id = hash((peer_urls.concat() + token).as_bytes());
            roster.insert(Member { id, name: name.clone(), peer_urls, ..Member::default() });
        }
        let ids: Vec<u8> = roster.members.keys().flat_map(|id| id.to_be_bytes()).collect();
        roster.cluster.id = hash(&ids);
        roster
    }

    /// Adds a member that has not started.
    pub fn insert(&mut self, member: Member) {
        self.members.insert(member.id, RosterEntry { member, ..RosterEntry::default() });
    }

    /// The members as clients see them.
    pub fn list(&self) -> Vec<Member> {
        self.members.values().map(|entry| entry.member.clone()).collect()
    }

    /// Makes a change, and returns the member that it is about.
    ///
    /// # Errors
    ///
    /// Why the change is refused. The roster is then unchanged.
    pub fn change(
        &mut self,
        change: &MemberChange,
        conditions: &Conditions,
    ) -> Result<Member, ClusterError> {
        let id = match change {
            MemberChange::Add { peer_urls, is_learner } => {
                let peer_urls = self.check_urls(None, peer_urls)?;
                self.check_addition(*is_learner, conditions)?;
                // etcd hashes the time in seconds, which can give the id of a member that was just removed.
                let id = hash(
                    format!("{peer_urls:?}{}/{}", self.cluster.incarnation, self.serial).as_bytes(),
                );
                self.insert(Member { id, peer_urls, is_learner: *is_learner, ..Member::default() });
                id
            }
            MemberChange::Remove(id) => {
                if !self.entry(*id)?.member.is_learner {
                    self.check_removal(*id, conditions)?;
                }
                self.entry(*id)?.is_leaving = true;
                *id
            }
            MemberChange::Update { id, peer_urls } => {
                let checked = self.check_urls(Some(*id), peer_urls);
                let entry = self.entry(*id)?;
                entry.member.peer_urls = checked?;
                *id
            }
            MemberChange::Promote(id) => {
                let entry = self.entry(*id)?;
                if !entry.member.is_learner {
                    return Err(Error::MemberNotLearner.into());
                }
                if entry.disk.is_none() || !conditions.caught_up.contains(id) {
                    return Err(Error::LearnerNotReady.into());
                }
                entry.member.is_learner = false;
                *id
            }
        };
        Ok(self.entry(id)?.member.clone())
    }

    fn entry(&mut self, id: u64) -> Result<&mut RosterEntry, Error> {
        self.members.get_mut(&id).ok_or(Error::MemberNotFound)
    }

    /// The members that stay and are no learners.
    fn full_members(&self) -> impl Iterator<Item = &Member> {
        let staying = self.members.values().filter(|entry| !entry.is_leaving);
        staying.map(|entry| &entry.member).filter(|member| !member.is_learner)
    }

    /// Returns the URLs as they are stored, if they are valid and only `owner` has any of them.
    fn check_urls(&self, owner: Option<u64>, texts: &[String]) -> Result<Vec<String>, Error> {
        let urls: Option<Vec<Url>> = texts.iter().map(|text| text.parse().ok()).collect();
        let fits = (1..=URL_BYTES_MAX).contains(&texts.iter().map(String::len).sum());
        let texts = Url::texts(&urls.filter(|_| fits).ok_or(Error::MemberBadUrls)?);
        let others = self.members.values().filter(|entry| Some(entry.member.id) != owner);
        if others.flat_map(|entry| &entry.member.peer_urls).any(|url| texts.contains(url)) {
            return Err(Error::PeerUrlExist);
        }
        Ok(texts)
    }

    fn check_addition(
        &self,
        is_learner: bool,
        conditions: &Conditions,
    ) -> Result<(), ClusterError> {
        if self.members.len() >= MEMBERS_MAX {
            return Err(ClusterError::TooManyMembers(MEMBERS_MAX));
        }
        let after = self.full_members().count() + 1;
        let started = self.full_members().filter(|member| !member.name.is_empty()).count();
        if conditions.is_strict && !is_learner && after > 2 && started * 2 <= after {
            return Err(Error::MemberNotEnoughStarted.into());
        }
        if conditions.is_strict && !conditions.voters.is_subset(&conditions.answering) {
            return Err(Error::Unhealthy.into());
        }
        let learners = self.members.values().filter(|entry| entry.member.is_learner).count();
        if is_learner && learners >= conditions.learners_max {
            return Err(Error::TooManyLearners.into());
        }
        Ok(())
    }

    /// A majority of the remaining voters must answer, also without the strict check.
    fn check_removal(&self, removed: u64, conditions: &Conditions) -> Result<(), Error> {
        let others = self.full_members().map(|member| member.id).filter(|id| *id != removed);
        let voters: BTreeSet<u64> = others.filter(|id| conditions.voters.contains(id)).collect();
        if voters.is_empty() {
            return Err(Error::MemberNotEnoughStarted);
        }
        if voters.intersection(&conditions.answering).count() * 2 <= voters.len() {
            return Err(Error::Unhealthy);
        }
        Ok(())
    }
}

/// The first eight bytes of the SHA-1 hash, from which etcd makes its ids.
fn hash(bytes: &[u8]) -> u64 {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    hash.as_ref().iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_flags_give_the_ids_of_etcd() {
        let members = [("default".to_owned(), vec!["http://localhost:2380".parse().unwrap()])];
        let roster = Roster::initial("etcd-cluster", &members.into());
        assert_eq!(roster.list()[0].id, 0x8e9e_05c5_2164_694d);
        assert_eq!(roster.cluster.id, 0xcdf8_1819_4e3a_8c32);
    }

    #[test]
    fn a_change_is_refused_with_the_error_of_etcd() {
        use MemberChange::{Add, Promote, Remove, Update};
        let add = |url: &str, is_learner| Add { peer_urls: vec![url.to_owned()], is_learner };
        let update = |id, url: &str| Update { id, peer_urls: vec![url.to_owned()] };
        for (changes, answering, expected) in [
            (vec![add("http://m:5", false), add("http://m:6", false)], 3, None),
            (vec![add("http://m:5", false)], 2, Some(Error::Unhealthy)),
            (vec![add("http://m:5", true)], 3, Some(Error::TooManyLearners)),
            (vec![add("http://m:1", false)], 3, Some(Error::PeerUrlExist)),
            (vec![add("m:5", false)], 3, Some(Error::MemberBadUrls)),
            (vec![update(1, "http://m:1")], 3, None),
            (vec![update(1, "http://m:2")], 3, Some(Error::PeerUrlExist)),
            (vec![Remove(3), Remove(4)], 2, None),
            (vec![Remove(2)], 2, Some(Error::Unhealthy)),
            (vec![Remove(9)], 3, Some(Error::MemberNotFound)),
            (vec![Remove(1), Remove(2), Remove(3)], 3, Some(Error::MemberNotEnoughStarted)),
            (vec![Promote(1)], 3, Some(Error::MemberNotLearner)),
            (vec![Promote(4)], 3, Some(Error::LearnerNotReady)),
        ] {
            let mut roster = Roster::default();
            for id in 1..=4 {
                let (name, peer_urls) = (format!("m{id}"), vec![format!("http://m:{id}")]);
                roster.insert(Member {
                    id,
                    name,
                    peer_urls,
                    is_learner: id == 4,
                    ..Member::default()
                });
            }
            let conditions = Conditions {
                voters: (1..=3).collect(),
                answering: (1..=answering).collect(),
                caught_up: (1..=answering).collect(),
                is_strict: true,
                learners_max: 1,
            };
            let refusal =
                changes.iter().find_map(|change| roster.change(change, &conditions).err());
            assert_eq!(refusal, expected.map(Into::into), "{changes:?}");
        }
    }

    #[test]
    fn the_same_id_is_not_enough_for_the_same_cluster() {
        let own = ClusterIdentity { id: 1, origin: 0, incarnation: 7 };
        assert!(own.matches(own) && own.matches(ClusterIdentity { incarnation: 0, ..own }));
        assert!(!own.matches(ClusterIdentity { incarnation: 8, ..own }));
        assert!(!own.matches(ClusterIdentity { origin: 2, incarnation: 0, ..own }));
    }
}
