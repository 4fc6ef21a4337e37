//! The limits on what another datacenter sends.
//!
//! The store relies on the HTTP API for these, and the API that has built a foreign request is not ours. An honest
//! datacenter has already answered invalid input with Consul's text, so the texts here are short.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::limits::{
    ARCHIVE_STATE_BYTES_MAX, BACKUP_PART_BYTES, BODY_BYTES_MAX, KEY_BYTES_MAX, META_KEY_BYTES_MAX,
    META_PAIRS_MAX, META_VALUE_BYTES_MAX, NAME_BYTES_MAX, PREPARED_BYTES_MAX, SESSION_TTL_MAX,
    SESSION_TTL_MIN, TXN_OPS_MAX, VALUE_BYTES_MAX,
};
use base::model::{
    Autopilot, Check, KvOp, KvVerb, Node, NodeCoordinate, PreparedQuery, RecordVerb, Registration,
    Service, SessionSpec, Template, TxnOp,
};
use serde::Serialize;

use super::policy::{Decision, LinkDenied};

/// Maximum size of a session or of autopilot's settings, in bytes.
const SETTINGS_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of parts of a restore. Two parts in a row are larger than [`BACKUP_PART_BYTES`].
const PARTS_MAX: usize = 2 * ARCHIVE_STATE_BYTES_MAX / BACKUP_PART_BYTES;

/// The limits that the configuration sets.
#[derive(Clone, Copy, Debug)]
pub struct InputLimits {
    /// Maximum length of a key's value, in bytes.
    pub value_bytes_max: usize,
    /// Minimum TTL of a session.
    pub session_ttl_min: Duration,
}

impl Default for InputLimits {
    fn default() -> Self {
        Self { value_bytes_max: VALUE_BYTES_MAX, session_ttl_min: SESSION_TTL_MIN }
    }
}

impl InputLimits {
    pub(super) fn operation(self, KvOp { key, verb }: &KvOp) -> Decision {
        let (KvVerb::Set { value, .. }
        | KvVerb::Cas { value, .. }
        | KvVerb::Lock { value, .. }
        | KvVerb::Unlock { value, .. }) = verb
        else {
            return Ok(());
        };
        accept(!key.is_empty(), "empty key")?;
        accept(value.len() <= self.value_bytes_max, "size of the value; see kv_max_value_size")
    }

    pub(super) fn session(self, spec: &SessionSpec) -> Decision {
        let allowed = self.session_ttl_min..=SESSION_TTL_MAX;
        let has_valid_ttl =
            spec.ttl_ms.is_none_or(|ttl| allowed.contains(&Duration::from_millis(ttl)));
        accept(has_valid_ttl, "TTL of the session; see session_ttl_min")?;
        accept(are_short([&spec.name]) && fits(spec, SETTINGS_BYTES_MAX), "size of the session")
    }
}

/// A blocking read keeps its key or name in memory.
pub(super) fn searched(text: &str) -> Decision {
    accept(text.len() <= KEY_BYTES_MAX, "length of a key or name")
}

pub(super) fn searched_nodes(nodes: &[String]) -> Decision {
    accept(fits(&nodes, BODY_BYTES_MAX), "number of nodes")
}

pub(super) fn part(number: u32) -> Decision {
    accept(usize::try_from(number).is_ok_and(|number| number < PARTS_MAX), "size of the snapshot")
}

/// Checks the length of a transaction, and the records of the catalog that it writes.
pub(super) fn transaction(operations: &[TxnOp]) -> Decision {
    use RecordVerb::{Cas, Set};
    accept(operations.len() <= TXN_OPS_MAX, "number of operations")?;
    operations.iter().try_for_each(|operation| match operation {
        TxnOp::Node { verb: Set | Cas(_), node: record } => node(record),
        TxnOp::Service { verb: Set | Cas(_), service: record } => service(record),
        TxnOp::Check { verb: Set | Cas(_), check: record } => check(record),
        _ => Ok(()),
    })
}

pub(super) fn registration(registration: &Registration) -> Decision {
    node(&registration.node)?;
    let has_address = registration.skip_node_update || !registration.node.address.is_empty();
    accept(has_address && fits(registration, BODY_BYTES_MAX), "registration")?;
    registration.service.iter().try_for_each(service)?;
    registration.checks.iter().try_for_each(|record| {
        accept(record.node.is_empty() || record.node == registration.node.name, "node of a check")?;
        check(record)
    })
}

pub(super) fn prepared(query: &PreparedQuery) -> Decision {
    let is_valid = are_short([&query.name])
        && fits(query, PREPARED_BYTES_MAX)
        && !query.service.service.is_empty()
        && if query.is_template() {
            Template::new(Arc::new(query.clone())).is_ok()
        } else {
            !query.name.is_empty() || query.session.is_some()
        };
    accept(is_valid, "prepared query")
}

pub(super) fn coordinates(updates: &[NodeCoordinate]) -> Decision {
    let has_short_names = |update: &NodeCoordinate| are_short([&update.node, &update.segment]);
    accept(updates.len() <= 1 && updates.iter().all(has_short_names), "coordinate")
}

pub(super) fn autopilot(settings: &Autopilot) -> Decision {
    accept(fits(settings, SETTINGS_BYTES_MAX), "size of the settings")
}

fn node(node: &Node) -> Decision {
    let is_uuid = node.id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && node.id.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    accept(node.id.is_empty() || is_uuid, "id of the node")?;
    accept(!node.name.is_empty() && are_short([&node.name]), "name of the node")
}

fn service(service: &Service) -> Decision {
    let has_names = !service.name.is_empty() && are_short([&service.name, &service.id]);
    accept(has_names, "name of the service")?;
    accept(is_metadata(&service.meta), "metadata of the service")
}

fn check(check: &Check) -> Decision {
    accept(!check.id.is_empty() && are_short([&check.id, &check.name]), "name of the check")
}

fn is_metadata(pairs: &BTreeMap<String, String>) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    pairs.len() <= META_PAIRS_MAX
        && pairs.iter().all(|(key, value)| {
            (1..=META_KEY_BYTES_MAX).contains(&key.len())
                && key.bytes().all(is_allowed)
                && value.len() <= META_VALUE_BYTES_MAX
        })
}

fn are_short<const N: usize>(names: [&String; N]) -> bool {
    names.iter().all(|name| name.len() <= NAME_BYTES_MAX)
}

fn fits(record: &impl Serialize, bytes_max: usize) -> bool {
    base::codec::encode(record).len() <= bytes_max
}

fn accept(is_valid: bool, part: &'static str) -> Decision {
    if is_valid { Ok(()) } else { Err(LinkDenied::Invalid(part)) }
}
