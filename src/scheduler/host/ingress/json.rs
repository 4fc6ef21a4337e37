//! The pieces from which Caddy's configuration is built.

use serde_json::{Value, json};

/// The name of the file that the last matcher of files has found, below its root.
pub(super) const FOUND: &str = "{http.matchers.file.relative}";

/// A route for all requests.
pub(super) fn always(handler: &Value) -> Value {
    json!({ "handle": [handler] })
}

/// Matchers of one set run in any order, so one that needs the result of another is nested.
pub(super) fn when(matcher: &Value, routes: &[Value]) -> Value {
    json!({ "match": [matcher], "handle": [{ "handler": "subroute", "routes": routes }] })
}

pub(super) fn not(matcher: &Value) -> Value {
    json!({ "not": [matcher] })
}

/// A route that answers all requests itself.
pub(super) fn answer(mut response: Value) -> Value {
    response["handler"] = "static_response".into();
    always(&response)
}

pub(super) fn status(code: u16) -> Value {
    answer(json!({ "status_code": code }))
}

/// Sends visitors to the same path and query below `base`.
pub(super) fn redirect(base: &str) -> Value {
    let location = format!("{base}{{http.request.uri}}");
    answer(json!({ "status_code": 308, "headers": { "Location": [location] } }))
}

/// Matches a placeholder, and calls the groups `http.regexp.NAME.1` and so on.
pub(super) fn capture(name: &str, placeholder: &str, pattern: &str) -> Value {
    json!({ "vars_regexp": { placeholder: { "name": name, "pattern": pattern } } })
}

pub(super) fn equals(placeholder: &str, value: &str) -> Value {
    json!({ "vars": { placeholder: [value] } })
}

/// Matches the first of these files that exists.
pub(super) fn file(root: &str, patterns: &[impl serde::Serialize]) -> Value {
    json!({ "file": { "root": root, "try_files": patterns } })
}

/// A user's text, in which Caddy finds no placeholder. Those could read its files, and so all keys.
pub(super) fn literal(text: &str) -> String {
    text.replace('{', r"\{").replace('}', r"\}")
}
