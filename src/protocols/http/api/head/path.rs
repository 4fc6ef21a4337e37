//! Decodes the path of a request, and removes double slashes, `.` and `..` from it.
//!
//! Consul redirects a request to the clean path. That is only safe for reads: many clients repeat a
//! write at the new path, which may name another key or service. So a write is refused if the clean
//! path would contain another name.
//!
//! A path is cleaned before its escapes are decoded: `%2F` is a character of a name, while `/`
//! separates names. So every name can be written, read and deleted.

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::text;
use crate::params::escapes_are_whole;
use crate::routes;
use crate::routes::Found;

/// The rest of a path with this prefix is a key.
const KEYS: &str = "/v1/kv/";

/// The rest of a path with these prefixes is the id of a service or check that is to be removed.
const REMOVALS: [&str; 2] = ["/v1/agent/service/deregister/", "/v1/agent/check/deregister/"];

/// The characters that Go escapes in a path. The percent sign is not in this set, because the path
/// is already escaped.
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'[')
    .add(b'\\')
    .add(b']')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Decodes the escapes of a path. Returns `None` if an escape is broken, if a key is not UTF-8, or
/// if there are unprintable characters and `unprintable` does not allow them.
pub(crate) fn decode(raw: &str, unprintable: bool) -> Option<String> {
    if raw.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'%') {
        return Some(raw.to_owned());
    }
    if !escapes_are_whole(raw) {
        return None;
    }
    let text = match String::from_utf8(percent_decode_str(raw).collect()) {
        Ok(text) => text,
        Err(error) => {
            let text = text(error.as_bytes());
            // If invalid bytes were replaced, two different keys could become the same key.
            Some(text).filter(|text| !text.starts_with(KEYS))?
        }
    };
    // A service or check can be registered with any id, so it must be possible to remove any id.
    let allowed = unprintable || REMOVALS.iter().any(|route| text.starts_with(route));
    (allowed || text.chars().all(is_printable)).then_some(text)
}

/// Whether a character is printable, approximately as in Go: control characters, formatting
/// characters, and all spaces except the plain one are not printable.
fn is_printable(c: char) -> bool {
    let formats = matches!(c,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
        | '\u{feff}' | '\u{e000}'..='\u{f8ff}' | '\u{fff9}'..='\u{fffb}' | '\u{f0000}'..);
    c == ' ' || !(c.is_control() || c.is_whitespace() || formats)
}

/// Removes double slashes and the parts `.` and `..` from a path that is not decoded yet. Returns
/// `None` if nothing is removed. A slash at the end stays.
pub(crate) fn cleaned(raw: &str) -> Option<String> {
    let separates = |two: &[u8]| matches!(two, b"//" | b"/.");
    let dirty = raw.as_bytes().windows(2).any(separates) || !raw.starts_with('/');
    if !dirty {
        return None;
    }
    let mut kept: Vec<&str> = Vec::new();
    for part in raw.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                kept.pop();
            }
            part => kept.push(part),
        }
    }
    let mut clean = format!("/{}", kept.join("/"));
    if raw.ends_with('/') && clean.len() > 1 {
        clean.push('/');
    }
    (clean != raw).then_some(clean)
}

/// Returns an error text if the clean path names another key, service or node than the path that
/// was sent. A write must then not be redirected. Returns `None` if the name is the same.
pub(crate) fn renamed(raw: &str, clean: &str) -> Option<String> {
    let with_slash = format!("{clean}/");
    let route = match routes::find(clean) {
        Found::Path(route) => route,
        // A second redirect would add the slash: "/v1/kv/app/.." becomes "/v1/kv", then "/v1/kv/",
        // which names all keys.
        Found::AddSlash => match routes::find(&with_slash) {
            Found::Path(route) => route,
            Found::AddSlash | Found::Nowhere => return None,
        },
        Found::Nowhere => return None,
    };
    let base = route.trim_end_matches('/');
    let cleaned = clean.get(base.len()..).unwrap_or_default();
    let named = rest_of_path(raw, base);
    if named == Some(cleaned) {
        return None;
    }
    let shown = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let named = named.map_or(raw, |named| named.strip_prefix('/').unwrap_or(named));
    let cleaned = cleaned.strip_prefix('/').unwrap_or(cleaned);
    Some(format!(
        "Invalid path: {:?} is not {:?}; send the slashes and dots of a name escaped, as %2F and %2E",
        shown(named),
        shown(cleaned),
    ))
}

