//! Turns a full backup into that of a drill, which writes nothing outside of its own machines (pure).
//!
//! The restored services have the addresses and passwords of production. So all networks become internal, and a service that has
//! another way outside is taken out of its project. Both happen before the records are stored, so no host ever gets an order for
//! such a container. A drill takes no deployment, which could bring either back.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base::model::{DATACENTERS_PREFIX, KvEntry, RESERVED_PREFIX, SCHEDULER_PREFIX};
use client::Record;
use fleet_commands::mounts::{folder_of, mounted_paths};
use fleet_types::backups::Records;
use fleet_types::template::{NamedVolume, Template};
use fleet_types::{Assignment, Project, keys};
use overlay::NetworkRecord;

/// The beginning of the keys of alerts, and the key of all networks. Source: `overlay::records`.
const ALERTS: &str = "alert/";
const NETWORKS: &str = "networks";
/// The logging drivers that write on the container's host.
const LOCAL_LOGS: [&str; 5] = ["", "json-file", "local", "journald", "none"];

/// How a service could write outside of the drill.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum WayOut {
    #[error("its volume {0} may be on another machine")]
    Volume(String),
    #[error("other machines have its bind mount {0} too")]
    Path(String),
    #[error("its network {0} leads outside")]
    Network(String),
    #[error("its logging driver {0} may send to another machine")]
    Logs(String),
    #[error("its definition can't be read")]
    Unknown,
}

/// What is known to stay inside.
struct Inside<'a> {
    networks: BTreeSet<String>,
    /// The volumes that the drill gets from backups.
    restored: BTreeSet<&'a str>,
    is_shared: &'a dyn Fn(&Path) -> bool,
}

/// Changes the keys of a backup, whose records of backups are `restored`. `is_shared` says whether other machines have a path of
/// this one. Returns the services that are left out, each with the reason.
pub(super) fn confine(
    entries: &mut Vec<KvEntry>,
    restored: &Records,
    is_shared: &dyn Fn(&Path) -> bool,
) -> BTreeMap<String, String> {
    entries.retain(|entry| {
        below(entry, ALERTS).is_none() && !entry.key.starts_with(DATACENTERS_PREFIX)
    });
    let parts = restored.services.values().flat_map(|record| &record.last.parts);
    let inside = Inside {
        networks: close_networks(entries),
        restored: parts.filter_map(|(part, _)| part.volume()).collect(),
        is_shared,
    };

    let blobs =
        entries.iter().filter_map(|entry| Some((below(entry, keys::BLOB)?, entry.value.clone())));
    let blobs: BTreeMap<_, _> = blobs.collect();
    let mut left_out = BTreeMap::new();
    for entry in entries.iter_mut() {
        let Some(project) = below(entry, keys::PROJECT) else { continue };
        change(entry, |record: &mut Project| {
            record.services.retain(|name, service| {
                let blob = blobs.get(&format!("{project}/{}", service.template));
                let template = blob.and_then(|blob| Template::decode(blob).ok());
                let Some(way) = template.map_or(Some(WayOut::Unknown), |own| inside.way_out(&own))
                else {
                    return true;
                };
                left_out.insert(format!("{project}/{name}"), way.to_string());
                false
            });
        });
    }

    // This host may have the name of a lost one, and would carry out its orders.
    for entry in entries {
        let Some(key) = below(entry, keys::ASSIGN) else { continue };
        let (_host, project) = key.split_once('/').unwrap_or_default();
        change(entry, |record: &mut Assignment| {
            record
                .instances
                .retain(|_, own| !left_out.contains_key(&format!("{project}/{}", own.service)));
        });
    }
    left_out
}

/// The rest of an entry's key, if it is a record of the scheduler of this kind.
fn below(entry: &KvEntry, kind: &str) -> Option<String> {
    entry.key.strip_prefix(SCHEDULER_PREFIX)?.strip_prefix(kind).map(str::to_owned)
}

/// A record that can't be read stays as it is. Nothing is planned from it.
fn change<T: Record>(entry: &mut KvEntry, edit: impl FnOnce(&mut T)) {
    if let Ok(mut record) = T::decode(&entry.value) {
        edit(&mut record);
        entry.value = record.encode(Some(&entry.value));
    }
}

/// Makes the networks of the cluster internal, and returns their names.
fn close_networks(entries: &mut [KvEntry]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let list =
        entries.iter_mut().find(|entry| entry.key.strip_prefix(RESERVED_PREFIX) == Some(NETWORKS));
    if let Some(list) = list {
        change(list, |networks: &mut Vec<NetworkRecord>| {
            for network in networks {
                let mut options = network.options();
                options.internal = true;
                network.set_options(&options);
                names.insert(network.name.clone());
            }
        });
    }
    names
}

