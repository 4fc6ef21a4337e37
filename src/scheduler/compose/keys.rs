//! The table of the keys that the loader knows.
//!
//! It comes from the same declarations as the decoder. Only the keys that are resolved before the
//! decoding are listed by hand.

use crate::decode::Decode;
use crate::{Config, Model, Network, Secret, Service, Volume};

/// A key of a Compose file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The path, in which `*` is any name and `[]` any entry of a list: `services.*.ports[].target`.
    pub path: String,
    /// What the key means, in a sentence or two.
    pub about: &'static str,
}

impl Key {
    pub(crate) fn new(parent: &str, key: &str, about: &'static str) -> Self {
        Self { path: format!("{parent}.{}", key.trim_start_matches("r#")), about: about.trim() }
    }
}

const BY_HAND: &[(&str, &str)] = &[
    ("configs", "The configs that services may use."),
    ("include", "The projects whose services and resources are added to this one."),
    ("include[].env_file", "The files with the project's variables, in place of its `.env`."),
    ("include[].path", "The project's Compose files."),
    ("include[].project_directory", "The folder at which the project's relative paths start."),
    ("models", "The AI models that services may use."),
    ("name", "The project's name."),
    ("networks", "The networks that services may join."),
    ("secrets", "The secrets that services may use."),
    ("services", "The services."),
    ("services.*.extends", "The service whose keys this one starts with."),
    ("services.*.extends.file", "The file that has that service."),
    ("services.*.extends.service", "That service's name."),
    ("version", "The version of the format. It has no effect."),
    ("volumes", "The named volumes that services may mount."),
];

/// Returns all keys in their long forms, sorted by path. Keys that begin with `x-` are also allowed.
pub fn keys() -> Vec<Key> {
    let by_hand = BY_HAND.iter().map(|(path, about)| Key { path: (*path).to_owned(), about });
    let mut table: Vec<_> = by_hand.collect();
    Service::list_keys("services.*", &mut table);
    Network::list_keys("networks.*", &mut table);
    Volume::list_keys("volumes.*", &mut table);
    Secret::list_keys("secrets.*", &mut table);
    Config::list_keys("configs.*", &mut table);
    Model::list_keys("models.*", &mut table);
    for section in ["networks", "volumes", "secrets", "configs"] {
        table.push(Key::new(&format!("{section}.*.external"), "name", "The old form of `name`."));
    }
    // All hooks share one type, but only `pre_start` may use all of its keys.
    let other_hooks = ["post_start[]", "pre_stop[]", "exec"];
    let refused = other_hooks.map(|hook| [format!("{hook}.image"), format!("{hook}.per_replica")]);
    table.retain(|key| !refused.as_flattened().iter().any(|end| key.path.ends_with(end)));
    table.sort_by(|one, other| one.path.cmp(&other.path));
    table
}
