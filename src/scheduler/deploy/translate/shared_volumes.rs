//! Volumes that all hosts reach: those on a file server, and those with `x-shared`.
//!
//! The servers make a singleton of a service whose only replica writes to such a volume. The command line only passes
//! on `x-singleton: false`, and warns of the keys that lose their effect.

use std::collections::BTreeSet;

use base::go_format::parse_bool;
use compose::MountType;
use fleet_types::Placeholders;

use super::deploy::text;
use super::draft::{Draft, Result};

const KEY: &str = "x-shared";
/// The file systems whose data is on a server.
const REMOTE: [&str; 6] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs"];

/// Why a key has no effect on an implied singleton.
pub(super) const ONLY_WRITER: &str = "it is the only writer of a volume that all hosts reach; \
    \"x-singleton: false\" allows several writers";

impl Draft<'_> {
    /// Refuses an `x-shared` that the volume with this key can't have. `name` is its full name.
    pub(super) fn check_shared(&self, key: &str, name: &str) -> Result {
        let Some(volume) = self.project.volumes.get(key) else { return Ok(()) };
        let Some(value) = volume.extensions.get(KEY) else { return Ok(()) };
        // The file doesn't have the driver of an external volume.
        let is_local = ["", "local"].contains(&volume.driver.as_str()) && !volume.external;
        let why = match parse_bool(&text(value)) {
            None => "it must be true or false",
            Some(true) if is_local && !is_on_file_server(volume) => {
                "a local volume is on one host; x-shared needs the driver of a plugin whose storage all hosts reach"
            }
            Some(true) if Placeholders::are_in(name) || self.copy_pattern(key, name)?.is_some() => {
                "x-shared can't be combined with x-per-replica, or with a placeholder in the volume's name"
            }
            Some(_) => return Ok(()),
        };
        Err(self.refuse_top(&format!("volumes.{key}.{KEY}"), why))
    }

    /// Notes `x-singleton: false`, which opts an only replica out of fencing.
    pub(super) fn add_writers(&mut self) {
        if let Some((key, _)) = self.extension(KEY) {
            self.warn(&key, "x-shared has no effect here: it belongs to a volume under the top-level key volumes");
        }
        self.record.allows_several_writers = self.extension("x-singleton").is_some()
            && !self.record.is_singleton
            && !self.is_one_off();
    }

    /// Whether the servers will make a singleton of the service. This needs the number of replicas.
    pub(super) fn is_implied_singleton(&self) -> bool {
        let keys = ["x-singleton", "x-cron", "x-autoscale"];
        self.record.replicas <= 1
            && !self.record.is_global
            && !self.is_one_off()
            && keys.iter().all(|key| self.extension(key).is_none())
            && self.writes_remotely()
    }

    /// Whether the service may write to a remote volume, also through a chain of `volumes_from`.
    fn writes_remotely(&self) -> bool {
        let (mut seen, mut next) = (BTreeSet::new(), vec![self.service]);
        while let Some(service) = next.pop() {
            let mounts_one = service.volumes.iter().any(|mount| {
                mount.r#type == MountType::Volume
                    && !mount.read_only
                    && self.project.volumes.get(&mount.source).is_some_and(is_remote)
            });
            if mounts_one {
                return true;
            }

            let writable = service.volumes_from.iter().filter(|entry| !entry.ends_with(":ro"));
            let sources: BTreeSet<_> =
                writable.filter_map(|entry| entry.split(':').next()).collect();
            let others = self.others().into_iter();
            let unseen = others.filter(|(name, _)| sources.contains(name) && seen.insert(*name));
            next.extend(unseen.map(|(_, other)| other));
        }
        false
    }
}

/// Whether only `x-shared` lets the service of some volume fail over.
pub(crate) fn relies_on_shared_key(project: &compose::Project) -> bool {
    project.volumes.values().any(|volume| is_remote(volume) && !is_on_file_server(volume))
}

/// Whether every host can mount the volume, and finds the same data in it.
pub(super) fn is_remote(volume: &compose::Volume) -> bool {
    is_on_file_server(volume)
        || volume.extensions.get(KEY).is_some_and(|value| parse_bool(&text(value)) == Some(true))
}

fn is_on_file_server(volume: &compose::Volume) -> bool {
    volume.driver_opts.get("type").is_some_and(|kind| REMOTE.contains(&kind.as_str()))
}
