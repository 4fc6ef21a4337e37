//! Parses the short form of a mount: `[SOURCE:]TARGET[:OPTIONS]`.

use crate::Error;
use crate::context::Context;
use crate::tree::{Node, Value};

/// Returns the long form of the mount that `node` has as `text`.
pub(crate) fn expand(text: &str, node: &Node, context: &mut Context<'_>) -> Result<Node, Error> {
    let parts = if text.len() <= 2 { vec![text] } else { split(text) };
    let (source, target, options) = match *parts.as_slice() {
        _ if parts.contains(&"") => {
            return Err(node.error(format!(
                "the mount {text:?} has an empty part; write SOURCE:TARGET, and check that its \
                 variables are set"
            )));
        }
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => {
            let message = format!("the mount {text:?} has too many colons; use the long form");
            return Err(node.error(message));
        }
    };
    if has_drive(text) && !text.contains('\\') {
        let message = format!("{text:?} is read as a Windows path; give a volume a longer name");
        context.warn(&node.place, message);
    }
    let is_bind = source.starts_with(['.', '/', '~']) || is_windows_path(source);
    let kind = if is_bind { "bind" } else { "volume" };
    let mut mount = node.mapping([("type", kind.into()), ("target", target.into())]);
    if !source.is_empty() {
        mount.set_default("source", source);
    }
    let (mut bind, mut volume, mut read_only) = (Vec::new(), Vec::new(), false);
    for option in options.split(',') {
        match option {
            "ro" | "rw" => read_only = option == "ro",
            "nocopy" => volume.push(("nocopy", Value::Bool(true))),
            "z" | "Z" => bind.push(("selinux", option.into())),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                bind.push(("propagation", option.into()));
            }
            // These tuned the file sharing of Docker Desktop, and mean nothing to an engine.
            "" | "cached" | "delegated" | "consistent" => {}
            _ => context.warn(&node.place, format!("the mount option {option:?} has no effect")),
        }
    }
    if read_only {
        mount.set_default("read_only", Value::Bool(true));
    }
    for (key, entries) in [("bind", bind), ("volume", volume)] {
        // Docker Compose gives the shortest targets no options at all.
        if (key == kind && text.len() > 2) || !entries.is_empty() {
            mount.set_default(key, node.mapping(entries).value);
        }
    }
    Ok(mount)
}

/// Splits at the colons, except for those of Windows drives and those in `${…}`.
fn split(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    loop {
        let drive = usize::from(has_drive(text)) * 2;
        let (mut open, mut previous) = (0_usize, ' ');
        let colon = text.char_indices().skip(drive).find(|(_, c)| {
            match (std::mem::replace(&mut previous, *c), *c) {
                ('$', '{') => open += 1,
                (_, '}') => open = open.saturating_sub(1),
                _ => {}
            }
            *c == ':' && open == 0
        });
        let Some((at, _)) = colon else {
            parts.push(text);
            return parts;
        };
        let (part, rest) = text.split_at(at);
        parts.push(part);
        text = rest.split_at(1).1;
    }
}

fn has_drive(text: &str) -> bool {
    let mut chars = text.chars();
    chars.next().is_some_and(char::is_alphabetic) && chars.next() == Some(':')
}

/// Returns whether a path begins with a drive or with a server's name.
pub(crate) fn is_windows_path(text: &str) -> bool {
    has_drive(text) || text.starts_with(r"\\")
}
