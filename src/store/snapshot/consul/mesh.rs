//! Mesh settings of services, reduced to what Consul's API shows.
//!
//! Consul's snapshots contain every field of these settings. Portolan stores the settings as
//! clients see them, so fields that are not set are removed.

use serde_json::Value;

fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Removes fields that are not set, at every level.
pub(super) fn without_unset(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| (name.clone(), without_unset(value)));
            fields.filter(|(_, value)| !is_unset(value)).collect()
        }
        Value::Array(items) => items.iter().map(without_unset).collect(),
        other => other.clone(),
    }
}

/// Proxy settings as Consul's API shows them: some fields are always there, the others only if they
/// are set. The result is empty if no field is set.
pub(super) fn proxy(value: &Value) -> Value {
    let mut shown = without_unset(value);
    let Value::Object(fields) = &mut shown else { return shown };
    if fields.is_empty() {
        return shown;
    }
    if let Some(config) = value.get("Config").filter(|config| !is_unset(config)) {
        fields.insert("Config".to_owned(), config.clone());
    }
    let empty = || Value::Object(serde_json::Map::new());
    for name in ["MeshGateway", "Expose"] {
        fields.entry(name).or_insert_with(empty);
    }
    let whole = value.get("Upstreams").and_then(Value::as_array).into_iter().flatten();
    let upstreams = fields.get_mut("Upstreams").and_then(Value::as_array_mut);
    for (upstream, whole) in upstreams.into_iter().flatten().zip(whole) {
        let Value::Object(upstream) = upstream else { continue };
        upstream.remove("IngressHosts");
        upstream.entry("MeshGateway").or_insert_with(empty);
        for name in ["DestinationType", "DestinationName", "Datacenter", "Config"] {
            upstream.insert(name.to_owned(), whole.get(name).cloned().unwrap_or_default());
        }
    }
    let paths = value.pointer("/Expose/Paths").filter(|paths| !is_unset(paths));
    if let (Some(Value::Object(expose)), Some(paths)) = (fields.get_mut("Expose"), paths) {
        expose.insert("Paths".to_owned(), paths.clone());
    }
    shown
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn proxy_settings_are_those_that_consul_shows() {
        let stored = json!({"Config": {"a": 0}, "DestinationServiceName": "web",
            "DestinationServiceID": "", "Expose": {"Checks": false, "Paths": null},
            "LocalServicePort": 81, "MeshGateway": {"Mode": ""}, "Upstreams": [{"Config": null,
            "Datacenter": "", "DestinationName": "db", "DestinationType": "", "IngressHosts": null,
            "LocalBindPort": 9001, "MeshGateway": {"Mode": "local"}}]});
        let shown = json!({"DestinationServiceName": "web", "LocalServicePort": 81,
            "Config": {"a": 0}, "MeshGateway": {}, "Expose": {}, "Upstreams": [{"Config": null,
            "Datacenter": "", "DestinationName": "db", "DestinationType": "",
            "LocalBindPort": 9001, "MeshGateway": {"Mode": "local"}}]});
        assert_eq!(proxy(&stored), shown);
        assert_eq!(proxy(&json!({"Config": null, "Expose": {"Checks": false}})), json!({}));
    }
}
