//! Decodes the operations of a transaction and validates them.
//!
//! An invalid operation fails in one of two ways, as in Consul. Some errors are found before the
//! transaction begins. Then the transaction doesn't begin, and only errors of this kind are
//! reported. Other errors are found while the transaction runs, and are reported together with the
//! errors of all other operations. In both cases nothing is changed.

use axum::http::StatusCode;
use base::go_format::quoted;
use base::limits::{NAME_BYTES_MAX, TXN_OPS_MAX};
use base::model::{Check, Index, KvOp, KvVerb, Node, RecordVerb, Service, TxnOp};
use bytes::Bytes;
use definitions::{DefinitionError, RecordFormat, decode_check, decode_service};
use serde_json::Value;

use crate::catalog::{validate_metadata, validate_node_id};
use crate::error::{Failure, lock_not_held};
use crate::json::Fields;
use crate::session::parse_id;
use crate::wire::TxnErrorJson;
use crate::{go_base64, json, kv};

/// The operations of a body.
pub(crate) struct Operations {
    /// The valid operations.
    pub ops: Vec<TxnOp>,
    /// Errors that make the whole transaction fail before it begins.
    pub errors: Vec<TxnErrorJson>,
    /// Whether no operation writes.
    pub only_reads: bool,
}

/// Decodes and validates a body. `value_max` is the maximum length of a key's value in bytes.
/// `datacenter` is used for nodes that don't name a data center.
pub(crate) fn operations(
    value: &Value,
    value_max: usize,
    datacenter: &str,
) -> Result<Operations, Failure> {
    let list = match value {
        Value::Array(list) => list.as_slice(),
        Value::Null => &[],
        other => return Err(parse_failure(&json::wrong_value(other, "api.TxnOps").to_string())),
    };
    if list.len() > TXN_OPS_MAX {
        let text =
            format!("Transaction contains too many operations ({} > {TXN_OPS_MAX})", list.len());
        return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    let mut found =
        Operations { ops: Vec::with_capacity(list.len()), errors: Vec::new(), only_reads: true };
    for (at, value) in list.iter().enumerate() {
        let Some(operation) = decode(value, datacenter).map_err(|text| parse_failure(&text))?
        else {
            continue;
        };
        operation.check_sizes(value_max)?;
        found.only_reads &= !operation.writes();
        match operation.validated() {
            Ok(op) => found.ops.push(op),
            Err(what) => found.errors.push(TxnErrorJson { op_index: at, what }),
        }
    }
    Ok(found)
}

pub(super) fn parse_failure(text: &str) -> Failure {
    Failure::bad(format!("Failed to parse body: {text}"))
}

/// An operation as decoded from the body, not validated yet.
enum Operation {
    Kv(KvOperation),
    Node { verb: String, node: Node, index: Index },
    Service { verb: String, service: Service, index: Index },
    Check { verb: String, check: Check, index: Index },
}

struct KvOperation {
    verb: String,
    key: String,
    value: Bytes,
    flags: u64,
    index: Index,
    session: String,
}

/// Decodes one operation. Returns `None` if the operation is empty. If it has several of the fields
/// `KV`, `Node`, `Service` and `Check`, only the first in this order is used.
fn decode(value: &Value, datacenter: &str) -> Result<Option<Operation>, String> {
    let mut outer = Fields::plain(value, "api.TxnOp")?;
    let (kv, node) = (outer.take("KV"), outer.take("Node"));
    let (service, check) = (outer.take("Service"), outer.take("Check"));
    outer.finish()?;
    let kv = kv.map(decode_kv).transpose()?;
    let node = node.map(|value| decode_node(value, datacenter)).transpose()?;
    let service = service.map(decode_service_operation).transpose()?;
    let check = check.map(decode_check_operation).transpose()?;
    Ok(kv.or(node).or(service).or(check))
}

fn decode_kv(value: &Value) -> Result<Operation, String> {
    let mut fields = Fields::plain(value, "api.KVTxnOp")?;
    let operation = KvOperation {
        verb: fields.string("Verb")?,
        key: fields.string("Key")?,
        value: go_base64::decode(&fields.string("Value")?)?,
        flags: fields.unsigned("Flags")?,
        index: Index(fields.unsigned("Index")?),
        session: fields.string("Session")?,
    };
    fields.ignore(&["Namespace"]);
    fields.refuse_places(&["Partition"])?;
    fields.finish()?;
    Ok(Operation::Kv(operation))
}

fn decode_node(value: &Value, datacenter: &str) -> Result<Operation, String> {
    let mut outer = Fields::plain(value, "api.NodeTxnOp")?;
    let verb = outer.string("Verb")?;
    let inner = outer.take("Node").unwrap_or(&Value::Null);
    outer.finish()?;
    let mut fields = Fields::plain(inner, "api.Node")?;
    let named = fields.string("Datacenter")?;
    let node = Node {
        id: fields.string("ID")?.to_lowercase(),
        name: fields.string("Node")?,
        address: fields.string("Address")?,
        datacenter: if named.is_empty() { datacenter.to_owned() } else { named },
        tagged_addresses: fields.string_map("TaggedAddresses")?,
        meta: fields.string_map("Meta")?,
        ..Node::default()
    };
    let index = Index(fields.unsigned("ModifyIndex")?);
    fields.ignore(&["CreateIndex", "Locality"]);
    fields.refuse_places(&["Partition", "PeerName"])?;
    fields.finish()?;
    Ok(Operation::Node { verb, node, index })
}

fn decode_service_operation(value: &Value) -> Result<Operation, String> {
    let mut outer = Fields::plain(value, "api.ServiceTxnOp")?;
    let verb = outer.string("Verb")?;
    let node = outer.string("Node")?;
    let inner = outer.take("Service").unwrap_or(&Value::Null);
    outer.finish()?;
    let (id, index) = identity(inner, "ID")?;
    let service =
        decode_service(inner, RecordFormat::Transaction).map_err(DefinitionError::into_text)?;
    Ok(Operation::Service { verb, service: Service { node, id, ..service }, index })
}

fn decode_check_operation(value: &Value) -> Result<Operation, String> {
    let mut outer = Fields::plain(value, "api.CheckTxnOp")?;
    let verb = outer.string("Verb")?;
    let inner = outer.take("Check").unwrap_or(&Value::Null);
    outer.finish()?;
    let (id, index) = identity(inner, "CheckID")?;
    let check = decode_check(inner, "", RecordFormat::Transaction)?;
    Ok(Operation::Check { verb, check: Check { id, ..check }, index })
}

/// A record's id and index. Unlike in a registration, a missing id is not replaced by the name
/// here.
fn identity(value: &Value, id: &str) -> Result<(String, Index), String> {
    let mut fields = Fields::plain(value, "api.AgentService")?;
    Ok((fields.string(id)?, Index(fields.unsigned("ModifyIndex")?)))
}

impl Operation {
    /// Whether the operation writes. As in Consul, an unknown verb counts as a read if the
    /// operation is on a key, and otherwise as a write.
    fn writes(&self) -> bool {
        match self {
            Self::Kv(operation) => matches!(
                operation.verb.as_str(),
                "set" | "cas" | "lock" | "unlock" | "delete" | "delete-tree" | "delete-cas"
            ),
            Self::Node { verb, .. } | Self::Service { verb, .. } | Self::Check { verb, .. } => {
                verb != "get"
            }
        }
    }

    /// Checks names, keys and values against their limits.
    fn check_sizes(&self, value_max: usize) -> Result<(), Failure> {
        let names: &[&String] = match self {
            Self::Kv(operation) => return operation.check_sizes(value_max),
            Self::Node { node, .. } => &[&node.name],
            Self::Service { service, .. } => &[&service.node, &service.name, &service.id],
            Self::Check { check, .. } => &[&check.node, &check.name, &check.id],
        };
        match names.iter().find(|name| name.len() > NAME_BYTES_MAX) {
            Some(name) => Err(Failure::bad(format!(
                "a name of {} bytes is too long, at most {NAME_BYTES_MAX}",
                name.len()
            ))),
            None => Ok(()),
        }
    }

    /// Returns the operation for the store. If this fails, the transaction must not begin. The
    /// error is Consul's text.
    ///
    /// An error that must be reported while the transaction runs is returned as
    /// [`TxnOp::InvalidOperation`].
    fn validated(self) -> Result<TxnOp, String> {
        match self {
            Self::Kv(operation) => operation.validated(),
            Self::Node { verb, node, index } => validate_node(&verb, node, index),
            Self::Service { verb, service, index } => validate_service(&verb, service, index),
            Self::Check { verb, check, index } => Ok(validate_check(&verb, check, index)),
        }
    }
}

fn record_verb(verb_name: &str, index: Index) -> Option<RecordVerb> {
    Some(match verb_name {
        "set" => RecordVerb::Set,
        "cas" => RecordVerb::Cas(index),
        "get" => RecordVerb::Get,
        "delete" => RecordVerb::Delete,
        "delete-cas" => RecordVerb::DeleteCas(index),
        _ => return None,
    })
}

fn unknown_verb(kind: &str, verb_name: &str) -> TxnOp {
    TxnOp::InvalidOperation(format!("unknown {kind} verb {}", quoted(verb_name)))
}

fn validate_node(verb_name: &str, node: Node, index: Index) -> Result<TxnOp, String> {
    let verb = record_verb(verb_name, index);
    let bad_id = if node.id.is_empty() { None } else { validate_node_id(&node.id).err() };
    if verb == Some(RecordVerb::Get) {
        if let Some(error) = bad_id {
            let why = error.why;
            let text = format!("node lookup by ID failed, wrong UUID: {why} for '{}'", node.id);
            return Ok(TxnOp::InvalidOperation(text));
        }
    } else if node.name.is_empty() {
        return Err("Must provide node".to_owned());
    } else if let Some(error) = bad_id {
        return Err(error.to_string());
    }
    Ok(match verb {
        Some(verb) => TxnOp::Node { verb, node: Box::new(node) },
        None => unknown_verb("Node", verb_name),
    })
}

fn validate_service(verb_name: &str, mut service: Service, index: Index) -> Result<TxnOp, String> {
    let verb = record_verb(verb_name, index);
    if verb != Some(RecordVerb::Get) {
        if !service.id.is_empty() && service.name.is_empty() {
            return Err("Must provide service name with ID".to_owned());
        }
        if service.id.is_empty() {
            service.id.clone_from(&service.name);
        }
        if definitions::is_any_address(&service.address) {
            return Err("Invalid service address".to_owned());
        }
    }
    let sets = matches!(verb, Some(RecordVerb::Set | RecordVerb::Cas(_)));
    let error = if !sets {
        None
    } else if service.name.is_empty() {
        Some("failed inserting service: Must provide service name".to_owned())
    } else {
        validate_metadata(&service, &service.node).err()
    };
    Ok(match (verb, error) {
        (_, Some(text)) => TxnOp::InvalidOperation(text),
        (Some(verb), None) => TxnOp::Service { verb, service: Box::new(service) },
        (None, None) => unknown_verb("Service", verb_name),
    })
}

fn validate_check(verb_name: &str, mut check: Check, index: Index) -> TxnOp {
    let verb = record_verb(verb_name, index);
    if check.id.is_empty() && verb != Some(RecordVerb::Get) {
        check.id.clone_from(&check.name);
    }
    let sets = matches!(verb, Some(RecordVerb::Set | RecordVerb::Cas(_)));
    match verb {
        Some(_) if sets && check.id.is_empty() => TxnOp::InvalidOperation(format!(
            "failed inserting check: Must provide check id or name on node {}",
            quoted(&check.node)
        )),
        Some(verb) => TxnOp::Check { verb, check: Box::new(check) },
        None => unknown_verb("Check", verb_name),
    }
}

impl KvOperation {
    fn check_sizes(&self, value_max: usize) -> Result<(), Failure> {
        if self.value.len() > value_max {
            let text = format!(
                "Value for key {} is too large ({} > {value_max} bytes)",
                quoted(&self.key),
                self.value.len()
            );
            return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        kv::check_key(&self.key)
    }

    fn validated(self) -> Result<TxnOp, String> {
        if self.key.is_empty() && self.verb != "delete-tree" {
            return Err("Must provide key".to_owned());
        }
        Ok(self.verb().map_or_else(TxnOp::InvalidOperation, TxnOp::Kv))
    }

    fn verb(self) -> Result<KvOp, String> {
        let Self { verb, key, value, flags, index, session } = self;
        let holder = || {
            if session.is_empty() {
                return Err("missing session".to_owned());
            }
            parse_id(&session)
        };
        let verb = match verb.as_str() {
            "set" => KvVerb::Set { value, flags },
            "cas" => KvVerb::Cas { value, flags, index },
            "lock" => KvVerb::Lock { value, flags, session: holder()? },
            "unlock" => match parse_id(&session) {
                Ok(session) => KvVerb::Unlock { value, flags, session },
                Err(_) if session.is_empty() => return Err("missing session".to_owned()),
                Err(_) => return Err(lock_not_held(&key)),
            },
            "delete" => KvVerb::Delete,
            "delete-tree" => KvVerb::DeleteTree,
            "delete-cas" => KvVerb::DeleteCas { index },
            "get" => KvVerb::Get,
            "get-or-empty" => KvVerb::GetOrEmpty,
            "get-tree" => KvVerb::GetTree,
            "check-index" => KvVerb::CheckIndex { index },
            "check-session" => KvVerb::CheckSession { session },
            "check-not-exists" => KvVerb::CheckNotExists,
            other => return Err(format!("unknown KV verb {}", quoted(other))),
        };
        Ok(KvOp { key, verb })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(value: &Value) -> Result<Operations, (u16, String)> {
        operations(value, 8, "dc1")
            .map_err(|failure| (failure.status.as_u16(), failure.text.into_owned()))
    }

    #[test]
    fn every_verb_is_known() {
        let session = "11111111-1111-1111-1111-111111111111";
        for (verb, writes) in [
            ("set", true),
            ("cas", true),
            ("lock", true),
            ("unlock", true),
            ("delete", true),
            ("delete-tree", true),
            ("delete-cas", true),
            ("get", false),
            ("get-or-empty", false),
            ("get-tree", false),
            ("check-index", false),
            ("check-session", false),
            ("check-not-exists", false),
        ] {
            let op = json!([{"KV": {"Verb": verb, "Key": "k", "Value": "eA==", "Session": session,
                                    "Index": 7, "Flags": 3_304_740_253_564_472_344_u64}}]);
            let found = read(&op).unwrap();
            assert!(found.errors.is_empty(), "{verb}");
            assert_eq!((found.ops.len(), found.only_reads), (1, !writes), "{verb}");
        }
    }

    #[test]
    fn invalid_operations_on_keys_have_consuls_texts() {
        let found = read(&json!([{"KV": {"Verb": "set", "Key": ""}}])).unwrap();
        assert_eq!(found.errors[0].what, "Must provide key");
        for (op, want) in [
            (json!({"Verb": "SET", "Key": "t"}), "unknown KV verb \"SET\""),
            (json!({"Verb": "lock", "Key": "t"}), "missing session"),
            (
                json!({"Verb": "lock", "Key": "t", "Session": "x"}),
                "failed session lookup: index error: UUID must be 36 characters",
            ),
        ] {
            let found = read(&json!([{"KV": op}])).unwrap();
            assert_eq!(found.ops, [TxnOp::InvalidOperation(want.to_owned())]);
        }
    }

    #[test]
    fn nodes_services_and_checks_have_five_verbs() {
        for (verb, writes, want) in [
            ("set", true, RecordVerb::Set),
            ("cas", true, RecordVerb::Cas(Index(7))),
            ("get", false, RecordVerb::Get),
            ("delete", true, RecordVerb::Delete),
            ("delete-cas", true, RecordVerb::DeleteCas(Index(7))),
        ] {
            let service = json!({"Service": "s", "ModifyIndex": 7});
            let found = read(&json!([
                {"Node": {"Verb": verb, "Node": {"Node": "n", "ModifyIndex": 7}}},
                {"Service": {"Verb": verb, "Node": "n", "Service": service}},
                {"Check": {"Verb": verb, "Check": {"Node": "n", "Name": "c", "ModifyIndex": 7}}},
            ]));
            let found = found.unwrap();
            assert!(found.errors.is_empty() && found.only_reads != writes, "{verb}");
            let made = if writes { ["s", "c"] } else { ["", ""] };
            let [TxnOp::Node { verb: one, node }, TxnOp::Service { verb: two, service }, check] =
                found.ops.as_slice()
            else {
                panic!("{verb}: {:?}", found.ops)
            };
            let TxnOp::Check { verb: three, check } = check else { panic!("{check:?}") };
            assert_eq!((*one, *two, *three), (want, want, want));
            assert_eq!((node.datacenter.as_str(), service.node.as_str()), ("dc1", "n"));
            assert_eq!([service.id.as_str(), check.id.as_str()], made, "{verb}");
        }
    }

    #[test]
    fn invalid_records_fail_before_or_during_the_transaction() {
        for (op, want) in [
            (json!({"Node": {"Verb": "set"}}), "Must provide node"),
            (
                json!({"Node": {"Verb": "set", "Node": {"Node": "n", "ID": "x"}}}),
                "Bad node ID: uuid string is wrong length",
            ),
            (
                json!({"Service": {"Verb": "delete", "Node": "n", "Service": {"ID": "s"}}}),
                "Must provide service name with ID",
            ),
            (
                json!({"Service": {"Verb": "set", "Node": "n",
                                   "Service": {"Service": "s", "Address": "0.0.0.0"}}}),
                "Invalid service address",
            ),
        ] {
            assert_eq!(read(&json!([op])).unwrap().errors[0].what, want);
        }
        for (op, want) in [
            (json!({"Node": {"Verb": "x", "Node": {"Node": "n"}}}), "unknown Node verb \"x\""),
            (json!({"Service": {"Verb": "x"}}), "unknown Service verb \"x\""),
            (json!({"Check": {}}), "unknown Check verb \"\""),
            (
                json!({"Service": {"Verb": "set"}}),
                "failed inserting service: Must provide service name",
            ),
            (
                json!({"Check": {"Verb": "cas", "Check": {"Node": "n"}}}),
                "failed inserting check: Must provide check id or name on node \"n\"",
            ),
            (
                json!({"Node": {"Verb": "get", "Node": {"ID": "x"}}}),
                "node lookup by ID failed, wrong UUID: uuid string is wrong length for 'x'",
            ),
        ] {
            assert_eq!(read(&json!([op])).unwrap().ops, [TxnOp::InvalidOperation(want.to_owned())]);
        }
    }

    #[test]
    fn bodies_that_do_not_parse_have_consuls_texts() {
        let many: Vec<_> = (0..=TXN_OPS_MAX).map(|_| json!({})).collect();
        for (body, want) in [
            (
                json!([{"Node": {"Node": {"X": 1}}}]),
                (400, "Failed to parse body: json: unknown field \"X\""),
            ),
            (
                json!({"KV": 1}),
                (
                    400,
                    "Failed to parse body: json: cannot unmarshal object into Go value of type \
                     api.TxnOps",
                ),
            ),
            (
                json!([{"Session": {}}]),
                (400, "Failed to parse body: json: unknown field \"Session\""),
            ),
            (
                json!([{"KV": {"Verb": "set", "Key": "t", "Value": "!!"}}]),
                (400, "Failed to parse body: illegal base64 data at input byte 0"),
            ),
            (
                json!([{"KV": {"Verb": "set", "Key": "t", "Value": "eHh4eHh4eHh4"}}]),
                (413, "Value for key \"t\" is too large (9 > 8 bytes)"),
            ),
            (json!(many), (413, "Transaction contains too many operations (129 > 128)")),
        ] {
            let found = read(&body).map(|_| ());
            assert_eq!(found, Err((want.0, want.1.to_owned())));
        }
    }

    #[test]
    fn an_empty_operation_is_ignored() {
        let found = read(&json!([{}, {"KV": null}])).unwrap();
        assert!(found.ops.is_empty() && found.only_reads);
    }
}
