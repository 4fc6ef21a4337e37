//! Decides from the hashes of the replicas which of them are wrong (pure).

use std::collections::{BTreeMap, BTreeSet};

use raft::NodeId;
use serde::{Deserialize, Serialize};

/// The hash of a replica at the mark of a comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StateHash {
    /// Another version may encode the same data differently.
    pub(super) version: String,
    pub(super) value: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// The largest group with the same hash.
    pub(super) same: Vec<NodeId>,
    /// The servers that a majority contradicts.
    pub(super) odd: Vec<NodeId>,
    /// The servers that contradict each other, where no hash has a majority.
    pub(super) disagreeing: Vec<NodeId>,
}

impl Verdict {
    pub(super) fn of(hashes: &BTreeMap<NodeId, StateHash>, voters: &BTreeSet<NodeId>) -> Self {
        let those = |test: &dyn Fn(&StateHash) -> bool| -> Vec<NodeId> {
            hashes.iter().filter(|(_, hash)| test(hash)).map(|(node, _)| *node).collect()
        };
        let contradicting =
            |one: &StateHash| those(&|other| other.version == one.version && other != one);
        let votes = |group: &[NodeId]| group.iter().filter(|node| voters.contains(node)).count();

        let groups = hashes.values().map(|one| (one, those(&|other| other == one)));
        let Some((hash, same)) = groups.max_by_key(|(_, group)| votes(group)) else {
            return Self::default();
        };
        // A single voter is no more credible than its only learner.
        if votes(&same) * 2 > voters.len() && same.len() > 1 {
            return Self { same, odd: contradicting(hash), disagreeing: Vec::new() };
        }

        let disagreeing = those(&|one| !contradicting(one).is_empty());
        Self {
            same: if disagreeing.is_empty() { same } else { Vec::new() },
            odd: Vec::new(),
            disagreeing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is the hash of a server. Capitals are of another version.
    #[test]
    fn only_a_majority_of_one_version_makes_a_server_odd() {
        for (letters, voters, odd, disagreeing) in [
            ("aaa", 3, &[][..], &[][..]),
            ("aba", 3, &[2], &[]),
            ("abc", 3, &[], &[1, 2, 3]),
            ("ab", 3, &[], &[1, 2]),
            ("aaB", 3, &[], &[]),
            ("aB", 3, &[], &[]),
            ("abA", 3, &[], &[1, 2]),
            ("aab", 5, &[], &[1, 2, 3]),
            ("aabbb", 3, &[3, 4, 5], &[]),
            ("ab", 1, &[], &[1, 2]),
        ] {
            let hash = |letter: char| StateHash {
                version: letter.is_uppercase().to_string(),
                value: letter.to_ascii_lowercase().into(),
            };
            let verdict = Verdict::of(
                &(1..).zip(letters.chars().map(hash)).collect(),
                &(1..=voters).collect(),
            );
            assert_eq!(
                (&verdict.odd[..], &verdict.disagreeing[..]),
                (odd, disagreeing),
                "{letters} of {voters}"
            );
        }
    }
}
