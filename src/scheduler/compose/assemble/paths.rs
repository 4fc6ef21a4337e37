//! Makes the paths in a tree absolute. It works on their text, and follows no symbolic link.

use std::path::{Path, PathBuf};

use crate::context::Context;
use crate::syntax::mount::is_windows_path;
use crate::tree::{Form, Node, Value};
use crate::{Error, Mapping};

/// The paths that need no further condition.
const PLAIN: &[&str] = &[
    "services.*.build.ssh.*",
    "services.*.develop.watch.*.path",
    "services.*.env_file.*.path",
    "services.*.extends.file",
    "services.*.label_file.*",
];

/// Removes `.`, `..` and repeated slashes from a path. An empty one stays empty.
pub(crate) fn clean(path: &str) -> String {
    let root = if path.starts_with('/') { "/" } else { "" };
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            ".." if !root.is_empty() => {}
            _ => parts.push(part),
        }
    }
    if parts.is_empty() && root.is_empty() && !path.is_empty() {
        return ".".to_owned();
    }
    format!("{root}{}", parts.join("/"))
}

/// Returns the clean, absolute form of a path that may be relative to `folder`.
pub(crate) fn join(folder: &Path, path: impl AsRef<Path>) -> PathBuf {
    let joined = folder.join(path);
    joined.to_str().map(clean).map_or(joined, PathBuf::from)
}

pub(super) fn resolve(
    root: &mut Node,
    folder: &Path,
    variables: &Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    let mut absolute = |node: &mut Node| make_absolute(node, folder, variables, context);
    for pattern in PLAIN {
        root.visit(pattern, &mut absolute)?;
    }
    for pattern in ["services.*.build.context", "services.*.build.additional_contexts.*"] {
        root.visit(pattern, &mut |node| match node.text() {
            Some(text) if is_remote(text) || text.starts_with("service:") => Ok(()),
            _ => absolute(node),
        })?;
    }
    root.visit("services.*.volumes.*", &mut |mount| {
        if mount.text_of("type") != Some("bind") {
            return Ok(());
        }
        if mount.get("source").is_none() {
            return Err(mount.error("the bind mount lacks the key `source`; add it"));
        }
        mount.visit("source", &mut |source| absolute(dot_if_empty(source)))
    })?;
    for pattern in ["configs.*.file", "secrets.*.file"] {
        root.visit(pattern, &mut |file| absolute(dot_if_empty(file)))?;
    }
    root.visit("volumes.*", &mut |volume| {
        let options = volume.get("driver_opts").and_then(|options| options.text_of("o"));
        if volume.text_of("driver") != Some("local") || options != Some("bind") {
            return Ok(());
        }
        volume.visit("driver_opts.device", &mut |device| absolute(dot_if_empty(device)))
    })
}

/// Returns whether a path is the address of a repository, an image or the like.
pub(super) fn is_remote(path: &str) -> bool {
    path.contains("://") || path.starts_with("github.com/") || path.starts_with("git@")
}

fn dot_if_empty(node: &mut Node) -> &mut Node {
    if node.text() == Some("") {
        node.value = ".".into();
    }
    node
}

fn make_absolute(
    node: &mut Node,
    folder: &Path,
    variables: &Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    // The value of a variable may be an absolute path.
    if context.keeps_variables && node.text().is_some_and(|path| path.starts_with('$')) {
        return Ok(());
    }
    let Value::Text(path) = &mut node.value else { return Ok(()) };
    if let Some(rest) = path.strip_prefix('~') {
        let home = variables.get("HOME").filter(|home| !home.is_empty()).ok_or_else(|| {
            node.place.error("~ can't be expanded without HOME; set that, or write the whole path")
        })?;
        *path = clean(&format!("{home}/{rest}"));
    } else if !(path.is_empty() || path.starts_with('/') || is_windows_path(path)) {
        *path = join(folder, &path).to_string_lossy().into_owned();
        node.form = Form::Relative;
    }
    context.spend(0, path.len(), &node.place)
}
