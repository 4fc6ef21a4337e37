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

/// The names of the large paths that both services mount, and in which `one` has other credentials.
pub(super) fn own_in_trees(
    one: &Service,
    other: &Service,
    mounted: &[Delivery],
) -> BTreeSet<String> {
    let differing = one
        .tree_credentials
        .iter()
        .filter(|(name, hash)| other.tree_credentials.get(*name) != Some(hash));
    differing
        .map(|(name, _)| name.clone())
        .filter(|name| mounted.iter().any(|own| own.name == *name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_path_counts_if_its_credentials_differ_and_it_stays_mounted() {
        let with = |hash: &str| {
            let tree_credentials =
                ["./site", "./gone"].map(|name| (name.to_owned(), hash.to_owned())).into();
            Service { tree_credentials, ..Service::default() }
        };
        let mounted = [Delivery { name: "./site".to_owned(), ..Delivery::default() }];
        for (other, expected) in
            [(with("1"), &[][..]), (with("2"), &["./site"]), (Service::default(), &["./site"])]
        {
            assert_eq!(Vec::from_iter(own_in_trees(&with("1"), &other, &mounted)), expected);
        }
    }
}
