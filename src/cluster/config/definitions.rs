//! Service and check definitions: which keys they may have, and their normal form.
//!
//! Definitions stay JSON here; the agent checks their meaning. This module refuses unknown keys,
//! because the error must name the file, and brings the spellings of HCL and JSON into one form.

use std::path::PathBuf;

use serde_json::{Map, Value};

use super::layer::{ConfigError, as_list, as_single, check_duration, float_to_int, not_a_map};
use super::load::read_paths;

/// Keys of a service, without underscores, because `EnableTagOverride` is accepted as well as
/// `enable_tag_override`.
const SERVICE_KEYS: &[&str] = &[
    "address",
    "check",
    "checks",
    "connect",
    "enabletagoverride",
    "id",
    "kind",
    "locality",
    "meta",
    "name",
    "namespace",
    "partition",
    "port",
    "ports",
    "proxy",
    "socketpath",
    "taggedaddresses",
    "tags",
    "token",
    "weights",
];

/// Keys of each of a service's `ports`.
const PORT_KEYS: &[&str] = &["default", "name", "port"];

/// Keys of a check, without underscores.
const CHECK_KEYS: &[&str] = &[
    "aliasnode",
    "aliasservice",
    "args",
    "body",
    "checkid",
    "deregistercriticalserviceafter",
    "disableredirects",
    "dockercontainerid",
    "enterprisemeta",
    "failuresbeforecritical",
    "failuresbeforewarning",
    "grpc",
    "grpcusetls",
    "h2ping",
    "h2pingusetls",
    "header",
    "http",
    "id",
    "interval",
    "method",
    "name",
    "namespace",
    "notes",
    "osservice",
    "outputmaxsize",
    "partition",
    "scriptargs",
    "serviceid",
    "shell",
    "status",
    "successbeforepassing",
    "tcp",
    "tcpusetls",
    "timeout",
    "tlsservername",
    "tlsskipverify",
    "token",
    "ttl",
    "udp",
];

/// Keys of a check whose value is a duration, without underscores.
const DURATION_KEYS: &[&str] = &["deregistercriticalserviceafter", "interval", "timeout", "ttl"];

/// Keys of a service or a check whose value is one object, without underscores.
const OBJECT_KEYS: &[&str] = &["connect", "header", "meta", "proxy", "taggedaddresses", "weights"];

/// Parts of names that the API writes in capitals.
const CAPITALS: &[&str] = &["id", "http", "tcp", "udp", "ttl", "tls", "grpc", "h2ping"];

/// The definition of a service or a check.
#[derive(Debug, Clone, PartialEq)]
pub struct Definition {
    /// The definition itself, with HCL converted to JSON.
    pub fields: Value,
    /// The file that contains it, for errors; `flags-0.hcl` is the first `-hcl`.
    pub file: String,
}

/// Reads the service definitions of files and directories, from `service` and `services`. Also
/// returns a message for each file that was skipped, and for what is not registered of a service.
///
/// # Errors
///
/// A file can't be read, is neither JSON nor HCL, or has an unknown key.
pub fn read_services(paths: &[PathBuf]) -> Result<(Vec<Definition>, Vec<String>), ConfigError> {
    let mut messages = Vec::new();
    let layer = read_paths(paths, None, &mut messages)?.merged();
    Ok((layer.definitions("services"), messages))
}

/// A message for each part of a service that is not registered: its sidecar, because there is no
/// service mesh, all ports but one, and keys of later versions.
pub(super) fn unregistered_parts(file: &str, root: &Value) -> Vec<String> {
    let name = |of: &Value| {
        let name = field(of, "name").and_then(Value::as_str);
        name.filter(|name| !name.is_empty()).map(str::to_owned)
    };
    let sidecar = |service: &Value| {
        let sidecar = field(field(service, "connect")?, "sidecarservice")?;
        let service = name(service).unwrap_or_default();
        let sidecar = name(sidecar).unwrap_or_else(|| format!("{service}-sidecar-proxy"));
        Some(format!(
            "{file}: the sidecar {sidecar:?} of service {service:?} is not registered, because \
             there is no service mesh yet"
        ))
    };
    let ports = |service: &Value| {
        let count = field(service, "ports")?.as_array().map(Vec::len).filter(|count| *count > 1)?;
        let service = name(service).unwrap_or_default();
        Some(format!(
            "{file}: of the {count} ports of service {service:?}, only the default is registered"
        ))
    };
    let unused = |service: &Value, key: &str| {
        field(service, &bare_name(key))?;
        let service = name(service).unwrap_or_default();
        Some(format!("{file}: {key} of service {service:?} is accepted but has no effect yet"))
    };
    let found = ["service", "services"].into_iter().filter_map(|key| field(root, key));
    let services = found.flat_map(|value| match value {
        Value::Array(list) => list.as_slice(),
        one => std::slice::from_ref(one),
    });
    let parts = |of| [sidecar(of), ports(of), unused(of, "socket_path"), unused(of, "locality")];
    services.flat_map(parts).flatten().collect()
}

