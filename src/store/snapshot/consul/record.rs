//! Converts keys, sessions and prepared queries from Consul's snapshots.

use std::sync::Arc;

use base::go_format;
use base::go_json::Fields;
use base::limits::{LOCK_DELAY_MAX, PREPARED_BYTES_MAX};
use base::model::{
    Behavior, Failover, Index, KvEntry, PreparedId, PreparedQuery, PreparedService,
    PreparedTemplate, Session, SessionId, SessionSpec, Template, TemplateKind,
};
use bytes::Bytes;
use definitions::failover_to_targets;
use serde_json::Value;
use uuid::Uuid;

use super::msgpack::{Packed, PackedExt as _};

/// The indexes at which a record was created and last modified.
pub(super) fn indexes(value: &Value) -> Result<(Index, Index), String> {
    let mut fields = Fields::of(value, "structs.RaftIndex")?;
    Ok((Index(fields.unsigned("CreateIndex")?), Index(fields.unsigned("ModifyIndex")?)))
}

/// Converts a key. Returns `None` if the key is not UTF-8. If the session that holds the lock
/// doesn't exist, the lock is released when the backup is restored.
pub(super) fn key(record: &Packed<'_>) -> Option<KvEntry> {
    let holder = std::str::from_utf8(record.field("Session").bytes()).unwrap_or_default();
    Some(KvEntry {
        key: std::str::from_utf8(record.field("Key").bytes()).ok()?.into(),
        value: Bytes::copy_from_slice(record.field("Value").bytes()),
        flags: record.field("Flags").unsigned(),
        session: Uuid::try_parse(holder).ok().map(SessionId),
        lock_index: record.field("LockIndex").unsigned(),
        create: Index(record.field("CreateIndex").unsigned()),
        modify: Index(record.field("ModifyIndex").unsigned()),
    })
}

/// Converts a session. Returns `None` if its id is not a UUID.
pub(super) fn session(value: &Value) -> Result<Option<Session>, String> {
    let mut fields = Fields::of(value, "structs.Session")?;
    let Ok(id) = Uuid::try_parse(&fields.string("ID")?) else { return Ok(None) };
    let max = u64::try_from(LOCK_DELAY_MAX.as_millis()).unwrap_or(u64::MAX);
    let lock_delay_ms = go_format::millis(fields.duration_nanos("LockDelay")?).min(max);
    let ttl_text = fields.string("TTL")?;
    let ttl = go_format::parse_duration_nanos(&ttl_text).ok().filter(|nanos| *nanos > 0);
    let service_checks = fields.list("ServiceChecks")?.iter().map(|value| {
        let mut fields = Fields::of(value, "structs.ServiceCheck")?;
        Ok((fields.string("ID")?, fields.string("Namespace")?))
    });
    let service_checks = service_checks.collect::<Result<Vec<_>, String>>()?;
    let name = fields.string("Name")?;
    let node = fields.string("Node")?;
    let spec = SessionSpec {
        name,
        lock_delay_ms,
        behavior: match fields.string("Behavior")?.as_str() {
            "delete" => Behavior::Delete,
            _ => Behavior::Release,
        },
        ttl_ms: ttl.map(go_format::millis),
        ttl_text,
        node_checks: fields.strings("NodeChecks")?.unwrap_or_default(),
        service_checks: Some(service_checks).filter(|checks| !checks.is_empty()),
        checks: fields.strings("Checks")?,
        ..SessionSpec::new(SessionId(id), node)
    };
    let (create, modify) = indexes(value)?;
    Ok(Some(Session { spec, sequence: 0, deadline: None, create, modify }))
}

/// Converts a prepared query. Returns `None` if its id is not a UUID, or if the query is longer
/// than the store accepts.
pub(super) fn prepared_query(value: &Value) -> Result<Option<PreparedQuery>, String> {
    let mut fields = Fields::of(value, "structs.PreparedQuery")?;
    let Ok(id) = Uuid::try_parse(&fields.string("ID")?) else { return Ok(None) };
    let null = &Value::Null;
    let mut template =
        Fields::of(fields.take("Template").unwrap_or(null), "structs.QueryTemplateOptions")?;
    let mut dns = Fields::of(fields.take("DNS").unwrap_or(null), "structs.QueryDNSOptions")?;
    let service = query_service(fields.take("Service").unwrap_or(null))?;
    let session = Uuid::try_parse(&fields.string("Session")?).ok().map(SessionId);
    let dns_ttl = dns.string("TTL")?;
    let ttl = go_format::parse_duration_nanos(&dns_ttl).ok();
    let (create, modify) = indexes(value)?;
    let query = PreparedQuery {
        id: PreparedId(id),
        name: fields.string("Name")?,
        session,
        token: fields.string("Token")?,
        template: PreparedTemplate {
            kind: match template.string("Type")?.as_str() {
                "" => TemplateKind::None,
                _ => TemplateKind::NamePrefixMatch,
            },
            regexp: template.string("Regexp")?,
            remove_empty_tags: template.boolean("RemoveEmptyTags")?,
        },
        service,
        dns_ttl_ms: ttl.map(go_format::millis),
        dns_ttl,
        create,
        modify,
    };
    Ok(Some(query).filter(|query| query.text_bytes() <= PREPARED_BYTES_MAX))
}

/// The reason why a prepared query is a template that can't be filled in, if it is one.
pub(super) fn template_error(query: &PreparedQuery) -> Option<String> {
    query.is_template().then(|| Template::new(Arc::new(query.clone())).err())?.map(|error| error.0)
}

/// Only the targets that are datacenters are taken, because there are no peers.
fn query_failover(value: &Value) -> Result<Failover, String> {
    let mut fields = Fields::of(value, "structs.QueryFailoverOptions")?;
    let named = fields.list("Targets")?.iter().filter_map(|target| target["Datacenter"].as_str());
    let targets: Vec<_> = named.filter(|name| !name.is_empty()).map(str::to_owned).collect();
    if !targets.is_empty() {
        return Ok(failover_to_targets(targets));
    }
    Ok(Failover {
        nearest: u64::try_from(fields.integer("NearestN")?.unwrap_or(0)).unwrap_or(0),
        datacenters: fields.strings("Datacenters")?,
    })
}

fn query_service(value: &Value) -> Result<PreparedService, String> {
    let mut fields = Fields::of(value, "structs.ServiceQuery")?;
    let failover = query_failover(fields.take("Failover").unwrap_or(&Value::Null))?;
    let mut pairs = |name: &str| match fields.take(name) {
        Some(_) => fields.string_map(name).map(Some),
        None => Ok(None),
    };
    let (node_meta, service_meta) = (pairs("NodeMeta")?, pairs("ServiceMeta")?);
    Ok(PreparedService {
        service: fields.string("Service")?,
        failover,
        only_passing: fields.boolean("OnlyPassing")?,
        ignore_check_ids: fields.strings("IgnoreCheckIDs")?,
        near: fields.string("Near")?,
        tags: fields.strings("Tags")?,
        node_meta,
        service_meta,
        connect: fields.boolean("Connect")?,
    })
}