impl Inside<'_> {
    fn way_out(&self, template: &Template) -> Option<WayOut> {
        if let Some((name, _)) =
            template.volumes.iter().find(|(name, volume)| !self.has_volume(name, volume))
        {
            return Some(WayOut::Volume(name.clone()));
        }

        let mut written = mounted_paths(template).filter(|(_, is_written)| *is_written);
        if let Some((path, _)) = written.find(|(path, _)| (self.is_shared)(Path::new(path))) {
            return Some(WayOut::Path(path.to_owned()));
        }

        // A container in the namespace of another one has the networks of that one.
        let host = template.request.get("HostConfig").unwrap_or_default();
        let mode =
            host["NetworkMode"].as_str().filter(|mode| *mode != "none" && !mode.contains(':'));
        let mut networks = template.endpoints.iter().map(|own| own.network.as_str()).chain(mode);
        if let Some(network) = networks.find(|network| !self.networks.contains(*network)) {
            return Some(WayOut::Network(network.to_owned()));
        }

        let driver = host["LogConfig"]["Type"].as_str().unwrap_or_default();
        (!LOCAL_LOGS.contains(&driver)).then(|| WayOut::Logs(driver.to_owned()))
    }

    /// Whether a volume is on this machine. For one that is bound to a folder, that folder decides.
    fn has_volume(&self, name: &str, volume: &NamedVolume) -> bool {
        if volume.is_external {
            return self.restored.contains(name);
        }
        let mounts_nothing = volume.options.get("type").is_none_or(|kind| kind == "tmpfs");
        matches!(volume.driver.as_str(), "" | "local")
            && (mounts_nothing || folder_of(&volume.options).is_some())
    }
}

#[cfg(test)]
mod tests {
    use base::model::Index;
    use client::Raw;
    use serde_json::{Value, from_value, json};

    use super::*;

    fn is_shared(path: &Path) -> bool {
        path.starts_with("/nas")
    }

    #[test]
    fn each_way_outside_is_found() {
        let inside = Inside {
            networks: ["shop".to_owned()].into(),
            restored: ["saved"].into(),
            is_shared: &is_shared,
        };
        let volume = |name: &str, volume: Value| json!({"volumes": {name: volume}});
        let host = |host: Value| json!({"request": {"HostConfig": host}});
        let bound = |path| json!({"options": {"type": "none", "o": "bind", "device": path}});
        for (template, expected) in [
            (volume("a", json!({})), None),
            (volume("a", json!({"options": {"type": "tmpfs", "device": "tmpfs"}})), None),
            (volume("a", bound("/srv/a")), None),
            (volume("saved", json!({"is_external": true})), None),
            (host(json!({"Binds": ["/nas/a:/a:ro"], "NetworkMode": "shop"})), None),
            (host(json!({"NetworkMode": "none", "LogConfig": {"Type": "local"}})), None),
            (host(json!({"NetworkMode": "container:shop-vpn-1"})), None),
            (volume("a", json!({"driver": "nas"})), Some(WayOut::Volume("a".into()))),
            (volume("a", json!({"options": {"type": "nfs"}})), Some(WayOut::Volume("a".into()))),
            (volume("a", json!({"is_external": true})), Some(WayOut::Volume("a".into()))),
            (volume("a", bound("/nas/a")), Some(WayOut::Path("/nas/a".into()))),
            (host(json!({"Binds": ["/nas/a:/a"]})), Some(WayOut::Path("/nas/a".into()))),
            (host(json!({"NetworkMode": "host"})), Some(WayOut::Network("host".into()))),
            (json!({"endpoints": [{"network": "lan"}]}), Some(WayOut::Network("lan".into()))),
            (host(json!({"LogConfig": {"Type": "gelf"}})), Some(WayOut::Logs("gelf".into()))),
        ] {
            assert_eq!(
                inside.way_out(&from_value(template.clone()).unwrap()),
                expected,
                "{template}"
            );
        }
    }

    fn entry(key: &str, record: &Value) -> KvEntry {
        KvEntry {
            key: format!("{RESERVED_PREFIX}{key}").into(),
            value: Raw::of(record).0,
            flags: 0,
            session: None,
            lock_index: 0,
            create: Index(1),
            modify: Index(1),
        }
    }

    #[test]
    fn a_drill_gets_internal_networks_and_no_order_for_a_service_that_is_left_out() {
        let instances = json!({"shop-db-1": {"service": "db"}, "shop-web-1": {"service": "web"}});
        let services = json!({"db": {"template": "1"}, "web": {"template": "2"}});
        let mut entries = vec![
            entry("networks", &json!([{"name": "shop", "number": 7, "subnet": "10.0.0.0/24"}])),
            entry("sched/alert/hook/chat", &json!({})),
            entry("sched/assign/h1/shop", &json!({"instances": instances})),
            entry("sched/blob/shop/1", &json!({"volumes": {"data": {"driver": "nas"}}})),
            entry("sched/blob/shop/2", &json!({"endpoints": [{"network": "shop"}]})),
            entry("sched/project/shop", &json!({"services": services})),
        ];
        let left_out = confine(&mut entries, &Records::default(), &is_shared);
        assert_eq!(Vec::from_iter(left_out.keys()), ["shop/db"]);

        let [networks, assignment, _, _, project] = entries.as_slice() else {
            panic!("{entries:?}")
        };
        assert!(Vec::<NetworkRecord>::decode(&networks.value).unwrap()[0].options().internal);
        let instances = Assignment::decode(&assignment.value).unwrap().instances;
        assert_eq!(Vec::from_iter(instances.keys()), ["shop-web-1"]);
        assert_eq!(
            Vec::from_iter(Project::decode(&project.value).unwrap().services.keys()),
            ["web"]
        );
    }
}
