//! The key `x-peers`, and the traits by which the planner finds the members of one cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use compose::{Mount, MountType, Service};
use fleet_types::peers::Traits;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::draft::{Draft, Result};

/// Maximum number of services in [`Traits::tied_by`].
const USERS_MAX: usize = 8;

impl Draft<'_> {
    /// The last step of `add_mounts`, whose results it needs.
    pub(super) fn add_peers(&mut self) -> Result {
        self.record.has_no_peers = self.choose("x-peers", "true", "false")?;

        let service = self.service;
        let written = service.volumes.iter().filter(|mount| !mount.read_only);
        let data: BTreeMap<_, _> = written
            .filter_map(|mount| Some((mount.target.clone(), self.data_in(mount)?)))
            .collect();
        let placement = &self.record.placement;
        if data.is_empty() && placement.volumes.is_empty() && placement.stays.is_none() {
            return Ok(());
        }

        let build = service.build.as_ref().map(|build| {
            let recipe = [&build.dockerfile, &build.dockerfile_inline, &build.target];
            short_hash(&json!([self.shown(&build.context), recipe, build.args]))
        });
        let command = short_hash(&json!([service.entrypoint, service.command]));
        self.record.peer_traits = Some(Traits { build, command, data, tied_by: self.tied_by() });
        Ok(())
    }

    /// Looks at all services of the files, so that the record doesn't depend on which of them a command selects.
    fn tied_by(&self) -> BTreeSet<String> {
        let project = self.project;
        let all = project.services.values().chain(project.disabled_services.values());
        let mut found = BTreeSet::new();
        for user in all.clone().filter(|user| mounts_data_of(user, self.service)) {
            let mut others = all.clone().filter(|other| other.name != self.service.name);
            let mut mounts = user.volumes.iter();
            if mounts.any(|mount| mount.r#type == MountType::Bind && !mount.read_only)
                || others.any(|other| mounts_data_of(user, other))
            {
                found.insert(user.name.clone());
            }
        }
        found.into_iter().take(USERS_MAX).collect()
    }

    /// The volume or the folder of a mount. A file or a socket is a setting, even without `:ro`.
    fn data_in(&self, mount: &Mount) -> Option<String> {
        let source = &mount.source;
        match mount.r#type {
            MountType::Volume => {
                let name = &self.project.volumes.get(source)?.name;
                Some(if name.is_empty() { source.clone() } else { name.clone() })
            }
            MountType::Bind => {
                let is_file = Path::new(source).metadata().is_ok_and(|found| !found.is_dir());
                let name = if mount.relative { self.shown(source) } else { source.clone() };
                (!is_file).then_some(name)
            }
            _ => None,
        }
    }
}

fn mounts_data_of(user: &Service, owner: &Service) -> bool {
    let mut lenders = user.volumes_from.iter().map(|entry| entry.split(':').next());
    let shares_volume =
        named_volumes(user).any(|name| named_volumes(owner).any(|other| other == name));
    user.name != owner.name && (shares_volume || lenders.any(|name| name == Some(&owner.name)))
}

fn named_volumes(service: &Service) -> impl Iterator<Item = &str> {
    let volumes = service.volumes.iter().filter(|mount| mount.r#type == MountType::Volume);
    volumes.map(|mount| mount.source.as_str()).filter(|name| !name.is_empty())
}

fn short_hash(value: &Value) -> u16 {
    let hash = Sha256::digest(value.to_string());
    u16::from_be_bytes([hash[0], hash[1]])
}