/// The field with this name, which is given without underscores; `None` if it is null. The object
/// may be in a list of one, as HCL's blocks are.
fn field<'a>(object: &'a Value, bare: &str) -> Option<&'a Value> {
    let object = as_single(bare, object).ok()?.as_object()?;
    let (_, value) = object.iter().find(|(name, _)| bare_name(name) == bare)?;
    Some(value).filter(|value| !value.is_null())
}

/// The name of a field in lower case and without underscores, for comparisons.
fn bare_name(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// Wraps single HCL blocks in a list where a list is required: HCL writes `checks { … }` also for a
/// list of one.
pub(super) fn wrap_blocks_in_lists(mut root: Value) -> Value {
    let bare = |key: &str| key.to_ascii_lowercase();
    for (key, value) in root.as_object_mut().into_iter().flatten() {
        if ["services", "checks", "watches"].contains(&bare(key).as_str()) {
            wrap_in_list(value);
        }
        if !["service", "services"].contains(&bare(key).as_str()) {
            continue;
        }
        let services = match value {
            Value::Array(list) => list.as_mut_slice(),
            one => std::slice::from_mut(one),
        };
        let fields = services.iter_mut().filter_map(Value::as_object_mut).flatten();
        fields
            .filter(|(key, _)| ["checks", "ports"].contains(&bare(key).as_str()))
            .for_each(|(_, list)| wrap_in_list(list));
    }
    root
}

fn wrap_in_list(value: &mut Value) {
    if value.is_object() {
        *value = Value::Array(vec![value.take()]);
    }
}

/// Checks the definitions under `key` and brings them into the normal form: the checks of a service
/// are one list, and integers have no decimal point. Unknown keys are added to `unknown` with their
/// path.
pub(super) fn check_definitions(
    key: &str,
    value: &Value,
    unknown: &mut Vec<String>,
) -> Result<Value, ConfigError> {
    let known = if key.starts_with("service") { SERVICE_KEYS } else { CHECK_KEYS };
    let read = if key.ends_with('s') {
        read_list(key, value, known, unknown)?
    } else {
        vec![read_definition(key, as_single(key, value)?, known, unknown)?]
    };
    Ok(Value::Array(read))
}

/// Reads a list of definitions. `known` holds the keys that a definition may have.
fn read_list(
    path: &str,
    value: &Value,
    known: &[&str],
    unknown: &mut Vec<String>,
) -> Result<Vec<Value>, ConfigError> {
    let list = as_list(path, value)?.iter().enumerate();
    list.map(|(at, one)| read_definition(&format!("{path}[{at}]"), one, known, unknown)).collect()
}

/// Reads one definition. `check` becomes the last entry of `checks`. Source: observed behaviour of
/// Consul.
fn read_definition(
    path: &str,
    definition: &Value,
    known: &[&str],
    unknown: &mut Vec<String>,
) -> Result<Value, ConfigError> {
    let empty = Map::new();
    let entries = match definition {
        Value::Null => &empty,
        Value::Object(entries) => entries,
        other => return Err(not_a_map(path, other)),
    };
    let of_service = std::ptr::eq(known, SERVICE_KEYS);
    let (mut read, mut checks, mut last) = (Map::new(), Vec::new(), None);
    let mut default_port = None;
    for (name, entry) in entries {
        let bare = bare_name(name);
        let path = format!("{path}.{name}");
        if !known.contains(&bare.as_str()) {
            unknown.push(path);
            continue;
        }
        if entry.is_null() || (bare == "namespace" && (entry == "" || entry == "default")) {
            continue;
        }
        if of_service && bare == "checks" {
            checks = read_list(&path, entry, CHECK_KEYS, unknown)?;
        } else if of_service && bare == "ports" {
            default_port = default_port_of(&read_list(&path, entry, PORT_KEYS, unknown)?);
        } else if of_service && bare == "check" {
            last = Some(read_definition(&path, as_single(&path, entry)?, CHECK_KEYS, unknown)?);
        } else if OBJECT_KEYS.contains(&bare.as_str()) {
            let entry = as_single(&path, entry)?;
            if bare == "connect" {
                check_sidecar(&path, entry)?;
            }
            let object = normalize_object(&bare, entry);
            read.extend(object.map(|object| (name.clone(), object)));
        } else {
            if DURATION_KEYS.contains(&bare.as_str()) {
                check_signed_duration(&path, entry)?;
            }
            read.insert(name.clone(), normalize_integer(entry));
        }
    }
    if let Some(port) = default_port {
        if read.keys().any(|name| bare_name(name) == "port") {
            return Err(ConfigError::new(format!("{path} cannot have both port and ports")));
        }
        read.insert("port".to_owned(), port);
    }
    checks.extend(last);
    if !checks.is_empty() {
        read.insert("checks".to_owned(), Value::Array(checks));
    }
    Ok(Value::Object(read))
}

/// Returns the default port of a service with several named ports, a feature of Consul 1.22. If none is
/// marked as the default, the first one counts.
fn default_port_of(ports: &[Value]) -> Option<Value> {
    let is_default = |port: &&Value| field(port, "default") == Some(&Value::Bool(true));
    field(ports.iter().find(is_default).or(ports.first())?, "port").cloned()
}

/// Validates a duration in the definition of a check. A negative duration is accepted, as in
/// Consul, and counts as not set.
fn check_signed_duration(path: &str, value: &Value) -> Result<(), ConfigError> {
    match value.as_str().and_then(|text| text.strip_prefix('-')) {
        Some(span) => check_duration(path, &Value::from(span)),
        None => check_duration(path, value),
    }
}

/// Validates the durations in the checks of a sidecar, which are below `connect`. This program does
/// not run these checks.
fn check_sidecar(path: &str, value: &Value) -> Result<(), ConfigError> {
    let entry = |(name, entry): (&String, &Value)| {
        let path = format!("{path}.{name}");
        match bare_name(name).as_str() {
            "sidecarservice" | "check" | "checks" => check_sidecar(&path, entry),
            key if DURATION_KEYS.contains(&key) && !entry.is_null() => {
                check_signed_duration(&path, entry)
            }
            _ => Ok(()),
        }
    };
    match value {
        Value::Object(entries) => entries.iter().try_for_each(entry),
        Value::Array(list) => {
            let mut list = list.iter().enumerate();
            list.try_for_each(|(at, one)| check_sidecar(&format!("{path}[{at}]"), one))
        }
        _ => Ok(()),
    }
}

/// Converts an object of a definition to the form of the API; `None` if the API doesn't show it.
fn normalize_object(bare: &str, value: &Value) -> Option<Value> {
    match (bare, value) {
        ("weights", Value::Object(configured)) => {
            // A missing weight is 1 in a file, but 0 over the API.
            let one = |key: &str| (key.to_owned(), Value::from(1));
            let mut weights = Map::from_iter([one("passing"), one("warning")]);
            weights.extend(
                configured
                    .iter()
                    .filter(|(_, weight)| !weight.is_null())
                    .map(|(key, value)| (key.to_lowercase(), normalize_integer(value))),
            );
            Some(Value::Object(weights))
        }
        ("proxy", _) => Some(with_api_names(value)),
        ("connect", Value::Object(_)) => {
            let native = with_api_names(value)
                .get("Native")
                .filter(|native| native.as_bool() != Some(false))
                .cloned();
            native.map(|native| Value::Object(Map::from_iter([("Native".to_owned(), native)])))
        }
        _ => Some(value.clone()),
    }
}

/// Converts names to the API's spelling, except below `config`, where users choose the names.
fn with_api_names(value: &Value) -> Value {
    match value {
        Value::Object(entries) => {
            let named = entries.iter().map(|(name, value)| match api_name(name) {
                free if free == "Config" => (free, value.clone()),
                known => (known, with_api_names(value)),
            });
            Value::Object(named.collect())
        }
        Value::Array(list) => list.iter().map(with_api_names).collect(),
        other => other.clone(),
    }
}

/// Converts a key to the API's spelling: `check_id` becomes `CheckID`.
pub fn api_name(name: &str) -> String {
    let part = |part: &str| {
        if CAPITALS.contains(&part) {
            return part.to_uppercase();
        }
        let mut letters = part.chars();
        letters
            .next()
            .map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
    };
    name.split('_').map(part).collect()
}

/// Converts `80.0` to `80`: HCL and JSON files may write integers in this way.
fn normalize_integer(value: &Value) -> Value {
    let number = value.as_f64().filter(|_| value.is_f64()).and_then(float_to_int);
    number.map_or_else(|| value.clone(), Value::from)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The normal form of the definitions under a key, and the unknown keys in them.
    fn read(key: &str, value: &Value) -> Result<(Value, Vec<String>), String> {
        let mut unknown = Vec::new();
        let read = check_definitions(key, value, &mut unknown).map_err(|why| why.to_string())?;
        Ok((read, unknown))
    }

    /// The names are those in the errors of Consul 1.8.7.
    #[test]
    fn unknown_keys_are_named_with_their_path() {
        for (key, value, unknown) in [
            (
                "service",
                json!({"name": "a", "bogus": 1, "x": 2}),
                &["service.bogus", "service.x"][..],
            ),
            ("services", json!([{"name": "a"}, {"prt": 1}]), &["services[1].prt"]),
            ("service", json!({"check": {"tll": "1s"}}), &["service.check.tll"]),
            ("service", json!({"checks": [{"tll": "1s"}]}), &["service.checks[0].tll"]),
            ("check", json!({"port": 1}), &["check.port"]),
        ] {
            assert_eq!(read(key, &value).unwrap().1, unknown, "{value}");
        }
    }

    #[test]
    fn wrong_types_are_refused_with_consuls_errors() {
        let no_list = "source data must be an array or slice, got";
        for (key, value, why) in [
            ("checks", json!("x"), format!("'checks': {no_list} string")),
            ("services", json!({"name": "a"}), format!("'services': {no_list} map")),
            (
                "service",
                json!({"checks": {"ttl": "1s"}}),
                format!("'service.checks': {no_list} map"),
            ),
            ("services", json!([5]), "'services[0]' expected a map, got 'int'".to_owned()),
            ("service", json!([{}, {}]), "'service' expected a map, got 'slice'".to_owned()),
            (
                "service",
                json!({"meta": [{}, {}]}),
                "'service.meta' expected a map, got 'slice'".to_owned(),
            ),
        ] {
            assert_eq!(read(key, &value), Err(why), "{value}");
        }
    }

    /// Consul refuses each of these with the same error.
    #[test]
    fn durations_need_a_unit() {
        for (key, value, place) in [
            ("service", json!({"check": {"interval": 10}}), "service.check.interval"),
            ("service", json!({"checks": [{"ttl": 0}]}), "service.checks[0].ttl"),
            ("services", json!([{"check": {"TTL": 1.5}}]), "services[0].check.TTL"),
            ("check", json!({"Timeout": 5}), "check.Timeout"),
            (
                "checks",
                json!([{"DeregisterCriticalServiceAfter": 7200}]),
                "checks[0].DeregisterCriticalServiceAfter",
            ),
            (
                "service",
                json!({"connect": {"sidecar_service": {"check": {"interval": 10}}}}),
                "service.connect.sidecar_service.check.interval",
            ),
        ] {
            let why = read(key, &value).unwrap_err();
            let wanted = format!("'{place}' expected type 'string', got unconvertible type ");
            assert!(why.starts_with(&wanted), "{why}");
        }
        let why = read("check", &json!({"ttl": "30"})).unwrap_err();
        assert!(why.starts_with("check.ttl: invalid duration \"30\": a unit is missing"), "{why}");
        for taken in ["0", "-30s", "1h30m"] {
            assert!(read("check", &json!({"ttl": taken})).is_ok(), "{taken}");
        }
        // A single HCL block in a sidecar is not wrapped in a list at this point.
        let sidecar = json!({"connect": {"sidecar_service": {"checks": {"ttl": "10s"}}}});
        assert!(read("service", &sidecar).is_ok());
    }

    #[test]
    fn definitions_are_normalized() {
        let service = json!([{"Name": "a", "port": 80.0, "meta": [{"k": "v"}], "tags": null,
            "check": {"ttl": "1s"}, "checks": [{"ttl": "2s"}, null], "enable_tag_override": true}]);
        let read_as = json!([{"Name": "a", "port": 80, "meta": {"k": "v"}, "enable_tag_override": true,
            "checks": [{"ttl": "2s"}, {}, {"ttl": "1s"}]}]);
        assert_eq!(read("service", &service), Ok((read_as, Vec::new())));
        let check = json!([{"ScriptArgs": ["x"], "deregister_critical_service_after": "1m"}]);
        assert_eq!(read("checks", &check), Ok((check.clone(), Vec::new())));
    }

    #[test]
    fn mesh_options_are_converted_to_the_api_form() {
        let configured = json!({"proxy": {"destination_service_id": "a", "config": {"a_b": {"c_d": 1}},
            "upstreams": [{"local_bind_port": 1}]}, "connect": {"native": true, "sidecar_service": {}}});
        let shown = json!({"proxy": {"DestinationServiceID": "a", "Config": {"a_b": {"c_d": 1}},
            "Upstreams": [{"LocalBindPort": 1}]}, "connect": {"Native": true}});
        assert_eq!(read("service", &configured).unwrap().0, json!([shown]));
        let configured =
            json!({"connect": {"sidecar_service": {}}, "weights": {"Passing": 3, "warning": null}});
        let shown = json!({"weights": {"passing": 3, "warning": 1}});
        assert_eq!(read("service", &configured).unwrap().0, json!([shown]));
    }

    #[test]
    fn unregistered_parts_are_named_with_their_service() {
        let messages = unregistered_parts(
            "a.hcl",
            &json!({
                "service": [{"name": "web", "connect": [{"sidecar_service": [{"port": 1}]}]}],
                "Services": [
                    {"Name": "db", "Connect": {"SidecarService": {"Name": "proxy"}}},
                    {"name": "x", "connect": {"native": true, "sidecar_service": null}},
                    {"name": "y", "ports": [{"port": 1}]},
                    {"name": "z", "ports": [{"port": 1}, {"port": 2}]},
                ],
            }),
        );
        let message = |sidecar, service| {
            format!(
                "a.hcl: the sidecar \"{sidecar}\" of service \"{service}\" is not registered, \
                 because there is no service mesh yet"
            )
        };
        let ports = "a.hcl: of the 2 ports of service \"z\", only the default is registered";
        let sidecars = [message("web-sidecar-proxy", "web"), message("proxy", "db")];
        assert_eq!(messages, [&sidecars[..], &[ports.to_owned()]].concat());
    }

    #[test]
    fn the_default_of_several_ports_is_registered() {
        for (ports, port) in [
            (json!([{"name": "a", "port": 1}, {"name": "b", "port": 2, "default": true}]), 2),
            (json!([{"name": "a", "port": 1.0}, {"name": "b", "port": 2}]), 1),
        ] {
            let service = json!({"name": "x", "ports": ports});
            let read_as = json!([{"name": "x", "port": port}]);
            assert_eq!(read("service", &service), Ok((read_as, Vec::new())));
        }
        let (_, unknown) = read("service", &json!({"name": "x", "ports": [{"prot": 1}]})).unwrap();
        assert_eq!(unknown, ["service.ports[0].prot"]);
        assert!(read("service", &json!({"name": "x", "ports": [8080]})).is_err());
        let both = json!({"name": "x", "Port": 1, "ports": [{"port": 1}]});
        let why = "service cannot have both port and ports".to_owned();
        assert_eq!(read("service", &both), Err(why));
    }

    #[test]
    fn single_hcl_blocks_are_wrapped_in_lists() {
        let one = json!({"checks": {"a": 1}, "Watches": {}, "service": {"checks": {}, "check": {}},
            "services": [{"checks": {}}], "ports": {}});
        let listed = json!({"checks": [{"a": 1}], "Watches": [{}],
            "service": {"checks": [{}], "check": {}}, "services": [{"checks": [{}]}], "ports": {}});
        assert_eq!(wrap_blocks_in_lists(one), listed);
        assert_eq!(wrap_blocks_in_lists(listed.clone()), listed);
        assert_eq!(
            wrap_blocks_in_lists(json!({"services": {"checks": {}}})),
            json!({"services": [{"checks": [{}]}]})
        );
    }
}
