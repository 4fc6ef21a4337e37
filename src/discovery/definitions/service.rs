//! Decodes and validates definitions of services. The agent's API and configuration files have the
//! same fields. Source: Consul HTTP API, "Register Service".

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent::CheckSpec;
use base::go_format::{GoError, quoted};
use base::go_json::{Fields, mismatch};
use base::limits::{META_KEY_BYTES_MAX, META_PAIRS_MAX, META_VALUE_BYTES_MAX, NAME_BYTES_MAX};
use base::model::{Service, ServiceAddress, Weights};
use serde_json::Value;

use super::check::{self};
use super::error::{DefinitionError, invalid};

/// Fields of later versions of Consul that are accepted without effect.
const IGNORED: [&str; 3] = ["Partition", "SocketPath", "Locality"];

/// Decodes the definition of a service and its checks in a configuration file.
///
/// Names of fields match without regard to case and underscores. The checks are marked as coming
/// from a file. The service's `node`, `create` and `modify` are not set. If the id or name of a
/// check is empty, the agent chooses one.
///
/// Source: Consul HTTP API, "Register Service".
pub fn service_in_file(value: &Value) -> Result<(Service, Vec<CheckSpec>), DefinitionError> {
    let (service, mut checks) = service(value)?;
    for check in &mut checks {
        check.from_file = true;
    }
    Ok((service, checks))
}

/// Decodes the definition of a service and its checks in a request to the agent's API.
pub fn service(value: &Value) -> Result<(Service, Vec<CheckSpec>), DefinitionError> {
    let mut fields = Fields::of(value, "structs.ServiceDefinition")?;
    let name = fields.string("Name")?;
    let id = fields.string("ID")?;
    let service =
        common_fields(&mut fields, id, name, |value| Ok(weights(value)?.unwrap_or_default()))?;

    let one = fields.take("Check").filter(|check| !check::is_empty(check));
    let many = fields.list("Checks")?;
    fields.string("Token")?; // not needed: a host registers with its own rights
    fields.ignore(&IGNORED);
    fields.finish()?;

    let service = complete_service(service)?;
    let mut checks = Vec::new();
    for value in one.into_iter().chain(many) {
        checks.push(check::decode(value)?.of_service()?);
    }
    Ok((service, checks))
}

/// Decodes the fields of a service that the agent's format shares with the catalog's. The formats differ in the
/// field for the name, and in what they do with invalid weights.
pub(super) fn common_fields(
    fields: &mut Fields<'_>,
    id: String,
    name: String,
    decode_weights: fn(Option<&Value>) -> Result<Weights, DefinitionError>,
) -> Result<Service, DefinitionError> {
    let service = Service {
        id: if id.is_empty() { name.clone() } else { id },
        name,
        tags: fields.strings("Tags")?.unwrap_or_default(),
        address: fields.string("Address")?,
        tagged_addresses: addresses(fields.take("TaggedAddresses"))?,
        meta: fields.string_map("Meta")?,
        port: port(fields.integer("Port")?)?,
        weights: decode_weights(fields.take("Weights"))?,
        enable_tag_override: fields.boolean("EnableTagOverride")?,
        kind: fields.string("Kind")?,
        ..Service::default()
    };
    Ok(with_mesh(service, fields.take("Proxy"), fields.take("Connect"))?)
}

/// Applies the rules to a service, and adds what follows from its fields.
pub fn complete_service(service: Service) -> Result<Service, DefinitionError> {
    validate(&service)?;
    Ok(with_address_families(service))
}

/// Decodes tagged addresses.
pub fn addresses(
    value: Option<&Value>,
) -> Result<BTreeMap<String, ServiceAddress>, DefinitionError> {
    let mut found = BTreeMap::new();
    let Some(value) = value else { return Ok(found) };
    let wrong = || mismatch(value, "TaggedAddresses", "map[string]structs.ServiceAddress");
    for (tag, value) in value.as_object().ok_or_else(wrong)? {
        let mut fields = Fields::of(value, "structs.ServiceAddress")?;
        let address = fields.string("Address")?;
        let port = port(fields.integer("Port")?)?;
        fields.finish()?;
        found.insert(tag.clone(), ServiceAddress { address, port });
    }
    Ok(found)
}

/// Validates a port. Returns 0 if `number` is `None`.
pub fn port(number: Option<i64>) -> Result<u16, DefinitionError> {
    let number = number.unwrap_or(0);
    u16::try_from(number)
        .ok()
        .ok_or_else(|| invalid(format!("Invalid service port {number}: must be 0 to 65535")))
}

