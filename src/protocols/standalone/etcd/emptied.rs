//! Finds a member that has lost its data, and has founded a new cluster from its flags.
//!
//! The founder of a cluster that has grown, as with kubeadm, keeps flags that name only itself. etcd lets the leader overwrite
//! what such a member has accepted. Here it stops, and its folder keeps those writes.

use etcd_api::{Roster, RosterEntry};

use crate::member::{Membership, is_emptied, replaces};

/// The number of the folder with which `member` has founded `rival`, if it is emptied.
pub(super) fn emptied_folder(
    member: u64,
    caller: u64,
    own: &Roster,
    rival: &Roster,
) -> Option<u64> {
    let began_empty = rival.cluster.origin == 0 && rival.replaced.is_empty();
    if !began_empty
        || rival.cluster.matches(own.cluster)
        || replaces(&own.replaced, rival.cluster.incarnation)
    {
        return None;
    }

    if !is_emptied(member, caller, &membership(own, own), &membership(rival, own)) {
        return None;
    }
    rival.members.values().find(|entry| id_in(own, entry) == member)?.disk
}

/// The members of `roster`, with the ids that they have in `own`.
fn membership(roster: &Roster, own: &Roster) -> Membership {
    let entries = roster.members.values();
    let started = entries.clone().filter(|entry| entry.disk.is_some());
    Membership {
        listed: entries.map(|entry| id_in(own, entry)).collect(),
        started: started.map(|entry| id_in(own, entry)).collect(),
    }
}

/// A member that was added later has another id than its flags give it, so its URLs count first.
fn id_in(own: &Roster, entry: &RosterEntry) -> u64 {
    let mut members = own.members.values().map(|known| &known.member);
    members.find(|known| known.peer_urls == entry.member.peer_urls).unwrap_or(&entry.member).id
}

#[cfg(test)]
mod tests {
    use etcd_api::{ClusterIdentity, Member};

    use super::*;

    /// Each member has an id, a peer URL, and a folder whose number is the incarnation.
    fn roster(incarnation: u64, members: &[(u64, &str)]) -> Roster {
        let cluster = ClusterIdentity { id: 9, origin: 0, incarnation };
        let mut roster = Roster { cluster, serial: 1, ..Roster::default() };
        for &(id, url) in members {
            let member = Member { id, peer_urls: vec![url.to_owned()], ..Member::default() };
            let entry = RosterEntry { member, disk: Some(incarnation), ..RosterEntry::default() };
            roster.members.insert(id, entry);
        }
        roster
    }

    #[test]
    fn a_restore_or_a_recovery_is_no_loss() {
        let own = Roster { replaced: vec![4], ..roster(5, &[(1, "a"), (2, "b")]) };
        let founded = roster(6, &[(1, "a")]);
        let cluster = ClusterIdentity { origin: 7, ..founded.cluster };
        for (case, rival, expected) in [
            ("founded again", founded.clone(), Some(6)),
            ("with another id", roster(6, &[(8, "a")]), Some(6)),
            ("with its first URL", roster(6, &[(1, "first")]), Some(6)),
            ("a stranger", roster(6, &[(8, "other")]), None),
            ("an old roster of the same cluster", roster(5, &[(1, "a")]), None),
            ("the cluster that was replaced", roster(4, &[(1, "a")]), None),
            ("restored", Roster { cluster, ..founded.clone() }, None),
            ("forced", Roster { replaced: vec![3], ..founded }, None),
        ] {
            assert_eq!(emptied_folder(1, 2, &own, &rival), expected, "{case}");
        }
    }
}
