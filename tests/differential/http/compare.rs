//! Finds the differences between two responses. Values that change from run to run are masked on
//! both sides: indexes, ids, addresses, and the values that rows saved.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde_json::Value;

use crate::harness::Reply;

use super::ask::Request;

/// Transport headers, which are ignored.
const TRANSPORT: [&str; 4] = ["date", "content-length", "transfer-encoding", "keep-alive"];
/// Headers that are compared only by presence, and by whether they are zero.
const COUNTERS: [&str; 4] = ["x-consul-index", "x-consul-lastcontact", "age", "retry-after"];
/// The prefix that Consul adds to an error from another process than the one that got the request.
const FORWARDED_PREFIX: &str = "rpc error making call: ";
/// Index fields. At any depth, they are compared only by whether they are zero.
const INDEXES: [&str; 4] = ["CreateIndex", "ModifyIndex", "Index", "LTime"];
/// The minimum length of a saved value that is masked in responses.
const SAVED_BYTES_MIN: usize = 6;
/// Longest piece of an answer that a report shows, in characters.
const SHOWN_MAX: usize = 300;

/// The values that earlier rows saved from one program, by name.
pub(super) type Saved = BTreeMap<String, String>;

/// One difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// The location: `status`, `header/<name>`, `body` or `body/<field>/…`.
    pub(super) location: String,
    /// The real Consul's value.
    pub(super) theirs: String,
    /// Our value.
    pub(super) ours: String,
}

impl Difference {
    fn new(location: &str, theirs: &dyn Display, ours: &dyn Display) -> Self {
        let (theirs, ours) = (truncate(&theirs.to_string()), truncate(&ours.to_string()));
        Self { location: location.to_owned(), theirs, ours }
    }
}

/// A response in which the volatile values are masked.
pub(super) struct Answer {
    status: u16,
    headers: BTreeMap<String, String>,
    body: Body,
}

enum Body {
    Json(Value),
    Text(String),
}

impl Answer {
    /// The answer to a row, masked.
    pub(super) fn of(reply: &Reply, row: &Request, saved: &Saved) -> Self {
        let headers = reply.headers.iter().filter(|(name, _)| !TRANSPORT.contains(&name.as_str()));
        let headers = headers.map(|(name, value)| (name.clone(), header(name, value, saved)));
        let text = String::from_utf8_lossy(&reply.body).replace(FORWARDED_PREFIX, "");
        let json = reply.header("content-type") == Some("application/json");
        let parsed = if json { serde_json::from_str::<Value>(&text).ok() } else { None };
        let body = match parsed {
            Some(mut value) => {
                // Consul has this policy since 1.17.
                if let Value::Array(items) = &mut value {
                    items.retain(|item| item["Name"] != "builtin/global-read-only");
                }
                Body::Json(value_masked("", value, row, saved))
            }
            None => Body::Text(text_masked(&text, saved)),
        };
        Self { status: reply.status, headers: headers.collect(), body }
    }
}

/// All differences between the answers of the real Consul and of ours.
pub(super) fn differences(theirs: &Answer, ours: &Answer) -> Vec<Difference> {
    let mut found = Vec::new();
    if theirs.status != ours.status {
        found.push(Difference::new("status", &theirs.status, &ours.status));
    }
    let names: BTreeSet<&String> = theirs.headers.keys().chain(ours.headers.keys()).collect();
    for name in names {
        let (a, b) = (theirs.headers.get(name), ours.headers.get(name));
        if a != b {
            let display = |value: Option<&String>| value.map_or("none".to_owned(), Clone::clone);
            found.push(Difference::new(&format!("header/{name}"), &display(a), &display(b)));
        }
    }
    match (&theirs.body, &ours.body) {
        (Body::Json(a), Body::Json(b)) => compare_values("body", a, b, &mut found),
        (Body::Text(a), Body::Text(b)) if a == b => {}
        (a, b) => found.push(Difference::new("body", &display(a), &display(b))),
    }
    found
}

fn display(body: &Body) -> String {
    match body {
        Body::Json(value) => value.to_string(),
        Body::Text(text) => format!("{text:?}"),
    }
}

fn truncate(text: &str) -> String {
    let short: String = text.chars().take(SHOWN_MAX).collect();
    if short.len() < text.len() { format!("{short}… ({} bytes)", text.len()) } else { short }
}

