//! The section `watches`: what each watch reads, and which handler it calls.

use std::collections::BTreeMap;
use std::time::Duration;

use base::limits::WATCHES_MAX;
use serde_json::{Map, Value};

use super::duration;
use super::layer::{ConfigError, Layer, as_list, not_a_map};
use super::watch_view::{WatchTarget, WatchView};

/// Default time limit for a call of an HTTP handler. Source: Consul, "Watches".
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of values of one header. Each value adds a line to every request.
const HEADER_VALUES_MAX: usize = 64;

/// A watch of the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchOptions {
    /// The type, such as `key` or `services`; for the log.
    pub kind: String,
    /// What to read, and how to show it.
    pub view: WatchView,
    /// The ACL token for reads; empty for none.
    pub token: String,
    /// What to call after each change.
    pub handler: WatchHandler,
}

/// What a watch calls after each change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchHandler {
    /// A program and its arguments.
    Args(Vec<String>),
    /// A command line for the shell.
    Shell(String),
    /// An HTTP request.
    Http(WatchRequest),
}

/// The HTTP request of a handler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchRequest {
    /// The whole URL.
    pub url: String,
    /// The method; `POST` by default.
    pub method: String,
    /// Time limit of one request; above zero.
    pub timeout: Duration,
    /// Headers and their values.
    pub header: BTreeMap<String, Vec<String>>,
    /// True to accept any certificate.
    pub tls_skip_verify: bool,
}

/// Returns the object in `value`. HCL turns the block `a { … }` into a list of one object.
fn object(value: &Value) -> Option<&Map<String, Value>> {
    match value {
        Value::Array(list) if list.len() == 1 => list.first()?.as_object(),
        one => one.as_object(),
    }
}

/// Checks a list of watches when its file is read, so that the error can name the file.
pub(super) fn check_watches(key: &str, value: &Value) -> Result<Value, ConfigError> {
    for (at, watch) in as_list(key, value)?.iter().enumerate() {
        let fields = watch.as_object().ok_or_else(|| not_a_map(&format!("{key}[{at}]"), watch))?;
        one(fields.clone()).map_err(ConfigError::new)?;
    }
    Ok(value.clone())
}

/// Reads all watches.
///
/// # Errors
///
/// There are too many watches, or one of them is invalid. The text of the error is Consul's, but
/// without the definition itself, which may contain a token.
pub(super) fn read_watches(layer: &Layer) -> Result<Vec<WatchOptions>, ConfigError> {
    let list = layer.watches();
    if list.len() > WATCHES_MAX {
        let why = format!("watches: {} are more than {WATCHES_MAX}", list.len());
        return Err(ConfigError::new(why));
    }
    let read = list.iter().filter_map(Value::as_object).map(|fields| one(fields.clone()));
    read.collect::<Result<_, _>>().map_err(ConfigError::new)
}

/// Reads one watch.
fn one(mut fields: Map<String, Value>) -> Result<WatchOptions, String> {
    let kind = fields.get("type").and_then(Value::as_str).unwrap_or_default().to_owned();
    if ["connect_roots", "connect_leaf"].contains(&kind.as_str()) {
        return Err(format!("Watch type {kind} is not allowed in agent config"));
    }
    let by_http = match fields.remove("handler_type") {
        None => false,
        Some(Value::String(text)) if text == "script" => false,
        Some(Value::String(text)) if text == "http" => true,
        Some(other) => {
            let text = other.as_str().map_or_else(|| other.to_string(), str::to_owned);
            return Err(format!("Handler type '{text}' not recognized"));
        }
    };
    let program = program(&mut fields)?;
    match (&program, by_http) {
        (Some(_), true) => return Err("Only one watch handler allowed".to_owned()),
        (None, false) => return Err("Must define a watch handler".to_owned()),
        _ => {}
    }
    let failed = |why: String| match kind.as_str() {
        "" => format!("Failed to parse watch: {why}"),
        kind => format!("Failed to parse watch (type: {kind}): {why}"),
    };
    let handler = match program {
        Some(program) => program,
        None => WatchHandler::Http(call(&mut fields).map_err(failed)?),
    };
    let token = take_text(&mut fields, "token").map_err(failed)?;
    let view = view(&mut fields).map_err(failed)?;
    Ok(WatchOptions { kind: kind.clone(), view, token, handler })
}

/// Reads the program of `handler` or `args`, if there is one.
fn program(fields: &mut Map<String, Value>) -> Result<Option<WatchHandler>, String> {
    let shell = match fields.remove("handler") {
        None => None,
        Some(Value::String(line)) => Some(WatchHandler::Shell(line)),
        Some(_) => return Err("Watch handler must be a string".to_owned()),
    };
    let args = match fields.remove("args") {
        None => None,
        Some(value) => {
            let words = texts(&value).ok_or("Watch args must be a list of strings")?;
            Some(WatchHandler::Args(words))
        }
    };
    match (shell, args) {
        (Some(_), Some(_)) => Err("Only one watch handler allowed".to_owned()),
        (shell, args) => Ok(shell.or(args)),
    }
}

