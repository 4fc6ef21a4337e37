//! The rules for the paths of nodes.

/// Whether a node may have this path.
pub fn is_valid(path: &str) -> bool {
    path == "/" || path.strip_prefix('/').is_some_and(|names| names.split('/').all(is_valid_name))
}

fn is_valid_name(name: &str) -> bool {
    // ZooKeeper forbids the surrogates of UTF-16, and with them all characters above U+FFFF.
    let is_forbidden = |character: char| {
        character.is_control() || matches!(character, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
    };
    !matches!(name, "" | "." | "..") && !name.contains(is_forbidden)
}

/// The parent's path and the node's name. The root and a text without a slash have none.
pub fn split(path: &str) -> Option<(&str, &str)> {
    match path.rsplit_once('/')? {
        ("", "") => None,
        ("", name) => Some(("/", name)),
        parts => Some(parts),
    }
}

/// The path of a child.
pub fn join(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}
