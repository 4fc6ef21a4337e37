//! Copies that have their own volumes and names: `x-per-copy`, and `{{.Task.Slot}}` in the name of a volume.

use std::collections::BTreeSet;

use base::go_format::parse_bool;
use compose::MountType;
use fleet_types::{Placeholders, SLOT, VolumePattern};
use serde_json::Value;

use super::deploy::text;
use super::draft::{Draft, Result};

const KEY: &str = "x-per-copy";
/// Maximum length of a service's name that leaves room for a number in a host name, in bytes.
const HOSTNAME_STEM_MAX: usize = 58;
/// Words in the names of images whose programs damage their files, or don't start, if two processes have them.
const DATABASES: &str = "cassandra clickhouse cockroach couchdb elasticsearch etcd influxdb kafka keydb mariadb \
    minio mongo mongodb mssql mysql neo4j opensearch patroni percona pgvector postgis postgres postgresql \
    rabbitmq redis scylla spilo timescaledb valkey zookeeper";

impl Draft<'_> {
    /// The pattern of a volume, if each copy has its own. `name` is its full name.
    pub(super) fn copy_pattern(&self, key: &str, name: &str) -> Result<Option<VolumePattern>> {
        let Some(volume) = self.project.volumes.get(key) else { return Ok(None) };
        let refuse = |why: &str| self.refuse_top(&format!("volumes.{key}.{KEY}"), why);
        let is_marked = is_marked(volume).ok_or_else(|| refuse("it must be true or false"))?;
        let is_misspelt = |other: &&String| {
            *other != KEY && other.to_lowercase().replace(['-', '_'], "") == "xpercopy"
        };
        if let Some(other) = volume.extensions.keys().find(is_misspelt) {
            return Err(
                self.refuse_top(&format!("volumes.{key}.{other}"), "did you mean x-per-copy?")
            );
        }
        let pattern = pattern(name, is_marked, &self.project.name, self.name);
        let is_taken = |own: &VolumePattern| {
            self.project.volumes.values().any(|other| own.number(&other.name).is_some())
        };
        let obstacles = [
            (
                is_marked && pattern.as_ref().is_some_and(is_taken),
                "another volume has the name that a copy's would get",
            ),
            (self.record.is_global, "a global service has a volume on each host without it"),
            (self.extension("x-cron").is_some(), "the runs of x-cron are no copies"),
            (volume.driver_opts.contains_key("device"), "all copies would get the same device"),
            (
                pattern.is_none(),
                "the volume's name may only have placeholders that are the same on all hosts",
            ),
            (
                self.context.is_fleet_old,
                "it needs a later release on all hosts; finish the upgrade first",
            ),
        ];
        match obstacles.into_iter().find(|(holds, _)| *holds) {
            Some((_, why)) if is_marked => Err(refuse(why)),
            Some(_) => Ok(None),
            None => Ok(pattern),
        }
    }

    /// Gives each copy of a replicating service its name. This needs the request, the networks and the mounts.
    pub(super) fn add_copy_names(&mut self) -> Result {
        if let Some((key, _)) = self.extension(KEY) {
            return Err(
                self.refuse(&key, "x-per-copy belongs to a volume in the file's own key volumes")
            );
        } else if self.context.is_fleet_old && self.record.is_replicating() {
            let why =
                "x-primary and x-store need a later release on all hosts; finish the upgrade first";
            return Err(self.refuse("", why));
        }
        self.warn_of_shared_data();
        if !self.has_copy_names() {
            return Ok(());
        }
        let pattern = VolumePattern::numbered(self.name);
        if let Some((other, _)) =
            self.others().iter().find(|(other, _)| pattern.number(other).is_some())
        {
            let why = format!(
                "one of its copies would have the name of the service {other}; rename that"
            );
            return Err(self.refuse("", &why));
        }
        let name = pattern.0;
        for (variable, value) in [("PORTOLAN_COPY", SLOT), ("PORTOLAN_COPY_NAME", &name)] {
            if !self.service.environment.contains_key(variable) {
                append(&mut self.template.request, "Env", format!("{variable}={value}"));
            }
        }
        // The container of `run` has the volumes of the first copy, but must not get its connections.
        if self.is_one_off() || self.record.reach.networks.is_empty() {
            return Ok(());
        }
        for endpoint in &mut self.template.endpoints {
            append(&mut endpoint.settings, "Aliases", name.clone());
        }
        if self.service.uts.is_empty() && self.name.len() <= HOSTNAME_STEM_MAX {
            self.template.request.entry("Hostname").or_insert(name.into());
        }
        Ok(())
    }

    pub(super) fn has_copy_names(&self) -> bool {
        self.record.has_copy_volumes() || self.record.primary.is_some()
    }

    fn warn_of_shared_data(&mut self) {
        let record = &self.record;
        if record.replicas < 2 || record.is_global || record.has_copy_volumes() {
            return;
        }
        let is_shared = |mount: &&compose::Mount| {
            let volume = self.project.volumes.get(&mount.source);
            let name = volume.map_or(&mount.source, |volume| &volume.name);
            matches!(mount.r#type, MountType::Volume | MountType::Bind)
                && !mount.read_only
                && !mount.source.is_empty()
                && !Placeholders::are_in(name)
        };
        if (is_database(&self.service.image) || record.primary.is_some())
            && let Some(mount) = self.service.volumes.iter().find(is_shared)
        {
            let what = format!(
                "its {} copies share the data in {}, which can destroy a database; a named volume with \
                 \"x-per-copy: true\" gives each copy its own",
                record.replicas, mount.target
            );
            self.warn("volumes", &what);
        }
    }
}

/// The volumes that `down -v` deletes by these files. Those of copies are found among the `known` ones.
pub fn own_volumes<'a>(
    files: &compose::Project,
    known: impl Iterator<Item = &'a String>,
) -> BTreeSet<String> {
    let mut patterns = BTreeSet::new();
    for (name, service) in &files.services {
        let volumes = service.volumes.iter().filter_map(|mount| files.volumes.get(&mount.source));
        for volume in volumes.filter(|volume| !volume.external) {
            patterns.extend(pattern(
                &volume.name,
                is_marked(volume) == Some(true),
                &files.name,
                name,
            ));
        }
    }
    let of_copies =
        known.filter(|name| patterns.iter().any(|pattern| pattern.number(name).is_some()));
    let shared = files
        .volumes
        .values()
        .filter(|volume| !volume.external && is_marked(volume) == Some(false));
    shared.map(|volume| volume.name.clone()).chain(of_copies.cloned()).collect()
}

/// `None` if the value is no truth value.
fn is_marked(volume: &compose::Volume) -> Option<bool> {
    volume.extensions.get(KEY).map_or(Some(false), |value| parse_bool(&text(value)))
}

fn pattern(name: &str, is_marked: bool, project: &str, service: &str) -> Option<VolumePattern> {
    let name = Placeholders { project, service, ..Placeholders::default() }.fill_service(name);
    if name.replace(SLOT, "").contains("{{") {
        None
    } else if name.contains(SLOT) {
        Some(VolumePattern(name))
    } else {
        is_marked.then(|| VolumePattern::numbered(&name))
    }
}

fn is_database(image: &str) -> bool {
    let mut words = image.split(|sign: char| !sign.is_ascii_alphabetic());
    words.any(|word| DATABASES.split(' ').any(|known| known == word))
}

fn append(object: &mut serde_json::Map<String, Value>, list: &str, text: String) {
    if let Value::Array(list) = object.entry(list).or_insert(Value::Array(Vec::new())) {
        list.push(text.into());
    }
}