/// Reads one string or a list of strings.
fn texts(value: &Value) -> Option<Vec<String>> {
    match value {
        Value::String(text) => Some(vec![text.clone()]),
        Value::Array(list) => list.iter().map(|one| one.as_str().map(str::to_owned)).collect(),
        _ => None,
    }
}

/// Reads the request of an HTTP handler from `http_handler_config`.
fn call(fields: &mut Map<String, Value>) -> Result<WatchRequest, String> {
    let config = fields.remove("http_handler_config");
    let config = config.ok_or("Handler type 'http' requires 'http_handler_config' to be set")?;
    read_call(&config).map_err(|why| format!("Failed to parse 'http_handler_config': {why}"))
}

/// Reads the request of an HTTP handler. Unknown keys are ignored, as in Consul.
fn read_call(config: &Value) -> Result<WatchRequest, String> {
    let config = object(config).ok_or("expected a map")?;
    let text = |key: &str| match config.get(key) {
        None | Some(Value::Null) => Ok(""),
        Some(value) => value.as_str().ok_or_else(|| format!("'{key}' expected type 'string'")),
    };
    let url = match text("path")? {
        "" => return Err("Requires 'path' to be set".to_owned()),
        url => url.to_owned(),
    };
    let method = match text("method")? {
        "" => "POST".to_owned(),
        method => method.to_owned(),
    };
    let timeout = match text("timeout")? {
        "" => HTTP_TIMEOUT,
        text => duration::parse(text).map_err(|why| format!("Failed to parse timeout: {why}"))?,
    };
    let mut header = BTreeMap::new();
    if let Some(value) = config.get("header") {
        for (name, values) in object(value).ok_or("'header' expected a map")? {
            let values = texts(values).filter(|values| values.len() <= HEADER_VALUES_MAX);
            let values = values.ok_or_else(|| format!("'header[{name}]' expected strings"))?;
            header.insert(name.clone(), values);
        }
    }
    let tls_skip_verify = match config.get("tls_skip_verify") {
        None => false,
        Some(value) => value.as_bool().ok_or("'tls_skip_verify' expected type 'bool'")?,
    };
    // In Consul, a timeout of zero means no limit. Here, every call has a time limit.
    let timeout = if timeout.is_zero() { HTTP_TIMEOUT } else { timeout };
    Ok(WatchRequest { url, method, timeout, header, tls_skip_verify })
}

/// Reads what to watch. A field that this type of watch does not have is an error.
fn view(fields: &mut Map<String, Value>) -> Result<WatchView, String> {
    let kind = match take_text(fields, "type")? {
        kind if kind.is_empty() => return Err("Watch type must be specified".to_owned()),
        kind => kind,
    };
    let target = WatchTarget {
        filter: take_text(fields, "filter")?,
        datacenter: take_text(fields, "datacenter")?,
        // The agent answers from its own registrations, which are never stale.
        stale: kind != "agent_service" && take_switch(fields, "stale")?,
        kind,
        ..WatchTarget::default()
    };
    let target = match target.kind.as_str() {
        "key" => WatchTarget { key: take_text(fields, "key")?, ..target },
        "keyprefix" => WatchTarget { prefix: take_text(fields, "prefix")?, ..target },
        "service" => WatchTarget {
            service: take_text(fields, "service")?,
            tags: match fields.remove("tag") {
                None => Vec::new(),
                Some(value) => texts(&value).ok_or("Expecting tag to be a string or []string")?,
            },
            passing_only: take_switch(fields, "passingonly")?,
            ..target
        },
        "checks" => WatchTarget {
            service: take_text(fields, "service")?,
            state: take_text(fields, "state")?,
            ..target
        },
        "event" => WatchTarget { name: take_text(fields, "name")?, ..target },
        "agent_service" => WatchTarget { service_id: take_text(fields, "service_id")?, ..target },
        _ => target,
    };
    let view = target.to_view().map_err(|error| error.to_string())?;
    if fields.is_empty() {
        return Ok(view);
    }
    let names: Vec<_> = fields.keys().map(String::as_str).collect();
    Err(format!("Invalid parameters: [{}]", names.join(" ")))
}

fn take_text(fields: &mut Map<String, Value>, key: &str) -> Result<String, String> {
    match fields.remove(key) {
        None => Ok(String::new()),
        Some(Value::String(text)) => Ok(text),
        Some(_) => Err(format!("Expecting {key} to be a string")),
    }
}