/// Decodes and validates weights. Returns `None` if `value` is `None`.
pub fn weights(value: Option<&Value>) -> Result<Option<Weights>, DefinitionError> {
    let Some(value) = value else { return Ok(None) };
    let mut fields = Fields::of(value, "structs.Weights")?;
    let passing = fields.integer("Passing")?.unwrap_or(0);
    let warning = fields.integer("Warning")?.unwrap_or(0);
    fields.finish()?;
    if passing < 1 {
        return Err(invalid("Invalid Weights: Passing must be greater than 0"));
    }
    if warning < 0 {
        return Err(invalid("Invalid Weights: Warning must be greater or equal than 0"));
    }
    match (u16::try_from(passing), u16::try_from(warning)) {
        (Ok(passing), Ok(warning)) => Ok(Some(Weights { passing, warning })),
        (Err(_), _) | (_, Err(_)) => {
            Err(invalid("Invalid Weights: DNS Weight must be between 0 and 65535"))
        }
    }
}

/// Adds the service's mesh settings.
pub fn with_mesh(
    mut service: Service,
    proxy: Option<&Value>,
    connect: Option<&Value>,
) -> Result<Service, GoError> {
    service.connect_service = lets_in_to(&service, proxy, connect)?;
    (service.proxy, service.connect) = (to_text(proxy), to_text(connect));
    Ok(service)
}

/// Returns the name of the service for which an instance accepts mesh traffic: the destination
/// service of a proxy, or the instance's own service if it speaks the mesh's protocol itself. The
/// name is empty if the instance accepts no mesh traffic.
fn lets_in_to(
    service: &Service,
    proxy: Option<&Value>,
    connect: Option<&Value>,
) -> Result<String, GoError> {
    if service.kind == "connect-proxy" {
        let Some(proxy) = proxy else { return Ok(String::new()) };
        return Fields::of(proxy, "structs.ConnectProxyConfig")?.string("DestinationServiceName");
    }
    let native = match connect {
        Some(connect) => Fields::of(connect, "structs.ServiceConnect")?.boolean("Native")?,
        None => false,
    };
    Ok(if native { service.name.clone() } else { String::new() })
}

/// Converts settings to JSON text for the store. The text is empty if there are no settings.
fn to_text(value: Option<&Value>) -> String {
    match value {
        None => String::new(),
        Some(Value::Object(map)) if map.is_empty() => String::new(),
        Some(value) => value.to_string(),
    }
}

/// Applies Consul's rules in Consul's order.
fn validate(service: &Service) -> Result<(), DefinitionError> {
    if service.name.is_empty() {
        return Err(invalid("Missing service name"));
    }
    if service.kind == "connect-proxy" && service.connect_service.trim().is_empty() {
        return Err(invalid(
            "1 error occurred:\n\t* Proxy.DestinationServiceName must be non-empty for Connect \
             proxy services\n\n",
        ));
    }
    for name in [&service.name, &service.id] {
        if name.len() > NAME_BYTES_MAX {
            let length = name.len();
            return Err(invalid(format!(
                "service name or id of {length} bytes is too long, at most {NAME_BYTES_MAX}"
            )));
        }
    }
    if is_any_address(&service.address) {
        return Err(invalid("Invalid service address"));
    }
    service_metadata(&service.meta).map_err(|text| invalid(format!("Invalid Service Meta: {text}")))
}

/// Checks a service's metadata against Consul's limits and reserved keys. The error is Consul's
/// text.
pub fn service_metadata(meta: &BTreeMap<String, String>) -> Result<(), DefinitionError> {
    metadata(meta)?;
    match meta.iter().find(|(key, _)| key.starts_with("consul-")) {
        None => Ok(()),
        Some((key, value)) => {
            let why = "Key prefix 'consul-' is reserved for internal use";
            Err(invalid(format!("Couldn't load metadata pair ('{key}', '{value}'): {why}")))
        }
    }
}

/// Whether this address stands for all interfaces: `0.0.0.0` or `::`.
pub fn is_any_address(address: &str) -> bool {
    let bare = address.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    bare.unwrap_or(address).parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}

