//! Volumes of which each copy of a service has its own.
//!
//! A service stores only the *pattern* of their names, such as `shop_data-{{.Task.Slot}}`. The volume of one copy,
//! such as `shop_data-2`, is an ordinary named volume with a record of its host.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::placement::OwnData;
use super::project::Service;
use crate::limits::COPIES_WITH_VOLUMES_MAX;
use crate::state::State;

/// What stands for the number of a copy.
pub const SLOT: &str = "{{.Task.Slot}}";

/// The name of a volume, with [`SLOT`] in it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumePattern(pub String);

impl VolumePattern {
    /// The pattern that `x-per-copy` makes of a volume's full name.
    pub fn numbered(name: &str) -> Self {
        Self(format!("{name}-{SLOT}"))
    }

    /// The reverse of [`Self::numbered`].
    pub fn stem(&self) -> Option<&str> {
        self.0.strip_suffix(SLOT)?.strip_suffix('-')
    }

    /// The name of the volume of one copy.
    pub fn name(&self, number: u32) -> String {
        self.0.replace(SLOT, &number.to_string())
    }

    /// The number of the copy whose volume has this name.
    pub fn number(&self, name: &str) -> Option<u32> {
        let rest = name.strip_prefix(self.0.split_once(SLOT)?.0)?;
        // The pattern may go on with digits.
        let mut numbers = (1..=rest.len()).map_while(|length| rest.get(..length)?.parse().ok());
        numbers.find(|number| *number > 0 && self.name(*number) == name)
    }
}

impl Service {
    /// Whether each copy has named volumes of its own.
    pub fn has_copy_volumes(&self) -> bool {
        !self.placement.copy_volumes.is_empty()
    }

    /// The names of the volumes that only this copy has.
    pub fn volumes_of_copy(&self, number: u32) -> impl Iterator<Item = String> + Clone {
        self.placement.copy_volumes.keys().map(move |pattern| pattern.name(number))
    }

    /// The number of the copy to which a volume belongs, even if the service has fewer copies now.
    pub fn copy_with_volume(&self, volume: &str) -> Option<u32> {
        self.placement.copy_volumes.keys().find_map(|pattern| pattern.number(volume))
    }

    /// Whether its copies and those of the other service have a volume in common.
    pub fn shares_copy_volumes(&self, other: &Self) -> bool {
        let mut patterns = self.placement.copy_volumes.keys();
        patterns.any(|pattern| other.placement.copy_volumes.contains_key(pattern))
    }

    /// Whether it has any named volume.
    pub fn has_volumes(&self) -> bool {
        self.has_copy_volumes() || !self.placement.volumes.is_empty()
    }

    /// Whether each replica writes to a path of the host that a constraint has allowed. No volume shows afterwards which host
    /// that was.
    pub fn writes_to_own_host(&self) -> bool {
        self.placement.stays_for == Some(OwnData::Named)
            && !self.placement.backs_up_anonymous
            && !self.has_copy_volumes()
            && !self.is_global
            && self.cron.is_none()
            && self.one_off_of.is_none()
    }

    /// Whether it has a key that earlier releases would drop.
    pub fn is_replicating(&self) -> bool {
        self.has_copy_volumes() || self.primary.is_some() || self.uses_store
    }

    /// Whether the copy with this number mounts a named volume.
    pub fn copy_mounts(&self, number: u32, volume: &str) -> bool {
        self.placement.volumes.contains(volume) || self.copy_with_volume(volume) == Some(number)
    }

    /// Whether one of its present copies mounts a named volume.
    pub fn uses_volume(&self, volume: &str) -> bool {
        self.placement.volumes.contains(volume)
            || self.copy_with_volume(volume).is_some_and(|number| number <= self.replicas)
    }

    /// The names of all volumes for which [`Self::uses_volume`] holds.
    pub fn all_volumes(&self) -> BTreeSet<String> {
        let patterns = self.placement.copy_volumes.keys();
        let last = self.replicas.min(COPIES_WITH_VOLUMES_MAX);
        let own = patterns.flat_map(|pattern| (1..=last).map(|number| pattern.name(number)));
        own.chain(self.placement.volumes.iter().cloned()).collect()
    }
}

impl State {
    /// The volumes that a name in a template can stand for. For a pattern, these are the first one and all that exist.
    pub fn volumes_named(&self, name: &str) -> BTreeSet<String> {
        if !name.contains(SLOT) {
            return [name.to_owned()].into();
        }
        let pattern = VolumePattern(name.to_owned());
        let on_hosts = self.hosts.values().flat_map(|host| host.volumes.keys());
        let declared = self.projects.values().flat_map(|project| project.volumes.keys());
        let known = on_hosts.chain(declared).chain(self.volumes.keys());
        known
            .filter(|name| pattern.number(name).is_some())
            .cloned()
            .chain([pattern.name(1)])
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_at_most_one_copy() {
        for (pattern, name, number) in [
            ("data-#", "data-12", Some(12)),
            ("#-data", "3-data", Some(3)),
            ("d#0", "d100", Some(10)),
            ("a#-b#", "a2-b2", Some(2)),
            ("a#-b#", "a2-b3", None),
            ("data-#", "data-02", None),
            ("data-#", "data-0", None),
            ("data-#", "data-2.old-5", None),
            ("data-#", "data-", None),
        ] {
            assert_eq!(VolumePattern(pattern.replace('#', SLOT)).number(name), number, "{name}");
        }
    }
}
