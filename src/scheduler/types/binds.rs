//! Finds the paths of its host that a template mounts (pure).

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::template::Template;

/// Paths that each host has for itself.
const OF_SYSTEM: [&str; 8] = [
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/etc/localtime",
    "/etc/timezone",
    "/usr/share/zoneinfo",
];

/// The folder to which a volume with these options is bound.
#[must_use]
pub fn folder_of(options: &BTreeMap<String, String>) -> Option<&str> {
    let is_bound = options.get("o").is_some_and(|flags| flags.contains("bind"));
    options.get("device").map(String::as_str).filter(|_| is_bound)
}

/// The paths of its host that a container mounts, each with whether it may write there.
pub fn mounted_paths(template: &Template) -> impl Iterator<Item = (&str, bool)> {
    let binds = binds(template).map(|bind| (bind.source, bind.is_writable));
    let bound = template.volumes.values().filter_map(|volume| folder_of(&volume.options));
    let is_data = |path: &str| {
        Path::new(path).extension().is_none_or(|end| end != "sock")
            && !OF_SYSTEM.iter().any(|root| Path::new(path).starts_with(root))
    };
    let all = binds.chain(bound.map(|path| (path, true)));
    all.filter(move |(path, _)| path.starts_with('/') && is_data(path))
}

/// An entry of a template's `Binds`, or a bind mount among its `Mounts`.
#[derive(Clone, Copy, Debug)]
pub struct Bind<'a> {
    /// A path of the host, or the name of a volume.
    pub source: &'a str,
    /// The path in the container.
    pub target: &'a str,
    /// Whether the container may write there.
    pub is_writable: bool,
}

/// All these entries of a template.
pub fn binds(template: &Template) -> impl Iterator<Item = Bind<'_>> {
    let list = |key| {
        let list = template.request.get("HostConfig").and_then(|host| host.get(key)?.as_array());
        list.into_iter().flatten()
    };
    let short = list("Binds").filter_map(Value::as_str).filter_map(|bind| {
        let mut parts = bind.split(':');
        let (source, target) = (parts.next()?, parts.next().unwrap_or_default());
        let is_writable = !parts.next().unwrap_or_default().split(',').any(|option| option == "ro");
        Some(Bind { source, target, is_writable })
    });
    let long = list("Mounts").filter(|mount| mount["Type"] == "bind");
    short.chain(long.filter_map(|mount| {
        let (source, target) = (mount["Source"].as_str()?, mount["Target"].as_str()?);
        Some(Bind { source, target, is_writable: mount["ReadOnly"] != true })
    }))
}
