//! Finds the data of a project in its templates, and refuses what a standby can't keep.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use fleet_types::standby::{Part, Standby};
use fleet_types::template::{DeliveryKind, NamedVolume, Template};
use fleet_types::{Placeholders, Project, Service, State};
use record::{Raw, Record as _};
use serde_json::Value;

use crate::plan::mix;
use fleet_commands::mounts::{mounted_parts, mounted_paths};
use fleet_commands::{Refusal, refuse};

/// Maximum number of parts. Each bind mount is a mount of the host too.
const PARTS_MAX: usize = 500;
/// A bind mount that is one of these folders, or has one in it, has the data of the whole host.
const SHARED_FOLDERS: [&str; 8] =
    ["/home", "/root", "/tmp", "/opt", "/srv", "/mnt", "/media", "/var/lib"];
/// All that is in these folders belongs to the host, which a failover must not overwrite.
const SYSTEM_FOLDERS: [&str; 8] =
    ["/etc", "/usr", "/lib", "/bin", "/sbin", "/boot", "/var/log", "/var/lib/docker"];

/// Finds the data of one project after a command.
pub(super) struct Finder<'a> {
    pub state: &'a State,
    pub name: &'a str,
    pub project: &'a Project,
    pub blob: &'a dyn Fn(&str) -> Option<Raw>,
}

