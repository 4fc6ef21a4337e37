//! Registers and deregisters records in the catalog directly, without the agent of their node.

use base::go_format::GoError;
use base::limits::NAME_BYTES_MAX;
use base::model::{AGENT_CHECK, Answer, Check, Command, Deregistration, Node, Query, Registration};
use definitions::{DefinitionError, RecordFormat, decode_check, decode_service};
use serde_json::Value;

use super::discovery::read_now;
use super::record::{validate_metadata, validate_node_id};
use crate::call::{Call, Outcome, Output, wrong_answer};
use crate::error::Failure;
use crate::head::NO_NAMESPACES;
use crate::json::Fields;

/// `PUT /v1/catalog/register`. A datacenter in the body takes precedence over `?dc=`.
pub(crate) async fn register(mut call: Call) -> Outcome {
    let value = call.json_body().await?;
    let (mut registration, datacenter) = registration(&value, call.datacenter())?;
    call.move_to(&datacenter)?;
    call.datacenter().clone_into(&mut registration.node.datacenter);
    let has_records = registration.service.is_some() || !registration.checks.is_empty();
    let node = registration.node.name.clone();
    let owned = has_records && has_agent(&call, &node).await?;
    let written = call.write(Command::Register(Box::new(registration))).await?;
    let output = call.flag(true).written(written.index);
    Ok(if owned { with_warning(output, &node) } else { output })
}

/// `PUT /v1/catalog/deregister`: answers `true` even if the record doesn't exist.
pub(crate) async fn deregister(mut call: Call) -> Outcome {
    let value = call.json_body().await?;
    let (removal, datacenter) = deregistration(&value)?;
    call.move_to(&datacenter)?;
    if removal.node.is_empty() {
        return Err(Failure::internal("Must provide node"));
    }
    let node = removal.node.clone();
    let owned = has_agent(&call, &node).await?;
    let written = call.write(Command::Deregister(removal)).await?;
    let output = call.flag(true).written(written.index);
    Ok(if owned { with_warning(output, &node) } else { output })
}

/// Whether a node has an agent. An agent changes its node's records in the catalog until they are
/// equal to its local registrations, so it undoes what other clients write.
async fn has_agent(call: &Call, node: &str) -> Result<bool, Failure> {
    if call.is_remote() {
        return Ok(false); // a warning is not worth a second round trip
    }
    let found = read_now(call, Query::NodeChecks(node.to_owned())).await?;
    let Answer::Checks(checks) = &*found.answer else { wrong_answer() };
    Ok(checks.iter().any(|check| check.id == AGENT_CHECK))
}

/// Warns the caller that the node's agent will undo the write.
fn with_warning(output: Output, node: &str) -> Output {
    let node: String = node.escape_default().collect();
    let text = format!("node \"{node}\" has an agent, which will undo this at its next sync");
    output.warning(&text)
}

/// Decodes and validates the body of a registration. Also returns the data center in the body,
/// which may be empty. `own` is the data center of the request.
pub(crate) fn registration(value: &Value, own: &str) -> Result<(Registration, String), Failure> {
    let mut fields = Fields::plain(value, "structs.RegisterRequest").map_err(decode_failure)?;
    let datacenter = fields.string("Datacenter").map_err(decode_failure)?;
    let node = Node {
        id: fields.string("ID").map_err(decode_failure)?.to_lowercase(),
        name: fields.string("Node").map_err(decode_failure)?,
        address: fields.string("Address").map_err(decode_failure)?,
        datacenter: own.to_owned(),
        tagged_addresses: fields.string_map("TaggedAddresses").map_err(decode_failure)?,
        meta: fields.string_map("NodeMeta").map_err(decode_failure)?,
        ..Node::default()
    };
    let skip_node_update = fields.boolean("SkipNodeUpdate").map_err(decode_failure)?;
    let format = RecordFormat::Registration;
    let service = fields.take("Service").map(|value| decode_service(value, format));
    let service = service.transpose().map_err(definition_failure)?;
    let one = fields.take("Check");
    let many = fields.list("Checks").map_err(decode_failure)?;
    let checks = one.into_iter().chain(many).map(|value| decode_check(value, &node.name, format));
    let checks: Vec<Check> = checks.collect::<Result<_, _>>().map_err(decode_failure)?;
    fields.string("Token").map_err(decode_failure)?; // as in Consul, only the request has a token
    for index in ["CreateIndex", "ModifyIndex"] {
        fields.unsigned(index).map_err(decode_failure)?; // without effect: the store assigns them
    }
    // py-consul repeats its token in `WriteRequest`.
    fields.ignore(&["Locality", "WriteRequest"]);
    fields.refuse_places(&["Partition", "PeerName"]).map_err(decode_failure)?;
    fields.finish().map_err(decode_failure)?;
    let registration = Registration { node, skip_node_update, service, checks };
    validate(&registration).map_err(Failure::internal)?;
    Ok((registration, datacenter))
}

