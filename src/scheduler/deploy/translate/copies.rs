//! Replicas that have their own volumes and names: `x-per-replica`, and `{{.Task.Slot}}` in the name of a volume.
//!
//! `x-per-copy` is the former name of `x-per-replica`. Neither name is part of the deployment, so changing one to the other
//! replaces no container. A volume may have both, because the command line of 0.6.0 and earlier ignores the new name.

use std::collections::BTreeSet;

use base::go_format::parse_bool;
use fleet_types::{Placeholders, SLOT, VolumePattern};
use serde_json::Value;

use super::deploy::text;
use super::draft::{Draft, Result};

const KEY: &str = "x-per-replica";
const FORMER_KEY: &str = "x-per-copy";
/// Maximum length of a service's name that leaves room for a number in a host name, in bytes.
const HOSTNAME_STEM_MAX: usize = 58;

impl Draft<'_> {
    /// The pattern of a volume, if each copy has its own. `name` is its full name.
    pub(super) fn copy_pattern(&self, key: &str, name: &str) -> Result<Option<VolumePattern>> {
        let Some(volume) = self.project.volumes.get(key) else { return Ok(None) };
        // An error points to the line of the name that the file has.
        let written = if volume.extensions.contains_key(KEY) { KEY } else { FORMER_KEY };
        let refuse = |why: &str| self.refuse_top(&format!("volumes.{key}.{written}"), why);
        let is_marked = is_marked(volume).map_err(refuse)?;
        let pattern = pattern(name, is_marked, &self.project.name, self.name);
        let is_taken = |own: &VolumePattern| {
            self.project.volumes.values().any(|other| own.number(&other.name).is_some())
        };
        let obstacles = [
            (
                is_marked && pattern.as_ref().is_some_and(is_taken),
                "another volume has the name that a replica's volume would get",
            ),
            (self.record.is_global, "a global service has a volume on each host without it"),
            (self.extension("x-cron").is_some(), "the runs of x-cron are not replicas"),
            (volume.driver_opts.contains_key("device"), "all replicas would get the same device"),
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
        if let Some((key, _)) = self.extension(KEY).or_else(|| self.extension(FORMER_KEY)) {
            return Err(self.refuse(
                &key,
                "x-per-replica belongs to a volume under the top-level key volumes",
            ));
        } else if self.context.is_fleet_old && self.record.is_replicating() {
            let why =
                "x-primary and x-store need a later release on all hosts; finish the upgrade first";
            return Err(self.refuse("", why));
        }
        if !self.has_copy_names() {
            return Ok(());
        }
        let pattern = VolumePattern::numbered(self.name);
        if let Some((other, _)) =
            self.others().iter().find(|(other, _)| pattern.number(other).is_some())
        {
            let why = format!(
                "one of its replicas would have the name of the service {other}; rename that"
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
                is_marked(volume) == Ok(true),
                &files.name,
                name,
            ));
        }
    }
    let of_copies =
        known.filter(|name| patterns.iter().any(|pattern| pattern.number(name).is_some()));
    let shared =
        files.volumes.values().filter(|volume| !volume.external && is_marked(volume) == Ok(false));
    shared.map(|volume| volume.name.clone()).chain(of_copies.cloned()).collect()
}

/// Whether the volume has `x-per-replica: true` under either name. The error says what is wrong with the values.
fn is_marked(volume: &compose::Volume) -> std::result::Result<bool, &'static str> {
    let read = |name: &str| volume.extensions.get(name).map(|value| parse_bool(&text(value)));
    match (read(KEY), read(FORMER_KEY)) {
        (Some(None), _) | (_, Some(None)) => Err("it must be true or false"),
        (Some(new), Some(former)) if new != former => Err(
            "x-per-replica and its former name x-per-copy have different values; remove x-per-copy",
        ),
        (new, former) => Ok(new.or(former) == Some(Some(true))),
    }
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

fn append(object: &mut serde_json::Map<String, Value>, list: &str, text: String) {
    if let Value::Array(list) = object.entry(list).or_insert(Value::Array(Vec::new())) {
        list.push(text.into());
    }
}
