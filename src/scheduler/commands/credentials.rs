//! Compares the secrets, certificates and lists of passwords in two versions of a delivered file or folder (pure).

use std::collections::BTreeSet;

use fleet_types::Service;
use fleet_types::template::{Content, Delivery, DeliveryKind};

/// How a certificate or a key in PEM begins, and how the hashes in a file of `htpasswd` do.
const MARKS: [&str; 7] = ["-----BEGIN ", ":$2a$", ":$2b$", ":$2y$", ":$apr1$", ":$6$", ":{SHA}"];

fn credentials(delivery: &Delivery) -> impl Iterator<Item = &Content> {
    let contents = delivery.entries.iter().map(|entry| &entry.content);
    contents.filter(|content| match content {
        Content::File(bytes) => {
            let text = String::from_utf8_lossy(bytes);
            delivery.kind == DeliveryKind::Secret || MARKS.iter().any(|mark| text.contains(mark))
        }
        Content::Folder | Content::Link(_) => false,
    })
}

/// Whether `one` has credentials that `other` lacks.
pub(super) fn has_own(one: &Delivery, other: &Delivery) -> bool {
    credentials(one).any(|own| other.entries.iter().all(|entry| entry.content != *own))
}

/// Containers follow an original between deployments, so they may have a later certificate than their template.
fn follows_original(delivery: &Delivery) -> bool {
    delivery.kind == DeliveryKind::ReadOnly && delivery.original.is_some()
}

/// Whether a rollback gives a file or a folder other credentials than it has.
pub(super) fn are_older(running: &Delivery, restored: &Delivery) -> bool {
    running.name == restored.name
        && running.entries != restored.entries
        && (has_own(restored, running)
            || follows_original(running) && credentials(restored).next().is_some())
}

/// Whether an upload from another folder takes credentials away from a service.
pub(super) fn are_lost_by_upload(running: &Delivery, sent: &Delivery) -> bool {
    let leaves_original = follows_original(running) && sent.original.is_none();
    running.name == sent.name
        && (has_own(running, sent) || leaves_original && credentials(running).next().is_some())
}

/// The names of the large paths whose credentials may change if the second service takes the place of the running one.
pub(super) fn changed_in_trees([running, next]: [(&Service, &[Delivery]); 2]) -> BTreeSet<String> {
    let changes = |now: &&Delivery| {
        let Some(then) = next.1.iter().find(|then| then.name == now.name) else { return false };
        let [own, other] =
            [running.0, next.0].map(|service| service.tree_credentials.get(&now.name));
        let has_other_tree = now.tree != then.tree;
        // A version of an earlier release has no hashes.
        own != other && has_other_tree
            || own.is_some() && follows_original(now) && (has_other_tree || then.original.is_none())
    };
    running.1.iter().filter(changes).map(|delivery| delivery.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use fleet_types::template::Original;

    use super::*;

    /// A service whose large path is described as `TREE CREDENTIALS`, with `synced` if it follows an original.
    fn version(text: &str) -> (Service, [Delivery; 1]) {
        let words: Vec<_> = text.split(' ').collect();
        let tree_credentials =
            (words[1] != "-").then(|| (String::new(), words[1].to_owned())).into_iter().collect();
        let (tree, original) =
            (Some(words[0].to_owned()), words.get(2).map(|_| Original::default()));
        let delivery =
            Delivery { kind: DeliveryKind::ReadOnly, tree, original, ..Delivery::default() };
        (Service { tree_credentials, ..Service::default() }, [delivery])
    }

    #[test]
    fn a_large_path_counts_if_its_credentials_may_differ() {
        for (running, next, expected) in [
            ("a 1", "b 1", false),
            ("a 1", "b 2", true),
            ("a 1", "b -", true),
            ("a 1", "a -", false),
            ("a 1 synced", "b 1 synced", true),
            ("a 1 synced", "a 1", true),
            ("a 1 synced", "a 1 synced", false),
            ("a - synced", "b - synced", false),
        ] {
            let (one, other) = (version(running), version(next));
            let found = changed_in_trees([(&one.0, &one.1), (&other.0, &other.1)]);
            assert_eq!(!found.is_empty(), expected, "{running}, {next}");
        }
    }
}