/// Decodes the body of a deregistration. Also returns the data center in the body, which may be
/// empty.
pub(crate) fn deregistration(value: &Value) -> Result<(Deregistration, String), Failure> {
    let mut fields = Fields::plain(value, "structs.DeregisterRequest").map_err(decode_failure)?;
    let filled = |text: String| Some(text).filter(|text| !text.is_empty());
    let datacenter = fields.string("Datacenter").map_err(decode_failure)?;
    let removal = Deregistration {
        node: fields.string("Node").map_err(decode_failure)?,
        service: filled(fields.string("ServiceID").map_err(decode_failure)?),
        check: filled(fields.string("CheckID").map_err(decode_failure)?),
    };
    for name in ["Address", "Token"] {
        fields.string(name).map_err(decode_failure)?; // without effect
    }
    fields.ignore(&["WriteRequest"]);
    fields.refuse_places(&["Partition", "PeerName"]).map_err(decode_failure)?;
    fields.finish().map_err(decode_failure)?;
    Ok((removal, datacenter))
}

/// The answer to a body that can't be decoded. If the body has a namespace, Consul's explanation is
/// added.
fn decode_failure(error: GoError) -> Failure {
    match error {
        GoError::UnknownField(ref name) if name == "Namespace" => {
            Failure::decode(format!("{error} - {NO_NAMESPACES}"))
        }
        other => Failure::decode(other),
    }
}

fn definition_failure(error: DefinitionError) -> Failure {
    match error {
        DefinitionError::Decode(text) => decode_failure(text),
        DefinitionError::Invalid(text) => Failure::bad(text),
    }
}