/// The part of a path after a route. Before and between the parts of the route, only empty parts
/// and `.` are allowed. Returns `None` if the path has any other part there.
fn rest_of_path<'a>(raw: &'a str, route: &str) -> Option<&'a str> {
    let mut rest = raw;
    for wanted in route.split('/').filter(|part| !part.is_empty()) {
        loop {
            let inner = rest.strip_prefix('/')?;
            let (part, _) = inner.split_once('/').unwrap_or((inner, ""));
            rest = inner.get(part.len()..)?;
            if part == wanted {
                break;
            }
            if !matches!(part, "" | ".") {
                return None;
            }
        }
    }
    Some(rest)
}

/// The value of the header `Location` for a path that is not decoded, and a query string.
pub(crate) fn location(raw: &str, query: Option<&str>) -> String {
    let path = utf8_percent_encode(raw, ESCAPED);
    query.map_or_else(|| path.to_string(), |query| format!("{path}?{query}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned_as_consul_does() {
        for (path, want) in [
            ("/v1/kv/a/b", None),
            ("/v1/kv/a/", None),
            ("/v1/kv/a.b/..c", None),
            ("/v1/kv//a", Some("/v1/kv/a")),
            ("/v1/kv/a//b", Some("/v1/kv/a/b")),
            ("/v1/kv/a/../b", Some("/v1/kv/b")),
            ("/v1/kv/a/./b/", Some("/v1/kv/a/b/")),
            ("/v1/kv/a%2F%2Fb", None),
            ("/v1/kv/%2E%2E%2Fb", None),
            ("/..", Some("/")),
        ] {
            assert_eq!(cleaned(path).as_deref(), want, "{path}");
        }
    }

    #[test]
    fn paths_are_decoded_and_must_be_printable() {
        assert_eq!(decode("/v1/kv/a%2Fb%20c+d", false).as_deref(), Some("/v1/kv/a/b c+d"));
        assert_eq!(decode("/v1/kv/%C3%A9", false).as_deref(), Some("/v1/kv/\u{e9}"));
        assert_eq!(decode("/a%01b", true).as_deref(), Some("/a\u{1}b"));
        assert_eq!(decode("/a%zz", true), None);
        assert_eq!(decode("/a%ff", false).as_deref(), Some("/a\u{fffd}"));
        let id = "/v1/agent/service/deregister/web%C2%A0";
        assert_eq!(decode(id, false).as_deref(), Some("/v1/agent/service/deregister/web\u{a0}"));
        for bad in ["/a%01b", "/a%0a", "/a%zz", "/a%2", "/v1/kv/%ff", "/a%C2%A0", "/a%E2%80%8B"] {
            assert_eq!(decode(bad, false), None, "{bad}");
        }
    }

    #[test]
    fn a_write_whose_name_would_change_is_refused() {
        let deregister = "/v1/agent/service/deregister";
        for (raw, changed) in [
            ("/v1/kv/a//b", Some(("a//b", "a/b"))),
            ("/v1/kv//a", Some(("/a", "a"))),
            ("/v1/kv/app//", Some(("app//", "app/"))),
            ("/v1/kv/app/..", Some(("app/..", ""))),
            ("/v1/kv/app/../../kv/b", Some(("app/../../kv/b", "b"))),
            ("/v1/kv/%61/./b", Some(("a/./b", "a/b"))),
            ("/v1/kv/../agent/leave", Some(("/v1/kv/../agent/leave", ""))),
            (&format!("{deregister}/dock//7"), Some(("dock//7", "dock/7"))),
            (&format!("{deregister}/dock/../8"), Some(("dock/../8", "8"))),
            // The name stays the same. Some clients join an address and a path with two slashes.
            ("//v1/kv/a", None),
            ("/v1/./kv/a/b/", None),
            ("/v1//agent/leave", None),
            ("//v1/nowhere", None),
        ] {
            let clean = cleaned(raw).unwrap();
            let refusal = renamed(raw, &clean);
            match changed {
                None => assert_eq!(refusal, None, "{raw}"),
                Some((name, other)) => {
                    let refusal = refusal.unwrap_or_default();
                    let wanted = format!("Invalid path: {name:?} is not {other:?};");
                    assert!(refusal.starts_with(&wanted), "{raw}: {refusal}");
                }
            }
        }
    }

    #[test]
    fn locations_are_escaped() {
        assert_eq!(location("/v1/kv/a b%2F/c", Some("x=1")), "/v1/kv/a%20b%2F/c?x=1");
    }
}