/// Checks metadata against Consul's limits, but not for reserved keys. The error is Consul's text.
pub fn metadata(meta: &BTreeMap<String, String>) -> Result<(), DefinitionError> {
    if meta.len() > META_PAIRS_MAX {
        return Err(invalid(format!(
            "Node metadata cannot contain more than {META_PAIRS_MAX} key/value pairs"
        )));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    for (key, value) in meta {
        let why = if key.is_empty() {
            "Key cannot be blank".to_owned()
        } else if !key.bytes().all(is_allowed) {
            "Key contains invalid characters".to_owned()
        } else if key.len() > META_KEY_BYTES_MAX {
            format!("Key is too long (limit: {META_KEY_BYTES_MAX} characters)")
        } else if value.len() > META_VALUE_BYTES_MAX {
            format!("Value is too long (limit: {META_VALUE_BYTES_MAX} characters)")
        } else {
            continue;
        };
        return Err(invalid(format!("Couldn't load metadata pair ('{key}', '{value}'): {why}")));
    }
    Ok(())
}

/// Adds the tagged addresses such as `lan_ipv4` that Consul adds if the service's address is an IP
/// address.
fn with_address_families(mut service: Service) -> Service {
    let tags = match service.address.parse::<IpAddr>() {
        Ok(IpAddr::V4(_)) => ["lan_ipv4", "wan_ipv4"],
        Ok(IpAddr::V6(_)) => ["lan_ipv6", "wan_ipv6"],
        Err(_) => return service,
    };
    for tag in tags {
        let own = ServiceAddress { address: service.address.clone(), port: service.port };
        service.tagged_addresses.entry(tag.to_owned()).or_insert(own);
    }
    service
}

/// Consul's error for a check whose service is not registered at this agent.
pub fn no_such_service(id: &str) -> String {
    format!("ServiceID {} does not exist", quoted(id))
}

#[cfg(test)]
mod tests {
    use base::model::{CheckKind, CheckStatus};
    use serde_json::json;

    use super::*;

    fn parse_service(value: &Value) -> Result<(Service, Vec<CheckSpec>), String> {
        service_in_file(value).map_err(DefinitionError::into_text)
    }

    #[test]
    fn all_fields_are_decoded() {
        let (service, checks) = parse_service(&json!({
            "Name": "web", "tags": ["a", "B"], "PORT": 80, "Address": "10.0.0.1",
            "Meta": {"x": "y"}, "enable_tag_override": true,
            "tagged_addresses": {"lan": {"address": "1.2.3.4", "port": 8}},
            "Check": {"TTL": "30s", "Notes": "n"},
            "Checks": [
                {"HTTP": "http://127.0.0.1:1/x", "Interval": "10s", "Timeout": "1s",
                 "Header": {"X": ["y"]}, "Method": "POST",
                 "DeregisterCriticalServiceAfter": "1m"},
                {"TCP": "127.0.0.1:1", "interval": "5s", "Status": "warning"},
            ],
        }))
        .unwrap();
        assert_eq!((service.id.as_str(), service.port), ("web", 80));
        assert!(service.enable_tag_override);
        let purposes: Vec<_> = service.tagged_addresses.keys().map(String::as_str).collect();
        assert_eq!(purposes, ["lan", "lan_ipv4", "wan_ipv4"]);
        let kinds: Vec<_> = checks.iter().map(|spec| spec.check.kind).collect();
        assert_eq!(kinds, [CheckKind::Ttl, CheckKind::Http, CheckKind::Tcp]);
        assert_eq!(checks[0].check.definition.ttl_ms, 30_000);
        assert_eq!(checks[1].check.definition.deregister_after_ms, 60_000);
        assert_eq!(checks[1].check.definition.header["X"], ["y"]);
        assert_eq!(checks[2].check.status, CheckStatus::Warning);
    }

    #[test]
    fn an_empty_check_is_ignored() {
        let (_, checks) = parse_service(&json!({"Name": "x", "Check": {}})).unwrap();
        assert!(checks.is_empty());
    }

    #[test]
    fn invalid_services_have_consuls_texts() {
        let long = "a".repeat(129);
        let pairs: serde_json::Map<_, _> = (0..65).map(|n| (format!("k{n}"), json!(""))).collect();
        for (value, want) in [
            (json!({}), "Missing service name"),
            (json!({"Name": "x", "Bogus": 1}), "json: unknown field \"Bogus\""),
            (json!({"Name": "x", "Address": "0.0.0.0"}), "Invalid service address"),
            (json!({"Name": "x", "Address": "::"}), "Invalid service address"),
            (
                json!({"Name": "x", "Weights": {"Passing": 0, "Warning": 1}}),
                "Invalid Weights: Passing must be greater than 0",
            ),
            (
                json!({"Name": "x", "Weights": {"Passing": 65536, "Warning": 1}}),
                "Invalid Weights: DNS Weight must be between 0 and 65535",
            ),
            (
                json!({"Name": "x", "Weights": {"Passing": 2, "Warning": -1}}),
                "Invalid Weights: Warning must be greater or equal than 0",
            ),
            (
                json!({"Name": "x", "Meta": {"a b": "1"}}),
                "Invalid Service Meta: Couldn't load metadata pair ('a b', '1'): Key contains \
                 invalid characters",
            ),
            (
                json!({"Name": "x", "Meta": {"consul-x": "1"}}),
                "Invalid Service Meta: Couldn't load metadata pair ('consul-x', '1'): Key prefix \
                 'consul-' is reserved for internal use",
            ),
            (
                json!({"Name": "x", "Meta": pairs}),
                "Invalid Service Meta: Node metadata cannot contain more than 64 key/value pairs",
            ),
            (json!({"Name": "x", "Port": 70000}), "Invalid service port 70000: must be 0 to 65535"),
        ] {
            assert_eq!(parse_service(&value).unwrap_err(), want, "{value}");
        }
        let text = parse_service(&json!({"Name": "x", "Meta": {long: ""}})).unwrap_err();
        assert!(text.ends_with("Key is too long (limit: 128 characters)"), "{text}");
    }
}