/// Applies Consul's rules in Consul's order. Errors are Consul's texts.
fn validate(registration: &Registration) -> Result<(), String> {
    let node = &registration.node;
    if node.name.is_empty() {
        return Err("Must provide node".to_owned());
    }
    if node.address.is_empty() && !registration.skip_node_update {
        return Err("Must provide address if SkipNodeUpdate is not set".to_owned());
    }
    if !node.id.is_empty() {
        validate_node_id(&node.id).map_err(|error| error.to_string())?;
    }
    let mut names = vec![&node.name];
    if let Some(service) = &registration.service {
        if service.name.is_empty() && !service.id.is_empty() {
            return Err("Must provide service name with ID".to_owned());
        }
        if service.name.is_empty() {
            return Err("failed inserting service: Must provide service name".to_owned());
        }
        if definitions::is_any_address(&service.address) {
            return Err("Invalid service address".to_owned());
        }
        validate_metadata(service, &node.name)
            .map_err(|text| format!("failed inserting service: {text}"))?;
        names.extend([&service.name, &service.id]);
    }
    for check in &registration.checks {
        if check.id.is_empty() {
            return Err(format!(
                "failed inserting check: Must provide check id or name on node \"{}\"",
                node.name
            ));
        }
        if check.node != node.name {
            let (own, other) = (&node.name, &check.node);
            return Err(format!("check node \"{other}\" does not match node \"{own}\""));
        }
        names.extend([&check.name, &check.id]);
    }
    match names.iter().find(|name| name.len() > NAME_BYTES_MAX) {
        Some(name) => {
            Err(format!("a name of {} bytes is too long, at most {NAME_BYTES_MAX}", name.len()))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use base::model::{CheckKind, CheckStatus};
    use serde_json::json;

    use super::*;

    fn parse(value: &Value) -> Result<Registration, (u16, String)> {
        registration(value, "dc1")
            .map(|(registration, _)| registration)
            .map_err(|failure| (failure.status.as_u16(), failure.text.into_owned()))
    }

    #[test]
    fn a_registration_has_node_service_and_checks() {
        let found = parse(&json!({
            "Node": "n2", "Address": "1.2.3.4", "NodeMeta": {"a": "b"},
            "Service": {"Service": "db", "Tags": ["X"], "Port": 5, "Weights": {"Passing": 0}},
            "Check": {"Name": "c", "Status": "weird", "Definition": {
                "HTTP": "http://x", "Interval": "10s", "Timeout": "2s",
                "DeregisterCriticalServiceAfter": "1m", "Header": {"a": ["b"]}}},
            "Checks": [{"CheckID": "c2", "ServiceID": "db"}],
        }))
        .unwrap();
        let service = found.service.unwrap();
        assert_eq!((service.id.as_str(), service.port), ("db", 5));
        assert_eq!(service.weights, base::model::Weights::default());
        assert_eq!(found.checks[0].status, CheckStatus::Other("weird".into()));
        assert_eq!((found.checks[0].id.as_str(), found.checks[0].kind), ("c", CheckKind::Http));
        assert_eq!(found.checks[0].definition.deregister_after_ms, 60_000);
        assert_eq!(
            (found.checks[1].node.as_str(), found.checks[1].service_id.as_str()),
            ("n2", "db")
        );
        assert_eq!(found.checks[1].status, CheckStatus::Critical);
    }

    #[test]
    fn bad_registrations_have_consuls_texts() {
        for (value, want) in [
            (json!({"Address": "x"}), (500, "Must provide node")),
            (json!({"Node": "n"}), (500, "Must provide address if SkipNodeUpdate is not set")),
            (
                json!({"Node": "n", "Address": "x", "ID": "zz"}),
                (500, "Bad node ID: uuid string is wrong length"),
            ),
            (
                json!({"Node": "n", "Address": "x",
                       "ID": "11111111-1111-1111-1111-1111111111zz"}),
                (500, "Bad node ID: encoding/hex: invalid byte: U+007A 'z'"),
            ),
            (
                json!({"Node": "n", "Address": "x", "Service": {"ID": "y"}}),
                (500, "Must provide service name with ID"),
            ),
            (
                json!({"Node": "n", "Address": "x", "Service": {"Service": "s", "Meta": {"a b": "1"}}}),
                (
                    500,
                    "failed inserting service: Invalid Service Meta for node n and serviceID s: \
                     Couldn't load metadata pair ('a b', '1'): Key contains invalid characters",
                ),
            ),
            (
                json!({"Node": "n", "Address": "x", "Service": {"Namespace": ""}}),
                (
                    400,
                    "Request decode failed: json: unknown field \"Namespace\" - Namespaces are a \
                     Consul Enterprise feature",
                ),
            ),
            (
                json!({"Node": "n", "Address": "x", "node_meta": {}}),
                (400, "Request decode failed: json: unknown field \"node_meta\""),
            ),
            (
                json!({"Node": "n", "Address": "x", "Bogus": 1}),
                (400, "Request decode failed: json: unknown field \"Bogus\""),
            ),
        ] {
            assert_eq!(parse(&value).unwrap_err(), (want.0, want.1.to_owned()), "{value}");
        }
        assert!(parse(&json!({"Node": "n", "SkipNodeUpdate": true})).is_ok());
    }
}
