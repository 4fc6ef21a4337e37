//! Decodes services and checks from request bodies in the catalog's format.
//!
//! The agent's API and configuration files use other field names for services and checks, so they
//! have their own decoders. Consul's snapshots use the catalog's names, so the import of a snapshot
//! uses this module.

use base::go_format::{GoError, millis, parse_duration_nanos};
use base::go_json::Fields;
use base::model::{Check, CheckDefinition, CheckKind, CheckStatus, Service, Weights};
use serde_json::Value;

use super::error::DefinitionError;
use super::service::common_fields;

/// The format of the catalog records in a request body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordFormat {
    /// `/v1/catalog/register`, and Consul's snapshots.
    Registration,
    /// `/v1/txn`. This format ignores namespaces, and has a second field for each duration, such as
    /// `IntervalDuration`.
    Transaction,
}

impl RecordFormat {
    /// Fields that only this format accepts. They have no effect.
    fn ignored(self) -> &'static [&'static str] {
        match self {
            Self::Registration => &[],
            Self::Transaction => &["Namespace"],
        }
    }
}

/// Decodes a service.
pub fn decode_service(value: &Value, format: RecordFormat) -> Result<Service, DefinitionError> {
    let mut fields = Fields::plain(value, "structs.NodeService")?;
    let id = fields.string("ID")?;
    let name = fields.string("Service")?;
    let service = common_fields(&mut fields, id, name, decode_weights)?;

    fields.ignore(format.ignored());
    fields.refuse_places(&["Partition", "PeerName"])?;
    fields.ignore(&["SocketPath", "Locality"]);
    fields.ignore(&["CreateIndex", "ModifyIndex", "Datacenter", "ContentHash"]);
    fields.finish()?;
    Ok(service)
}

/// Decodes weights. Unlike the agent's API, the catalog replaces invalid weights by the defaults.
fn decode_weights(value: Option<&Value>) -> Result<Weights, DefinitionError> {
    match super::weights(value) {
        Ok(weights) => Ok(weights.unwrap_or_default()),
        Err(DefinitionError::Invalid(_)) => Ok(Weights::default()),
        Err(error) => Err(error),
    }
}

/// Decodes a check. If the check doesn't name its node, it belongs to `node`. Any status is
/// accepted.
pub fn decode_check(value: &Value, node: &str, format: RecordFormat) -> Result<Check, GoError> {
    let mut fields = Fields::plain(value, "structs.HealthCheck")?;
    let id = fields.string("CheckID")?;
    let name = fields.string("Name")?;
    let named = fields.string("Node")?;
    let definition = decode_check_definition(&mut fields, format)?;
    let kind = check_kind(&fields.string("Type")?, &definition);
    let session_name = match fields.take("Definition") {
        Some(value) if kind == CheckKind::Session => {
            Some(Fields::plain(value, "structs.HealthCheckDefinition")?.string("SessionName")?)
        }
        _ => None,
    };

    let mut check = Check {
        node: if named.is_empty() { node.to_owned() } else { named },
        id: if id.is_empty() { name.clone() } else { id },
        name,
        status: CheckStatus::from_word(&fields.string("Status")?),
        notes: fields.string("Notes")?,
        output: fields.string("Output")?,
        service_id: fields.string("ServiceID")?,
        service_name: fields.string("ServiceName")?,
        service_tags: fields.strings("ServiceTags")?.unwrap_or_default(),
        kind,
        definition,
        ..Check::default()
    };
    if let Some(name) = session_name {
        check.follow_session(name);
    }

    fields.ignore(format.ignored());
    fields.refuse_places(&["Partition", "PeerName"])?;
    fields.ignore(&["ExposedPort", "CreateIndex", "ModifyIndex"]);
    fields.finish()?;
    Ok(check)
}

fn check_kind(name: &str, definition: &CheckDefinition) -> CheckKind {
    match name {
        "ttl" => CheckKind::Ttl,
        "http" => CheckKind::Http,
        "tcp" => CheckKind::Tcp,
        "maintenance" => CheckKind::Maintenance,
        "script" => CheckKind::Script,
        "docker" => CheckKind::Docker,
        "udp" => CheckKind::Udp,
        "grpc" => CheckKind::Grpc,
        "h2ping" => CheckKind::H2ping,
        "alias" => CheckKind::Alias,
        "session" => CheckKind::Session,
        _ if !definition.http.is_empty() => CheckKind::Http,
        _ if !definition.tcp.is_empty() => CheckKind::Tcp,
        _ if definition.ttl_ms > 0 => CheckKind::Ttl,
        _ => CheckKind::None,
    }
}

fn decode_check_definition(
    outer: &mut Fields<'_>,
    format: RecordFormat,
) -> Result<CheckDefinition, GoError> {
    // Later versions of Consul also show the interval and the timeout next to the field
    // `Definition`, and clients send them in the same form.
    let mut outside = |name: &str| match outer.take(name) {
        Some(Value::String(text)) if !text.is_empty() => parse_duration_nanos(text).map(millis),
        _ => Ok(0),
    };
    let (interval, timeout) = (outside("Interval")?, outside("Timeout")?);
    let without_target =
        CheckDefinition { interval_ms: interval, timeout_ms: timeout, ..Default::default() };
    let Some(value) = outer.take("Definition") else { return Ok(without_target) };
    let mut fields = Fields::plain(value, "structs.HealthCheckDefinition")?;
    let mut millis_or = |name: &str, default: u64| -> Result<u64, GoError> {
        let mut found = millis(fields.duration_nanos(name)?);
        if format == RecordFormat::Transaction {
            let nanos = fields.duration_nanos(&format!("{name}Duration"))?;
            found = if nanos > 0 { millis(nanos) } else { found };
        }
        Ok(if found == 0 { default } else { found })
    };
    let interval_ms = millis_or("Interval", interval)?;
    let timeout_ms = millis_or("Timeout", timeout)?;
    let ttl_ms = millis_or("TTL", 0)?;
    let deregister_after_ms = millis_or("DeregisterCriticalServiceAfter", 0)?;
    Ok(CheckDefinition {
        http: fields.string("HTTP")?,
        method: fields.string("Method")?,
        header: super::header(fields.take("Header"))?,
        body: fields.string("Body")?,
        tls_skip_verify: fields.boolean("TLSSkipVerify")?,
        tcp: fields.string("TCP")?,
        interval_ms,
        timeout_ms,
        ttl_ms,
        deregister_after_ms,
    })
}
