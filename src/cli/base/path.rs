//! Paths of the HTTP API, escaped so that no URL library or server changes the names in them.
//!
//! URL libraries remove the parts `.` and `..` from a path. Servers also remove empty parts. The
//! request would then read or write a different key or service. Libraries and servers do not change
//! an escaped slash, `%2F`, so the slashes around these parts are escaped. All other slashes are
//! not escaped, which keeps URLs readable.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters that are escaped between two slashes.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b':')
    .remove(b'=')
    .remove(b'@');

/// A path below `/v1/`: a route, or a route followed by a name that the user gave.
#[derive(Debug, Clone)]
pub struct ApiPath {
    /// The path as it is sent.
    encoded: String,
    /// The name if it has parts that servers remove unless the slashes around them are escaped;
    /// otherwise `None`.
    fragile: Option<String>,
}

impl ApiPath {
    /// Joins a route, which ends with a slash, and a key, id or name.
    pub fn named(route: &str, name: &str) -> Self {
        let parts: Vec<&str> = name.split('/').collect();
        let mut encoded = match name {
            "." | ".." => format!("{}%2F", route.trim_end_matches('/')),
            _ => route.to_owned(),
        };
        let mut fragile = matches!(name, "." | "..");
        for (at, part) in parts.iter().enumerate() {
            encoded.extend(utf8_percent_encode(part, ESCAPED));
            let Some(next) = parts.get(at + 1) else { break };
            let ends = next.is_empty() && at + 2 == parts.len();
            let stays = !is_removed(part) && (ends || !is_removed(next));
            encoded.push_str(if stays { "/" } else { "%2F" });
            fragile |= !stays;
        }
        Self { encoded, fragile: fragile.then(|| name.to_owned()) }
    }

    /// The path as it is sent.
    pub(super) fn encoded(&self) -> &str {
        &self.encoded
    }

    /// The name in the path if it has parts that a server removes when it decodes `%2F` too early;
    /// otherwise `None`.
    pub fn fragile_name(&self) -> Option<&str> {
        self.fragile.as_deref()
    }
}

impl From<&'static str> for ApiPath {
    fn from(route: &'static str) -> Self {
        Self { encoded: route.to_owned(), fragile: None }
    }
}

/// Whether URL libraries or servers remove this part of a path.
fn is_removed(part: &str) -> bool {
    matches!(part, "" | "." | "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names, and the paths in which they are sent.
    const NAMES: &[(&str, &str)] = &[
        ("a/b", "/v1/kv/a/b"),
        ("a/", "/v1/kv/a/"),
        ("", "/v1/kv/"),
        ("a//b", "/v1/kv/a%2F%2Fb"),
        ("a//", "/v1/kv/a%2F%2F"),
        ("/a", "/v1/kv/%2Fa"),
        ("/", "/v1/kv/%2F"),
        ("//", "/v1/kv/%2F%2F"),
        (".", "/v1/kv%2F."),
        ("..", "/v1/kv%2F.."),
        ("./", "/v1/kv/.%2F"),
        ("../a", "/v1/kv/..%2Fa"),
        ("a/..", "/v1/kv/a%2F.."),
        ("a/./b/c", "/v1/kv/a%2F.%2Fb/c"),
        ("a/../..", "/v1/kv/a%2F..%2F.."),
        (".a/..b/...", "/v1/kv/.a/..b/..."),
        ("%2e%2e/a%2Fb", "/v1/kv/%252e%252e/a%252Fb"),
        (" a b ", "/v1/kv/%20a%20b%20"),
        ("é?#\\", "/v1/kv/%C3%A9%3F%23%5C"),
    ];

    #[test]
    fn names_pass_the_url_library_unchanged() {
        for (name, sent) in NAMES {
            let path = ApiPath::named("kv/", name);
            let url = format!("http://h/v1/{}", path.encoded());
            let url = reqwest::Url::parse(&url).unwrap();
            assert_eq!(url.path(), *sent, "{name:?}");
            assert_eq!(path.fragile_name().is_some(), sent.contains("%2F"), "{name:?}");
        }
    }

    #[test]
    fn names_are_decoded_to_themselves() {
        for (name, sent) in NAMES {
            let decoded = percent_encoding::percent_decode_str(sent).decode_utf8().unwrap();
            assert_eq!(decoded.strip_prefix("/v1/kv/"), Some(*name));
        }
    }
}
