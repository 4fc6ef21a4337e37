//! Loads projects from files in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::load::load_from;
use crate::{Error, Options, Project};

pub(super) fn options() -> Options {
    let shell = [("HOME", "/home/u"), ("SET", "set"), ("EMPTY", "")];
    Options {
        current_dir: "/app".into(),
        environment: shell.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..Options::default()
    }
}

pub(super) fn load_with(files: &[(&str, &str)], options: &Options) -> Result<Project, Error> {
    let file = |(name, text): &(&str, &str)| (Path::new("/app").join(name), text.as_bytes().into());
    let files: BTreeMap<PathBuf, Vec<u8>> = files.iter().map(file).collect();
    load_from(&files, options)
}

pub(super) fn load(text: &str) -> Result<Project, Error> {
    load_with(&[("compose.yaml", text)], &options())
}

/// Returns a file with the service `web`, whose further keys begin in line 4.
pub(super) fn web(keys: &str) -> String {
    format!("services:\n  web:\n    image: x\n    {}\n", keys.replace('\n', "\n    "))
}

/// Returns one key of the service `web`, as it is serialized.
pub(super) fn key_of(project: &Project, key: &str) -> Value {
    serde_json::to_value(&project.services["web"]).unwrap()[key].take()
}

pub(super) fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

pub(super) fn first_key(keys: &str) -> &str {
    keys.split(':').next().unwrap()
}
