//! Runs the tables: it sends each row's request, compares the response, and reports all mismatches
//! together.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::harness::{Agent, Http, Reply, is_consul};

/// The expected body. `{name}` is replaced by a value that an earlier row saved.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    /// Any body.
    Any,
    /// An empty body.
    Empty,
    /// Exactly this text.
    Is(&'static str),
    /// Text with this prefix.
    Starts(&'static str),
    /// This JSON, without extra fields. `"*"` matches any value, `"#"` matches any positive number,
    /// and a field whose name ends in `?` is optional.
    Json(&'static str),
    /// Like `Json`, but objects may have extra fields.
    Like(&'static str),
}

/// A request and its expected response.
pub(super) struct Row {
    title: &'static str,
    method: &'static str,
    path: &'static str,
    body: &'static str,
    request_headers: &'static [(&'static str, &'static str)],
    status: u16,
    body_pattern: Expected,
    consul: Option<(u16, Expected)>,
    headers: &'static [(&'static str, &'static str)],
    save: &'static [(&'static str, &'static str)],
}

const fn row(title: &'static str, method: &'static str, path: &'static str) -> Row {
    Row {
        title,
        method,
        path,
        body: "",
        request_headers: &[],
        status: 200,
        body_pattern: Expected::Any,
        consul: None,
        headers: &[],
        save: &[],
    }
}

/// A GET request.
pub(super) const fn get(title: &'static str, path: &'static str) -> Row {
    row(title, "GET", path)
}

/// A PUT request with a body.
pub(super) const fn put(title: &'static str, path: &'static str, body: &'static str) -> Row {
    Row { body, ..row(title, "PUT", path) }
}

/// A POST request with a body.
pub(super) const fn post(title: &'static str, path: &'static str, body: &'static str) -> Row {
    Row { body, ..row(title, "POST", path) }
}

/// A DELETE request.
pub(super) const fn delete(title: &'static str, path: &'static str) -> Row {
    row(title, "DELETE", path)
}

/// A request with some other method.
pub(super) const fn other(title: &'static str, method: &'static str, path: &'static str) -> Row {
    row(title, method, path)
}

impl Row {
    /// Sets the expected status and body.
    pub(super) const fn returns(self, status: u16, body_pattern: Expected) -> Self {
        Self { status, body_pattern, ..self }
    }

    /// Sets the response of the real Consul 1.8.7, for cases where we follow later versions or
    /// improve on it.
    pub(super) const fn consul_returns(self, status: u16, body_pattern: Expected) -> Self {
        Self { consul: Some((status, body_pattern)), ..self }
    }

    /// Sets the request headers.
    pub(super) const fn with_headers(
        self,
        request_headers: &'static [(&'static str, &'static str)],
    ) -> Self {
        Self { request_headers, ..self }
    }

    /// Sets the expected headers, with names in lower case. `*` matches any value, and `-` means
    /// that the header is absent.
    pub(super) const fn returns_headers(
        self,
        headers: &'static [(&'static str, &'static str)],
    ) -> Self {
        Self { headers, ..self }
    }

    /// Saves values of the JSON response for later rows. Each pair is a name and a JSON pointer.
    pub(super) const fn saves(self, save: &'static [(&'static str, &'static str)]) -> Self {
        Self { save, ..self }
    }
}

/// Values that later rows refer to, by name.
pub(super) type Saved = BTreeMap<String, String>;

/// Starts a node and runs the rows against it, in order.
pub(super) async fn run_table(rows: &[Row]) {
    let agent = Agent::dev().await;
    run_table_on(&agent, rows).await;
}

/// Runs the rows against a running node, in order.
pub(super) async fn run_table_on(agent: &Agent, rows: &[Row]) {
    let http = agent.http();
    let mut saved = Saved::from([("ip".to_owned(), agent.address().to_string())]);
    let mut failures = Vec::new();
    for row in rows {
        if let Err(what) = try_row(&http, row, &mut saved).await {
            failures.push(format!("{} ({} {}): {what}", row.title, row.method, row.path));
        }
    }
    let (failed, all) = (failures.len(), rows.len());
    assert!(failures.is_empty(), "{failed} of {all} rows differ\n{}\n", failures.join("\n"));
}

async fn try_row(http: &Http, row: &Row, saved: &mut Saved) -> Result<(), String> {
    let path = substitute(row.path, saved);
    let body = substitute(row.body, saved);
    let sent = http.send(row.method, &path, row.request_headers, &body).await;
    let reply = sent.map_err(|error| format!("no reply: {error}"))?;
    let (status, body_pattern) =
        row.consul.filter(|_| is_consul()).unwrap_or((row.status, row.body_pattern));
    if reply.status != status {
        return Err(format!("status {}, not {status}: {}", reply.status, reply.text()));
    }
    match_body(&reply, body_pattern, saved)?;
    for (name, value) in row.headers {
        match_header(&reply, name, value)?;
    }
    for (name, pointer) in row.save {
        let json = reply.json();
        let value = json.pointer(pointer).ok_or_else(|| format!("nothing at {pointer}"))?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        saved.insert((*name).to_owned(), text);
    }
    Ok(())
}

fn substitute(text: &str, saved: &Saved) -> String {
    saved
        .iter()
        .fold(text.to_owned(), |text, (name, value)| text.replace(&format!("{{{name}}}"), value))
}

fn match_header(reply: &Reply, name: &str, value: &str) -> Result<(), String> {
    let actual = reply.header(name);
    let fits = match value {
        "*" => actual.is_some(),
        "-" => actual.is_none(),
        _ => actual == Some(value),
    };
    if fits { Ok(()) } else { Err(format!("header {name} is {actual:?}, not {value:?}")) }
}

fn match_body(reply: &Reply, body_pattern: Expected, saved: &Saved) -> Result<(), String> {
    let text = String::from_utf8_lossy(&reply.body).into_owned();
    let ok = match body_pattern {
        Expected::Any => true,
        Expected::Empty => text.is_empty(),
        Expected::Is(expected) => text == substitute(expected, saved),
        Expected::Starts(expected) => text.starts_with(&substitute(expected, saved)),
        Expected::Json(expected) => {
            return match_json(&text, &substitute(expected, saved), Fields::Exactly);
        }
        Expected::Like(expected) => {
            return match_json(&text, &substitute(expected, saved), Fields::AtLeast);
        }
    };
    if ok { Ok(()) } else { Err(format!("body {text:?}, not {body_pattern:?}")) }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fields {
    Exactly,
    AtLeast,
}

fn match_json(text: &str, expected: &str, fields: Fields) -> Result<(), String> {
    let actual: Value =
        serde_json::from_str(text).map_err(|error| format!("not JSON ({error}): {text:?}"))?;
    let expected: Value =
        serde_json::from_str(expected).unwrap_or_else(|error| panic!("row: {error}: {expected}"));
    match_value("", &actual, &expected, fields).map_err(|what| format!("{what} in {actual}"))
}

fn match_value(at: &str, actual: &Value, expected: &Value, fields: Fields) -> Result<(), String> {
    match (actual, expected) {
        (_, Value::String(any)) if any == "*" => Ok(()),
        (Value::Number(number), Value::String(any)) if any == "#" => {
            let above = number.as_u64().is_some_and(|number| number > 0);
            if above { Ok(()) } else { Err(format!("{at} is {number}")) }
        }
        (Value::Array(actual), Value::Array(expected)) if actual.len() == expected.len() => {
            let mut pairs = actual.iter().zip(expected).enumerate();
            pairs.try_for_each(|(nth, (a, b))| match_value(&format!("{at}/{nth}"), a, b, fields))
        }
        (Value::Object(actual), Value::Object(expected)) => {
            for (name, value) in expected {
                let optional = name.ends_with('?');
                let name = name.trim_end_matches('?');
                match actual.get(name) {
                    Some(found) => match_value(&format!("{at}/{name}"), found, value, fields)?,
                    None if optional => {}
                    None => return Err(format!("{at}/{name} is missing")),
                }
            }
            let known = |name: &str| {
                expected.contains_key(name) || expected.contains_key(&format!("{name}?"))
            };
            match actual.keys().find(|name| fields == Fields::Exactly && !known(name)) {
                Some(extra) => Err(format!("{at}/{extra} is unexpected")),
                None => Ok(()),
            }
        }
        _ if actual == expected => Ok(()),
        _ => Err(format!("{at} is {actual}, not {expected}")),
    }
}