fn take_switch(fields: &mut Map<String, Value>, key: &str) -> Result<bool, String> {
    match fields.remove(key) {
        None => Ok(false),
        Some(Value::Bool(switch)) => Ok(switch),
        Some(_) => Err(format!("Expecting {key} to be a boolean")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::watch_view::WatchCursor;
    use super::*;

    fn read(watch: &Value) -> Result<WatchOptions, String> {
        let layer = Layer::read(&json!({"watches": [watch]})).map_err(|why| why.to_string())?;
        let mut all = read_watches(&layer).map_err(|why| why.to_string())?;
        Ok(all.remove(0))
    }

    /// Each error ends as in Consul 1.8.7.
    #[test]
    fn invalid_watches_are_refused_with_consuls_errors() {
        let of_key = |more: Value| {
            let mut watch = json!({"type": "key", "key": "a"});
            watch.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            watch
        };
        for (watch, why) in [
            (of_key(json!({})), "Must define a watch handler"),
            (of_key(json!({"args": ["x"], "handler": "y"})), "Only one watch handler allowed"),
            (of_key(json!({"args": [3]})), "Watch args must be a list of strings"),
            (of_key(json!({"handler": 3})), "Watch handler must be a string"),
            (of_key(json!({"args": "x", "bogus": 1})), ": Invalid parameters: [bogus]"),
            (of_key(json!({"args": "x", "token": 3})), ": Expecting token to be a string"),
            (of_key(json!({"args": "x", "stale": "x"})), ": Expecting stale to be a boolean"),
            (
                of_key(json!({"args": "x", "handler_type": "foo"})),
                "Handler type 'foo' not recognized",
            ),
            (
                of_key(json!({"handler_type": "http"})),
                "Handler type 'http' requires 'http_handler_config' to be set",
            ),
            (
                of_key(json!({"handler_type": "http", "http_handler_config": {"method": "GET"}})),
                "Failed to parse 'http_handler_config': Requires 'path' to be set",
            ),
            (
                of_key(json!({"handler_type": "http",
                    "http_handler_config": {"path": "x", "timeout": 10}})),
                "'timeout' expected type 'string'",
            ),
            (
                of_key(json!({"handler_type": "http", "args": "x",
                    "http_handler_config": {"path": "x"}})),
                "Only one watch handler allowed",
            ),
            (json!({"key": "a", "args": ["x"]}), "Watch type must be specified"),
            (json!({"type": "key", "args": ["x"]}), "Must specify a single key to watch"),
            (json!({"type": "key", "key": 3, "args": "x"}), "Expecting key to be a string"),
            (json!({"type": "foo", "args": ["x"]}), "Unsupported watch type: foo"),
            (
                json!({"type": "agent_service", "service_id": "a", "stale": true, "args": "x"}),
                ": Invalid parameters: [stale]",
            ),
            (
                json!({"type": "connect_roots", "args": ["x"]}),
                "Watch type connect_roots is not allowed in agent config",
            ),
            (
                json!({"type": "service", "service": "a", "tag": 3, "args": "x"}),
                "Expecting tag to be a string or []string",
            ),
            (
                json!({"type": "checks", "service": "a", "state": "b", "args": "x"}),
                "Cannot specify service and state",
            ),
            (json!(3), "'watches[0]' expected a map, got 'int'"),
        ] {
            let error = read(&watch).unwrap_err();
            assert!(error.ends_with(why), "{watch}: {error}");
        }
        let bare = Layer::read(&json!({"watches": {"type": "key"}})).unwrap_err();
        let why = "'watches': source data must be an array or slice, got map";
        assert_eq!(bare.to_string(), why);
        let many = json!({"watches": vec![of_key(json!({"args": "x"})); WATCHES_MAX + 1]});
        assert!(read_watches(&Layer::read(&many).unwrap()).is_err());
    }

    #[test]
    fn handlers_are_read() {
        let watch = json!({"type": "service", "service": "w", "tag": ["a", "b"], "stale": true,
            "passingonly": true, "datacenter": "dc1", "args": ["x", "y"], "token": "t"});
        let watch = read(&watch).unwrap();
        assert_eq!(watch.handler, WatchHandler::Args(vec!["x".to_owned(), "y".to_owned()]));
        assert_eq!((watch.token.as_str(), watch.kind.as_str()), ("t", "service"));
        let texts: Vec<_> =
            watch.view.query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(texts, ["tag=a", "tag=b", "passing=1", "dc=dc1", "stale="]);
        let own = json!({"type": "agent_service", "service_id": "w1", "handler": "x"});
        let own = read(&own).unwrap().view;
        assert_eq!(
            (own.route, own.name.as_str(), own.mark),
            ("agent/service/", "w1", WatchCursor::Hash)
        );
        // HCL turns objects into lists of one.
        let watch = json!({"type": "nodes", "handler_type": "http", "http_handler_config":
            [{"path": "http://x/", "timeout": "3s", "header": [{"A": ["1", "2"]}], "other": 1}]});
        let WatchHandler::Http(call) = read(&watch).unwrap().handler else { panic!("no call") };
        assert_eq!((call.method.as_str(), call.timeout), ("POST", Duration::from_secs(3)));
        assert_eq!(call.header["A"], ["1", "2"]);
    }
}
