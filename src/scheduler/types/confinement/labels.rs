//! Labels and variables that steer Portolan, the catalog, or a proxy that serves other projects too.

use std::collections::BTreeMap;

use super::forbidden::{Forbidden, Result, Why, require, require_each};
use crate::labels::{
    COMPOSE_NETWORK, COMPOSE_ONE_OFF, COMPOSE_PROJECT, COMPOSE_SERVICE, COMPOSE_SLUG,
    COMPOSE_VERSION, COMPOSE_VOLUME,
};

/// How the labels begin that programs with rights outside of the project act on.
const RESERVED: [&str; 5] = ["portolan.", "traefik.", "caddy", "virtual.", "ofelia."];
/// The labels of Docker that the translation sets.
const OF_COMPOSE: [&str; 7] = [
    COMPOSE_NETWORK,
    COMPOSE_ONE_OFF,
    COMPOSE_PROJECT,
    COMPOSE_SERVICE,
    COMPOSE_SLUG,
    COMPOSE_VERSION,
    COMPOSE_VOLUME,
];

/// Checks the labels of a container, a volume or a network.
pub(super) fn check_labels(project: &str, key: &str, all: &BTreeMap<String, String>) -> Result {
    require(all.get(COMPOSE_PROJECT).is_some_and(|own| own == project), key, Why::Malformed)?;
    require_each(key, all.keys().map(String::as_str), |name| {
        is_free_label(name) && (!name.starts_with("com.docker.") || OF_COMPOSE.contains(&name))
    })
}

/// The end of the variables for which the runtimes of NVIDIA and AMD add devices. One may be an Engine's default.
const DEVICES: &str = "_VISIBLE_DEVICES";

/// Checks variables of the form `NAME=VALUE`.
pub(super) fn check_variables<'a>(key: &str, all: impl IntoIterator<Item = &'a str>) -> Result {
    let names = all.into_iter().filter_map(|variable| Some(variable.split_once('=')?.0));
    // A host would fill in a placeholder, and so make another name.
    require_each(key, names, |name| {
        !steers_catalog(name) && !name.contains("{{") && !name.ends_with(DEVICES)
    })
}

/// Checks the names of the labels, and the variables, that a container inherits from its image.
///
/// # Errors
///
/// The first one that the service itself could not have.
pub fn check_image_settings<'a>(
    labels: impl IntoIterator<Item = &'a str>,
    variables: impl IntoIterator<Item = &'a str>,
) -> std::result::Result<(), Forbidden> {
    require_each("image", labels, is_free_label)?;
    check_variables("image", variables)
}

fn is_free_label(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    !steers_catalog(name) && !RESERVED.iter().any(|start| lower.starts_with(start))
}

/// Whether a setting chooses what a container is in the catalog, or lets the agent run a program.
fn steers_catalog(name: &str) -> bool {
    let Some(name) = name.strip_prefix("SERVICE_").map(str::to_ascii_lowercase) else {
        return false;
    };
    let of_port = name.split_once('_').filter(|(port, _)| port.parse::<i64>().is_ok());
    let setting = of_port.map_or(name.as_str(), |(_, rest)| rest);
    matches!(setting, "name" | "id" | "tags" | "check_script" | "check_cmd")
}
