//! Decodes the top level, and adds what isn't a key: names, extensions and places.

use std::collections::BTreeMap;

use super::special::nullable;
use super::{Decode, Field, check_keys};
use crate::limits::PLACED_KEY_BYTES_MAX;
use crate::tree::{Form, Node, Value};
use crate::{Error, Extensions, Network, Places, Project, Service, Volume};

/// The top-level keys whose entries have names.
pub(crate) const SECTIONS: [&str; 6] =
    ["services", "networks", "volumes", "secrets", "configs", "models"];

/// How many levels of keys below a service have their places kept.
const PLACED_DEPTH: usize = 5;

pub(crate) fn check_top_level(root: &Node) -> Result<(), Error> {
    let known = [&SECTIONS[..], &["name", "version", "include"]].concat();
    let is_service = |node: &Node| node.get("image").or(node.get("build")).is_some();
    let mut entries = root.entries().into_iter().flatten();
    if let Some((key, node)) = entries.find(|(key, node)| {
        is_service(node) && !key.starts_with("x-") && !known.contains(&key.as_str())
    }) {
        let message = format!("unknown key {key:?} at the top; put services below `services:`");
        return Err(node.error(message));
    }
    check_keys(root, "the file", &known)?;
    for key in ["name", "version"] {
        if let Some(node) = root.get(key) {
            String::decode(&Field { node, key, parent: None })?;
        }
    }
    Ok(())
}

/// Decodes all services, active or not, and all resources.
pub(crate) fn project(mut root: Node) -> Result<Project, Error> {
    check_top_level(&root)?;
    let services = section(&root, "services", service)?;
    root.remove("services");
    Ok(Project {
        services,
        networks: section(&root, "networks", |field| {
            let network: Network = nullable(field)?.unwrap_or_default();
            Ok(Network { extensions: extensions(field.node), ..network })
        })?,
        volumes: section(&root, "volumes", |field| {
            let volume: Volume = nullable(field)?.unwrap_or_default();
            Ok(Volume { extensions: extensions(field.node), ..volume })
        })?,
        secrets: section(&root, "secrets", Decode::decode)?,
        configs: section(&root, "configs", Decode::decode)?,
        models: section(&root, "models", Decode::decode)?,
        extensions: extensions(&root),
        places: places(&root),
        ..Project::default()
    })
}

fn section<T>(
    root: &Node,
    key: &str,
    decode: impl Fn(&Field<'_>) -> Result<T, Error>,
) -> Result<BTreeMap<String, T>, Error> {
    let Some(node) = root.get(key) else { return Ok(BTreeMap::new()) };
    Field { node, key, parent: None }.map(|entry| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        // The format doesn't restrict the keys of networks.
        if key != "networks" && (entry.key.is_empty() || !entry.key.chars().all(is_allowed)) {
            return Err(entry.node.error(format!(
                "{:?} can't be a name in {key}; use letters, digits, \".\", \"_\" and \"-\"",
                entry.key
            )));
        }
        decode(entry)
    })
}

fn service(field: &Field<'_>) -> Result<Service, Error> {
    let node = field.node;
    let mut service = Service::decode(field)?;
    field.key.clone_into(&mut service.name);
    service.extensions = extensions(node);
    service.places = places(node);
    if let Some((deploy, node)) = service.deploy.as_mut().zip(node.get("deploy")) {
        deploy.extensions = extensions(node);
    }
    if let Some(Node { value: Value::List(nodes), .. }) = node.get("volumes") {
        for (mount, node) in service.volumes.iter_mut().zip(nodes) {
            mount.relative = node.get("source").is_some_and(|path| path.form == Form::Relative);
        }
    }
    Ok(service)
}

fn extensions(node: &Node) -> Extensions {
    let entries = node.entries().into_iter().flatten().filter(|(key, _)| key.starts_with("x-"));
    entries.map(|(key, node)| (key.clone(), node.to_json())).collect()
}

fn places(node: &Node) -> Places {
    let mut places = Places::default();
    add_places(node, "", 0, &mut places);
    places
}

fn add_places(node: &Node, path: &str, depth: usize, places: &mut Places) {
    places.0.insert(path.to_owned(), node.place.clone());
    let mut add = |key: &str, child: &Node| {
        // The keys of a short form need no entries, because the lookup falls back to the parent.
        let is_implied = depth > 1 && child.place == node.place && path.starts_with("ports.");
        if !is_implied && depth < PLACED_DEPTH && path.len() + key.len() <= PLACED_KEY_BYTES_MAX {
            let path = if depth == 0 { key.to_owned() } else { format!("{path}.{key}") };
            add_places(child, &path, depth + 1, places);
        }
    };
    match &node.value {
        Value::Map(entries) => entries.iter().for_each(|(key, child)| add(key, child)),
        Value::List(items) => {
            items.iter().enumerate().for_each(|(at, item)| add(&at.to_string(), item));
        }
        _ => {}
    }
}