fn compare_values(at: &str, theirs: &Value, ours: &Value, found: &mut Vec<Difference>) {
    match (theirs, ours) {
        (Value::Object(a), Value::Object(b)) => {
            let names: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
            for name in names {
                let location = format!("{at}/{name}");
                match (a.get(name), b.get(name)) {
                    (Some(a), Some(b)) => compare_values(&location, a, b, found),
                    (Some(a), None) => found.push(Difference::new(&location, a, &"no such field")),
                    (_, b) => {
                        let b = b.unwrap_or(&Value::Null);
                        found.push(Difference::new(&location, &"no such field", b));
                    }
                }
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (nth, (a, b)) in a.iter().zip(b).enumerate() {
                compare_values(&format!("{at}/{nth}"), a, b, found);
            }
        }
        (Value::Number(a), Value::Number(b)) if a.as_f64() == b.as_f64() => {}
        _ if theirs == ours => {}
        _ => found.push(Difference::new(at, theirs, ours)),
    }
}

fn header(name: &str, value: &str, saved: &Saved) -> String {
    if name == "x-consul-contenthash" {
        return "a hash".to_owned();
    }
    if !COUNTERS.contains(&name) {
        return text_masked(value, saved);
    }
    match value.parse::<u64>() {
        Ok(0) => "0".to_owned(),
        Ok(_) => "a number".to_owned(),
        Err(_) => value.to_owned(),
    }
}

fn value_masked(field: &str, value: Value, row: &Request, saved: &Saved) -> Value {
    if row.masked_fields.contains(&field) {
        return Value::String(format!("<{}>", kind(&value)));
    }
    match value {
        Value::Number(number) if INDEXES.contains(&field) && number.as_u64() != Some(0) => {
            Value::String("<index>".to_owned())
        }
        Value::String(_) if field == "ContentHash" => Value::String("<hash>".to_owned()),
        Value::String(text) => Value::String(text_masked(&text, saved)),
        Value::Array(items) => {
            let items = items.into_iter().map(|item| value_masked("", item, row, saved));
            let mut items: Vec<Value> = items.collect();
            if row.unordered {
                items.sort_by_key(Value::to_string);
            }
            Value::Array(items)
        }
        Value::Object(fields) => {
            let masked = |(name, value): (String, Value)| {
                let value = value_masked(&name, value, row, saved);
                (text_masked(&name, saved), value)
            };
            Value::Object(fields.into_iter().map(masked).collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    }
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "truth",
        Value::Number(_) => "number",
        Value::String(_) => "text",
        Value::Array(_) => "list",
        Value::Object(_) => "object",
    }
}

/// Replaces saved values by their names, and masks everything that looks like an id.
pub(super) fn text_masked(text: &str, saved: &Saved) -> String {
    let long = saved.iter().filter(|(_, value)| value.len() >= SAVED_BYTES_MIN);
    let text = long
        .fold(text.to_owned(), |text, (name, value)| text.replace(value, &format!("{{{name}}}")));
    without_index(&without_ids(&text))
}

/// Masks generated UUIDs. UUIDs of one repeated digit come from the rows and stay.
fn without_ids(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut masked = String::with_capacity(text.len());
    let mut at = 0;
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        if bytes.get(at..at + 36).is_some_and(is_generated_id) {
            masked.push_str("<uuid>");
            at += 36;
            continue;
        }
        let step = rest.chars().next().map_or(1, char::len_utf8);
        masked.push_str(rest.get(..step).unwrap_or_default());
        at += step;
    }
    masked
}

fn is_generated_id(bytes: &[u8]) -> bool {
    let shaped = bytes.iter().enumerate().all(|(at, byte)| match at {
        8 | 13 | 18 | 23 => *byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    });
    let digits: BTreeSet<u8> = bytes.iter().copied().filter(|byte| *byte != b'-').collect();
    shaped && digits.len() > 2
}

/// Masks the index in the error text of a transaction or a bootstrap.
fn without_index(text: &str) -> String {
    let masked = ["current modify index ", "reset index: "].into_iter().find_map(|words| {
        let (before, after) = text.split_once(words)?;
        let rest = after.trim_start_matches(|sign: char| sign.is_ascii_digit());
        Some(format!("{before}{words}#{rest}"))
    });
    masked.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::super::ask::get;
    use super::*;
    use std::time::Duration;

    fn answer(status: u16, headers: &[(&str, &str)], body: &str) -> Answer {
        let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let reply = Reply {
            status,
            headers: headers.collect(),
            body: body.as_bytes().to_vec(),
            took: Duration::ZERO,
        };
        let saved = Saved::from([("ip".to_owned(), "127.0.0.1".to_owned())]);
        Answer::of(&reply, &get("/"), &saved)
    }

    fn locations(theirs: &Answer, ours: &Answer) -> Vec<String> {
        differences(theirs, ours).into_iter().map(|one| one.location).collect()
    }

    #[test]
    fn volatile_values_are_ignored() {
        let json = ("content-type", "application/json");
        let a = answer(
            200,
            &[json, ("x-consul-index", "7"), ("date", "today")],
            r#"[{"ID":"9a31b39c-1b9a-4f46-9f7d-0a44ff0e3f4c","Address":"127.0.0.1","ModifyIndex":7}]"#,
        );
        let b = answer(
            200,
            &[json, ("x-consul-index", "9")],
            r#"[{"ID":"0b32b39c-1b9a-4f46-9f7d-0a44ff0e3f4c","Address":"{ip}","ModifyIndex":9}]"#,
        );
        assert_eq!(locations(&a, &b), [""; 0]);
    }

    #[test]
    fn all_other_differences_are_found() {
        let json = ("content-type", "application/json");
        let a = answer(200, &[json, ("x-consul-index", "7")], r#"[{"A":1,"B":null,"C":0.5}]"#);
        let b = answer(500, &[json], r#"[{"A":"1","C":0.50,"D":[]}]"#);
        let want = ["status", "header/x-consul-index", "body/0/A", "body/0/B", "body/0/D"];
        assert_eq!(locations(&a, &b), want);
        let a = answer(200, &[json], "[1]");
        let b = answer(200, &[json], "[1,2]");
        assert_eq!(locations(&a, &b), ["body"]);
        let a = answer(400, &[], "No, current modify index 39 != 1");
        let b = answer(400, &[], "No, current modify index 40 != 2");
        assert_eq!(locations(&a, &b), ["body"]);
        let a = answer(404, &[], "11111111-1111-1111-1111-111111111111");
        let b = answer(404, &[], "22222222-2222-2222-2222-222222222222");
        assert_eq!(locations(&a, &b), ["body"]);
    }
}
