//! Finds the paths of the home host that a service mounts (pure).

use std::collections::BTreeMap;
use std::path::Path;

use fleet_types::Service;
use fleet_types::template::Template;
use serde_json::Value;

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

pub(crate) fn needs_home(service: &Service) -> bool {
    service.placement.home.is_some() && !service.is_global
}

/// The folder to which a volume with these options is bound.
pub(crate) fn folder_of(options: &BTreeMap<String, String>) -> Option<&str> {
    let is_bound = options.get("o").is_some_and(|flags| flags.contains("bind"));
    options.get("device").map(String::as_str).filter(|_| is_bound)
}

/// The paths of its host that a container mounts, each with whether it may write there.
pub(crate) fn mounted_paths(template: &Template) -> impl Iterator<Item = (&str, bool)> {
    let binds = binds(template).map(|bind| (bind.source, bind.is_writable));
    let bound = template.volumes.values().filter_map(|volume| folder_of(&volume.options));
    let is_data = |path: &str| {
        Path::new(path).extension().is_none_or(|end| end != "sock")
            && !OF_SYSTEM.iter().any(|root| Path::new(path).starts_with(root))
    };
    let all = binds.chain(bound.map(|path| (path, true)));
    all.filter(move |(path, _)| path.starts_with('/') && is_data(path))
}

/// The path of its host that a container has at `target`.
pub(crate) fn source_of<'a>(template: &'a Template, target: &str) -> Option<&'a str> {
    let found = binds(template).find(|bind| bind.target == target && bind.source.starts_with('/'));
    found.map(|bind| bind.source)
}

/// A mount of a path, or in the short form also of a volume.
struct Bind<'a> {
    source: &'a str,
    target: &'a str,
    is_writable: bool,
}

fn binds(template: &Template) -> impl Iterator<Item = Bind<'_>> {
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