impl Finder<'_> {
    /// Writes `users`, `labels` and `other_paths` into the record.
    pub(super) fn fill(&self, record: &mut Standby) -> Result<(), Refusal> {
        let templates = self.templates()?;
        let roots = self.roots(record, &templates)?;

        let mut users = BTreeMap::<String, BTreeSet<Part>>::new();
        record.other_paths.clear();
        for (name, service, template) in &templates {
            let mut parts = self.volumes(name, service, template, record)?;
            for (path, _) in mounted_paths(template) {
                match roots.iter().find(|root| Path::new(path).starts_with(root)) {
                    Some(root) => drop(parts.insert(Part::Path(root.clone()))),
                    None => drop(record.other_paths.insert(path.to_owned())),
                }
            }
            if has_anonymous_volumes(service, template) {
                parts.insert(self.anonymous_part(name, record));
            }
            users.entry((*name).to_owned()).or_default().extend(parts);
        }

        // A service that shares the mounts or namespaces of another one stops and moves with it.
        for name in self.project.in_order() {
            let dependencies = self.project.services[name].depends_on.iter();
            let attached = dependencies.filter(|(_, dependency)| dependency.is_attached);
            let shared: Vec<_> =
                attached.filter_map(|(other, _)| users.get(other)).flatten().cloned().collect();
            users.entry(name.to_owned()).or_default().extend(shared);
        }
        users.retain(|_, parts| !parts.is_empty());

        // Volumes and paths outlast their services, but no later container gets the anonymous volumes.
        let used: BTreeSet<_> = users.values().flatten().cloned().collect();
        let mut lasting = record.parts.clone();
        lasting.retain(|part| !matches!(part, Part::Anonymous { .. }) || used.contains(part));
        // A record without parts would count as one whose data has never moved in.
        if !lasting.is_empty() {
            record.parts = lasting;
        }
        record.users = users;
        if record.parts.union(&used).count() > PARTS_MAX {
            return refuse(format!("x-standby keeps at most {PARTS_MAX} volumes and bind mounts"));
        }
        self.check_global_services(record)
    }

    /// The templates of the services that are not global. An update may still go back to the previous one.
    fn templates(&self) -> Result<Vec<(&str, &Service, Template)>, Refusal> {
        let mut found = Vec::new();
        for (name, newest) in &self.project.services {
            let versions = [newest].into_iter().chain(newest.previous.as_deref());
            for service in versions.filter(|service| !service.is_global) {
                let raw = (self.blob)(&service.template);
                let Some(Ok(template)) = raw.map(|raw| Template::decode(&raw.0)) else {
                    return refuse(format!(
                        "the mounts of {name} can't be read; run \"compose up\""
                    ));
                };
                found.push((name.as_str(), service, template));
            }
        }
        Ok(found)
    }

    /// The named volumes of a service whose data is on its host.
    fn volumes(
        &self,
        name: &str,
        service: &Service,
        template: &Template,
        record: &mut Standby,
    ) -> Result<BTreeSet<Part>, Refusal> {
        if service.has_copy_volumes() {
            return refuse(format!(
                "{name} has x-per-replica, whose volumes are on several hosts, but x-standby keeps all data on one; \
                 give {name} a project of its own"
            ));
        }
        if template.deliveries.iter().any(|delivery| delivery.kind == DeliveryKind::Writable) {
            return refuse(format!(
                "{name} has a writable file from an earlier release; run \"compose up\" without x-standby first"
            ));
        }

        let mut parts = BTreeSet::new();
        for (volume, declared) in &template.volumes {
            let is_remote = self.project.volumes.get(volume).is_some_and(|own| own.is_remote);
            if is_remote || declared.options.get("type").is_some_and(|kind| kind == "tmpfs") {
                continue;
            }
            if let Some(why) = self.obstacle(volume, declared) {
                return refuse(format!("x-standby can't keep volume {volume} of {name}: {why}"));
            }
            record.labels.insert(volume.clone(), declared.labels.clone());
            parts.insert(Part::Volume(volume.clone()));
        }
        Ok(parts)
    }

    /// Why a volume can't move into the standby's storage.
    fn obstacle(&self, volume: &str, declared: &NamedVolume) -> Option<String> {
        let mut others = self.state.projects.iter().filter(|(other, _)| *other != self.name);
        let sharer = others.find(|(_, other)| other.volumes.contains_key(volume));

        Some(if let Some((other, _)) = sharer {
            format!("project {other} uses it too")
        } else if declared.is_external {
            "it is external; replace \"external: true\" by its name, so that this project owns it"
                .into()
        } else if !matches!(declared.driver.as_str(), "" | "local") {
            "it belongs to a plugin; if all hosts reach it, add \"x-shared: true\"".into()
        } else if !declared.options.is_empty() {
            "it has driver_opts; mount a folder directly, or remove them".into()
        } else if Placeholders::are_in(volume) {
            "its name has a placeholder".into()
        } else {
            return None;
        })
    }

    /// The outermost paths that services write, or have written.
    fn roots(
        &self,
        record: &Standby,
        templates: &[(&str, &Service, Template)],
    ) -> Result<Vec<String>, Refusal> {
        let mut written = BTreeMap::<PathBuf, &str>::new();
        for (name, _, template) in templates {
            for (path, _) in mounted_paths(template).filter(|(_, is_written)| *is_written) {
                written.insert(Path::new(path).components().collect(), name);
            }
        }

        let kept = record.parts.iter().filter_map(|part| match part {
            Part::Path(path) => Some(path.clone()),
            Part::Volume(_) | Part::Anonymous { .. } => None,
        });
        let mut roots: Vec<_> = kept.collect();

        // A folder sorts before all that is in it.
        for (path, name) in written {
            if roots.iter().any(|root| path.starts_with(root)) {
                continue;
            }
            if let Some(why) = self.path_obstacle(&path, &roots) {
                let path = path.display();
                return refuse(format!(
                    "x-standby can't keep {path}, which {name} may write: {why}. Add :ro if {name} only reads it, or \
                     mount a folder that has only its data"
                ));
            }
            roots.push(path.display().to_string());
        }
        Ok(roots)
    }

    fn path_obstacle(&self, path: &Path, roots: &[String]) -> Option<String> {
        let is_of_host = SHARED_FOLDERS.iter().any(|folder| Path::new(folder).starts_with(path))
            || SYSTEM_FOLDERS.iter().any(|folder| path.starts_with(folder));
        let mut homes = self.state.data_homes.iter();
        let sharer = homes.find(|(other, home)| {
            *other != self.name
                && home.host == self.project.home
                && home.paths.iter().any(|theirs| overlap(path, theirs))
        });

        Some(if is_of_host {
            "it belongs to the host".to_owned()
        } else if self.project.config_files.iter().any(|file| Path::new(file).starts_with(path)) {
            "it contains the Compose file".to_owned()
        } else if Placeholders::are_in(&path.to_string_lossy()) {
            "it has a placeholder".to_owned()
        } else if let Some((other, _)) = sharer {
            format!("project {other} writes there too")
        } else {
            let inner = roots.iter().find(|root| Path::new(root).starts_with(path))?;
            format!("it contains {inner}, which has the standby already")
        })
    }

    /// A service keeps its anonymous volumes for as long as the project has it.
    fn anonymous_part(&self, name: &str, record: &Standby) -> Part {
        let before = self.state.projects.get(self.name);
        let has_stayed = before.is_some_and(|project| project.services.contains_key(name));
        let mut known = record.users.get(name).into_iter().flatten();
        let is_own =
            |part: &&Part| matches!(part, Part::Anonymous { service, .. } if service == name);

        match known.find(is_own) {
            Some(part) if has_stayed => part.clone(),
            // Other programs read JSON's numbers with 53 bits.
            _ => Part::Anonymous {
                service: name.to_owned(),
                id: mix(self.project.revision, &self.project.salt) >> 11,
            },
        }
    }

    /// A global service has its own data on each host, so it can't share that of the active host.
    fn check_global_services(&self, record: &Standby) -> Result<(), Refusal> {
        let all: BTreeSet<_> = record.users.values().flatten().chain(&record.parts).collect();
        for (name, service) in self.project.services.iter().filter(|(_, own)| own.is_global) {
            let raw = (self.blob)(&service.template);
            let template = raw.and_then(|raw| Template::decode(&raw.0).ok()).unwrap_or_default();
            if let Some(part) = all.iter().find(|part| mounts(&template, part)) {
                return refuse(format!(
                    "{name} is global, so it can't mount {part}, which x-standby keeps on one host"
                ));
            }
        }
        Ok(())
    }
}

