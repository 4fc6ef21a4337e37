//! Implements list transactions on an API that only has conditional writes. The client reads all
//! lists, applies the steps locally, and writes the result on the condition that no list has
//! changed.

use std::collections::BTreeMap;

use crate::history::ListStep;

/// A list's elements and the revision that last modified it.
pub(super) type VersionedList = (Vec<u64>, u64);

/// The results of a transaction's steps.
pub(super) struct Effects {
    /// The result of each read, in order.
    pub(super) reads: Vec<Vec<u64>>,
    /// The new content of each modified list.
    pub(super) changed: BTreeMap<String, Vec<u64>>,
}

/// Returns the distinct keys of the steps.
pub(super) fn keys(steps: &[ListStep]) -> Vec<&str> {
    let mut keys: Vec<&str> = steps.iter().map(key).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

fn key(step: &ListStep) -> &str {
    match step {
        ListStep::Append { key, .. } | ListStep::Read { key } => key,
    }
}

/// Applies the steps to the lists that were read.
pub(super) fn perform(steps: &[ListStep], found: &BTreeMap<String, VersionedList>) -> Effects {
    let mut effects = Effects { reads: Vec::new(), changed: BTreeMap::new() };
    let before = |key: &String| found.get(key).map(|(elements, _)| elements.clone());
    for step in steps {
        match step {
            ListStep::Read { key } => {
                let own = effects.changed.get(key).cloned();
                effects.reads.push(own.or_else(|| before(key)).unwrap_or_default());
            }
            ListStep::Append { key, element } => {
                let list = effects.changed.entry(key.clone());
                list.or_insert_with(|| before(key).unwrap_or_default()).push(*element);
            }
        }
    }
    effects
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_reads_its_own_appends() {
        let append = |key: &str, element| ListStep::Append { key: key.into(), element };
        let read = |key: &str| ListStep::Read { key: key.into() };
        let steps = [read("a"), append("a", 7), read("a"), append("b", 8), read("c")];
        let found = BTreeMap::from([("a".to_owned(), (vec![1], 4))]);
        let effects = perform(&steps, &found);
        assert_eq!(keys(&steps), ["a", "b", "c"]);
        assert_eq!(effects.reads, [vec![1], vec![1, 7], vec![]]);
        let changed = BTreeMap::from([("a".to_owned(), vec![1, 7]), ("b".to_owned(), vec![8])]);
        assert_eq!(effects.changed, changed);
    }
}
