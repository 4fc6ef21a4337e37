//! Keeps the owners and modes of a service's files when they merely come from another clone (pure).
//!
//! git stores neither owners nor more of a mode than whether a file is executable. So two clones of one commit give two
//! templates, and each `up` from the other one would restart a database. The deployed owner and mode stay unless the new
//! ones look chosen. The templates themselves are not normalized, because those of earlier releases must stay valid.
//!
//! An owner or mode looks chosen after a `chown`, or after a `chmod` that no umask explains, such as `600` or `+x`.
//! `up --force-recreate` applies the new ones in any case.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::Service;
use fleet_types::api::{Checkout, Deployment};
use fleet_types::template::{Content, Delivery, Entry, Template};

const OWNER_BITS: u32 = 0o700;
const OTHERS_READ: u32 = 0o004;
const OTHERS_WRITE: u32 = 0o002;
/// The bits that a umask takes from a plain file.
const UMASK_BITS: u32 = 0o066;

/// A deployed service.
#[derive(Clone, Copy)]
pub(super) struct Deployed<'a> {
    pub(super) service: &'a Service,
    pub(super) template: &'a Template,
    /// The project's home host.
    pub(super) home: &'a str,
    /// Whether a copy works, so that a host has its large paths.
    pub(super) is_working: bool,
}

/// For each service, the paths whose other owner or mode may matter, and is not applied.
pub type KeptModes = BTreeMap<String, BTreeSet<String>>;

/// The targets of a service for which this module may have something to do. A forced replacement takes all as it is.
pub(super) fn open_targets<'a>(
    deployment: &'a Deployment,
    service: &str,
) -> Option<(&'a Checkout, &'a BTreeSet<String>)> {
    if deployment.recreate.contains(service) {
        return None;
    }
    let checkout = deployment.checkout.as_ref()?;
    Some((checkout, checkout.targets.get(service)?))
}

/// Gives a new template the deployed owners and modes. Returns the paths that the user should hear of.
pub(super) fn keep_deployed(
    template: &mut Template,
    service: &Service,
    deployed: Deployed<'_>,
    (checkout, targets): (&Checkout, &BTreeSet<String>),
) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    for new in template.deliveries.iter_mut().filter(|new| targets.contains(&new.target)) {
        let is_same_path = |old: &&Delivery| old.target == new.target && old.name == new.name;
        let Some(old) = deployed.template.deliveries.iter().find(is_same_path) else { continue };

        let content = service.tree_contents.get(&new.target);
        let is_same_tree =
            content.is_some() && content == deployed.service.tree_contents.get(&new.target);
        if is_same_tree && deployed.is_working && old.tree.is_some() {
            new.tree.clone_from(&old.tree);
        }

        let old_entries: BTreeMap<_, _> = old.entries.iter().map(|old| (&old.path, old)).collect();
        for entry in &mut new.entries {
            let Some(old) = old_entries.get(&entry.path) else { continue };
            if entry == *old || !is_incidental(old, entry, checkout) {
                continue;
            }

            if entry.mode != old.mode || old.mode & OTHERS_READ == 0 {
                named.insert(new.name.clone());
            }
            entry.clone_from(old);
        }

        // After a failover, the project's folder is no longer on its home host. That alone is no change of the service.
        let has_moved =
            old.original.as_ref().is_some_and(|original| original.host != deployed.home);
        if has_moved
            && new.original.is_none()
            && (&new.entries, &new.tree) == (&old.entries, &old.tree)
        {
            new.original.clone_from(&old.original);
        }
    }
    named
}

/// Whether a clone could differ from `old` in this way without its user's doing.
fn is_incidental(old: &Entry, new: &Entry, checkout: &Checkout) -> bool {
    if old.content != new.content || new.uid != checkout.uid || new.gid != checkout.gid {
        return false;
    }
    if old.mode == new.mode || matches!(new.content, Content::Link(_)) {
        return true;
    }

    // These three changes are what users do when a program can't read a file, or refuses it.
    let gained = new.mode & !old.mode;
    let lost = old.mode & !new.mode;
    if (gained | lost) & OWNER_BITS != 0 || gained & OTHERS_READ != 0 || lost & OTHERS_WRITE != 0 {
        return false;
    }
    new.mode & OTHERS_READ != 0 || new.mode & UMASK_BITS == checkout.mode & UMASK_BITS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(uid: u32, mode: u32) -> Entry {
        Entry { path: String::new(), mode, uid, gid: uid, content: Content::File(b"a".to_vec()) }
    }

    #[test]
    fn an_owner_or_a_mode_counts_only_if_it_looks_chosen() {
        for (case, old, new, mode_of_clone, expected) in [
            ("another user", file(1000, 0o644), file(1001, 0o644), 0o644, true),
            ("another user's private file", file(1000, 0o600), file(1001, 0o600), 0o644, true),
            ("umask 002", file(1000, 0o644), file(1001, 0o664), 0o664, true),
            ("back to umask 022", file(1000, 0o775), file(1001, 0o755), 0o644, true),
            ("umask 077", file(1000, 0o755), file(1001, 0o700), 0o600, true),
            ("chown", file(1001, 0o644), file(999, 0o644), 0o644, false),
            ("chmod 600", file(1001, 0o644), file(1001, 0o600), 0o644, false),
            ("chmod a+r", file(1001, 0o600), file(1001, 0o644), 0o644, false),
            ("chmod +x", file(1001, 0o644), file(1001, 0o755), 0o644, false),
            ("chmod o-w", file(1001, 0o666), file(1001, 0o644), 0o644, false),
        ] {
            let checkout =
                Checkout { uid: 1001, gid: 1001, mode: mode_of_clone, ..Checkout::default() };
            assert_eq!(is_incidental(&old, &new, &checkout), expected, "{case}");
        }
    }
}
