//! Finds the paths of the home host that a service mounts (pure).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fleet_types::backups::{Part, Saved};
use fleet_types::binds::binds;
pub use fleet_types::binds::{folder_of, mounted_paths};
use fleet_types::template::Template;
use serde_json::Value;

/// The names of the volumes that a container may write to, and the sources of such bind mounts.
pub(crate) fn written_sources(template: &Template) -> impl Iterator<Item = &str> {
    let long = template.request.get("HostConfig").and_then(|host| host.get("Mounts")?.as_array());
    let volumes = long.into_iter().flatten().filter(|mount| mount["Type"] == "volume");
    let volumes = volumes.filter(|mount| mount["ReadOnly"] != true);
    let binds = binds(template).filter(|bind| bind.is_writable).map(|bind| bind.source);
    binds.chain(volumes.filter_map(|mount| mount["Source"].as_str()))
}

/// The containers whose volumes a container gets by `volumes_from`, unless it gets them read-only.
pub(crate) fn writable_volumes_from(template: &Template) -> impl Iterator<Item = &str> {
    let host = template.request.get("HostConfig");
    let entries = host.and_then(|host| host.get("VolumesFrom")?.as_array());
    entries.into_iter().flatten().filter_map(Value::as_str).filter_map(|entry| {
        let (container, options) = entry.split_once(':').unwrap_or((entry, ""));
        options.split(',').all(|option| option != "ro").then_some(container)
    })
}

/// The path of its host that a container has at `target`.
pub(crate) fn source_of<'a>(template: &'a Template, target: &str) -> Option<&'a str> {
    let found = binds(template).find(|bind| bind.target == target && bind.source.starts_with('/'));
    found.map(|bind| bind.source)
}

/// The volumes and paths that a container mounts, by their paths in it. Anonymous volumes are left out.
pub fn mounted_parts(template: &Template) -> BTreeMap<String, MountedPart> {
    let long = template.request.get("HostConfig").and_then(|host| host.get("Mounts")?.as_array());
    let volumes =
        long.into_iter().flatten().filter(|mount| mount["Type"] == "volume").filter_map(|mount| {
            let inside = mount["VolumeOptions"]["Subpath"].as_str().unwrap_or_default();
            Some((mount["Source"].as_str()?, mount["Target"].as_str()?, inside))
        });
    let all = binds(template).map(|bind| (bind.source, bind.target, "")).chain(volumes);
    let all = all.filter(|(source, ..)| !source.is_empty()).map(|(source, target, inside)| {
        let part = match template.volumes.get(source).and_then(|volume| folder_of(&volume.options))
        {
            Some(folder) => Part::Path(folder.to_owned()),
            None if source.starts_with('/') => Part::Path(source.to_owned()),
            None => Part::Volume(source.to_owned()),
        };
        (target.to_owned(), MountedPart { part, inside: inside.into() })
    });
    all.collect()
}

/// A volume or a path, or something in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountedPart {
    /// The volume or the path.
    pub part: Part,
    /// The relative path in that. It is empty for the whole.
    pub inside: PathBuf,
}

impl MountedPart {
    /// The same place, named by a part of this backup. `None` if the backup lacks it.
    pub fn within(&self, saved: &Saved) -> Option<Self> {
        let (part, _) = saved.parts.iter().find(|(part, _)| part.covers(&self.part))?;
        let between = match (part, &self.part) {
            (Part::Path(outer), Part::Path(inner)) => Path::new(inner).strip_prefix(outer).ok()?,
            _ => Path::new(""),
        };
        Some(Self { part: part.clone(), inside: between.iter().chain(&self.inside).collect() })
    }
}