/// Whether a container gets a volume or a path, or something in it.
pub(super) fn mounts(template: &Template, part: &Part) -> bool {
    match part {
        Part::Volume(name) => template.volumes.contains_key(name),
        Part::Path(root) => {
            mounted_paths(template).any(|(path, _)| Path::new(path).starts_with(root))
        }
        Part::Anonymous { .. } => false,
    }
}

fn overlap(one: &Path, other: &str) -> bool {
    one.starts_with(other) || Path::new(other).starts_with(one)
}

/// Those of `run` and of `x-cron` end with their containers, so they are no data.
fn has_anonymous_volumes(service: &Service, template: &Template) -> bool {
    if service.one_off_of.is_some() || service.cron.is_some() {
        return false;
    }

    let host = template.request.get("HostConfig").unwrap_or(&Value::Null);
    let long = host["Mounts"].as_array().map_or(&[][..], Vec::as_slice);
    if long.iter().any(|mount| mount["Type"] == "volume" && mount["Source"].is_null()) {
        return true;
    }

    // An image's volume counts unless another mount covers it.
    let named = mounted_parts(template);
    let tmpfs = host["Tmpfs"].as_object().into_iter().flat_map(|all| all.keys());
    let delivered = template.deliveries.iter().map(|delivery| &delivery.target);
    let covered = named.keys().chain(tmpfs).chain(delivered).map(String::as_str);
    let covered = covered.chain(long.iter().filter_map(|mount| mount["Target"].as_str()));
    let covered: BTreeSet<_> = covered.map(Path::new).collect();
    service.image.volumes.iter().any(|path| !covered.contains(Path::new(path)))
}
