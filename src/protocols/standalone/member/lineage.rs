//! Which of two clusters at the same addresses goes on, and how one member replaces a cluster that has lost its majority.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base::time;
use node::identity;
use server::replica::{self, RecoverError, RecoverMode, RecoverOptions};

/// Maximum number of earlier incarnations that a roster names.
const REPLACED_MAX: usize = 64;

pub(crate) fn is_majority(some: usize, all: usize) -> bool {
    some * 2 > all
}

/// Gives a cluster a new incarnation, and adds the present one to those that it has replaced.
pub(crate) fn begin_incarnation(incarnation: &mut u64, replaced: &mut Vec<u64>) {
    replaced.insert(0, std::mem::replace(incarnation, time::random().max(1)));
    replaced.truncate(REPLACED_MAX);
}

/// Whether a cluster with this list has replaced an incarnation. One that is not formed yet has the number 0.
pub(crate) fn replaces(replaced: &[u64], incarnation: u64) -> bool {
    incarnation != 0 && replaced.contains(&incarnation)
}

/// The members of a cluster, by their ids.
pub(crate) struct Membership {
    pub(crate) listed: BTreeSet<u64>,
    /// Those that have taken part in the cluster.
    pub(crate) started: BTreeSet<u64>,
}

/// Whether a member of the caller's cluster has lost its data, and has founded `rival` in its place.
///
/// `rival` is the cluster with which the member answers. It must have begun empty, and not with a restore or a recovery.
pub(crate) fn is_emptied(member: u64, caller: u64, own: &Membership, rival: &Membership) -> bool {
    // The cluster with the data has had the caller, so an emptied member can't stop it. A cluster that has replaced the
    // caller, or has members of its own, was made on purpose.
    let is_accident = !rival.started.contains(&caller) && rival.started.is_subset(&own.listed);
    is_accident && own.started.contains(&member) && rival.started.contains(&member)
}

/// Makes a stopped member the only one in its log, and returns the number of the others. The caller must
/// have stored the new incarnation. After an interruption, a second call completes the change.
pub(crate) async fn keep_only(folder: &Path, number: u64) -> Result<usize, RecoverError> {
    if !identity::has_log(folder) || !folder.join("state").exists() {
        return Ok(0);
    }
    let id = format!("{number:x}");
    let options =
        |mode| RecoverOptions { data_dir: folder.to_owned(), survivors: BTreeMap::new(), mode };
    let others = replica::recover(&options(RecoverMode::DryRun), &id).await?.before.len() - 1;
    if others > 0 {
        replica::recover(&options(RecoverMode::Write), &id).await?;
    }
    Ok(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a member, from the id 1 on: `s` has started, `l` is only listed, and `-` is unknown.
    fn membership(members: &str) -> Membership {
        let ids_with = |letters: &str| -> BTreeSet<u64> {
            let found = (1..).zip(members.chars()).filter(|(_, letter)| letters.contains(*letter));
            found.map(|(id, _)| id).collect()
        };
        Membership { listed: ids_with("sl"), started: ids_with("s") }
    }

    #[test]
    fn only_a_member_that_has_founded_a_cluster_by_accident_is_emptied() {
        for (case, caller, own, member, rival, expected) in [
            ("the founder of a grown cluster", 2, "sss", 1, "s", true),
            ("one of a majority", 3, "sss", 2, "ssl", true),
            ("with a founder that had never started", 2, "ssl", 1, "sls", true),
            ("the emptied founder calls", 1, "sl", 2, "ss", false),
            ("the founder that had never started calls", 3, "sls", 2, "ssl", false),
            ("rebuilt with another machine", 3, "sss", 1, "ss-s", false),
            ("rebuilt on all machines", 3, "sss", 1, "sss", false),
            ("new members have begun without the old one", 2, "lss", 1, "s", false),
        ] {
            let found = is_emptied(member, caller, &membership(own), &membership(rival));
            assert_eq!(found, expected, "{case}");
        }
    }
}
