//! Decodes and validates definitions of prepared queries, with Consul's rules in Consul's order.
//!
//! This module compiles a template to validate it, and each server that runs the template compiles
//! it again. The store keeps only their text, so the outcome of a write never depends on the
//! version of the `regex` crate.
//! Source: Consul HTTP API, "Create Prepared Query".

use std::collections::BTreeMap;
use std::sync::Arc;

use base::go_format;
use base::limits::NAME_BYTES_MAX;
use base::model::{
    Failover, Index, PreparedId, PreparedQuery, PreparedService, PreparedTemplate, Template,
    TemplateKind,
};
use serde_json::Value;

use super::error::Failure;
use super::json::Fields;
use super::session::read_id;
use super::wire::NAME_PREFIX_MATCH;

/// Consul shows this text in place of a token that the client may not see. This text itself is not
/// a valid token.
const REDACTED: &str = "<hidden>";
const NO_PEERS: &str = "failover to peers and sameness groups is not supported";

/// Decodes a new query.
pub(super) fn new(value: &Value, id: PreparedId) -> Result<PreparedQuery, Failure> {
    let definition = decode(value, id).map_err(Failure::decode)?;
    if !definition.id.is_empty() {
        return Err(Failure::internal("ID must be empty when creating a new prepared query"));
    }
    validated(definition)
}

/// Decodes the new definition of an existing query. An id in the body is ignored.
pub(super) fn changed(value: &Value, id: PreparedId) -> Result<PreparedQuery, Failure> {
    validated(decode(value, id).map_err(Failure::decode)?)
}

/// A decoded definition, with the fields that are not validated yet.
struct Decoded {
    query: PreparedQuery,
    id: String,
    template: String,
    session: String,
    nearest: i64,
}

fn decode(value: &Value, id: PreparedId) -> Result<Decoded, String> {
    let none = Value::Null;
    let mut fields = Fields::of(value, "structs.PreparedQuery")?;
    let mut part = |name: &str| fields.take(name).unwrap_or(&none);
    let mut template = Fields::of(part("Template"), "structs.QueryTemplateOptions")?;
    let mut dns = Fields::of(part("DNS"), "structs.QueryDNSOptions")?;
    let (service, nearest) = service(part("Service"))?;
    let definition = Decoded {
        id: fields.string("ID")?,
        template: template.string("Type")?,
        session: fields.string("Session")?,
        nearest,
        query: PreparedQuery {
            id,
            name: fields.string("Name")?,
            session: None,
            token: fields.string("Token")?,
            template: PreparedTemplate {
                kind: TemplateKind::None,
                regexp: template.string("Regexp")?,
                remove_empty_tags: template.boolean("RemoveEmptyTags")?,
            },
            service,
            dns_ttl: dns.string("TTL")?,
            dns_ttl_ms: None,
            create: Index(0),
            modify: Index(0),
        },
    };
    fields.ignore(&["CreateIndex", "ModifyIndex"]);
    [&fields, &template, &dns].into_iter().try_for_each(Fields::finish)?;
    Ok(definition)
}

/// Decodes the service that a query looks for. Also returns `NearestN`, which is not validated yet
/// and may be negative.
fn service(value: &Value) -> Result<(PreparedService, i64), String> {
    let none = Value::Null;
    let mut fields = Fields::of(value, "structs.ServiceQuery")?;
    let failover = fields.take("Failover").unwrap_or(&none);
    let mut failover = Fields::of(failover, "structs.QueryDatacenterOptions")?;
    let nearest = failover.integer("NearestN")?.unwrap_or_default();
    let datacenters = failover.strings("Datacenters")?;
    let targets = failover.list("Targets")?.iter().map(target).collect::<Result<Vec<_>, _>>()?;
    // Newer clients always send this field.
    if !fields.string("SamenessGroup")?.is_empty() {
        return Err(NO_PEERS.to_owned());
    }
    let stored = if targets.is_empty() {
        Failover { nearest: u64::try_from(nearest).unwrap_or_default(), datacenters }
    } else if nearest == 0 && datacenters.is_none_or(|names| names.is_empty()) {
        definitions::failover_to_targets(targets)
    } else {
        return Err("Targets cannot be populated with NearestN or Datacenters".to_owned());
    };
    let service = PreparedService {
        service: fields.string("Service")?,
        failover: stored,
        only_passing: fields.boolean("OnlyPassing")?,
        ignore_check_ids: fields.strings("IgnoreCheckIDs")?,
        near: fields.string("Near")?,
        tags: fields.strings("Tags")?,
        node_meta: pairs(&mut fields, "NodeMeta")?,
        service_meta: pairs(&mut fields, "ServiceMeta")?,
        connect: fields.boolean("Connect")?,
    };
    fields.refuse_places(&["Namespace", "Partition"])?;
    failover.finish()?;
    fields.finish()?;
    Ok((service, nearest))
}

/// Decodes one of `Failover.Targets`, and returns its datacenter.
fn target(value: &Value) -> Result<String, String> {
    let mut fields = Fields::of(value, "structs.QueryFailoverTarget")?;
    if !fields.string("Peer")?.is_empty() {
        return Err(NO_PEERS.to_owned());
    }
    for name in ["Partition", "Namespace"] {
        if !matches!(fields.string(name)?.as_str(), "" | "default") {
            return Err(format!("failover to another {name} is not supported"));
        }
    }
    let datacenter = fields.string("Datacenter")?;
    fields.finish()?;
    if datacenter.is_empty() {
        return Err("a failover target needs a Datacenter".to_owned());
    }
    Ok(datacenter)
}

/// Decodes a map of strings. Returns `None` if the field is absent.
fn pairs(fields: &mut Fields<'_>, name: &str) -> Result<Option<BTreeMap<String, String>>, String> {
    Ok(fields.take(name).is_some().then(|| fields.string_map(name)).transpose()?)
}

/// Applies Consul's rules in Consul's order. Errors have Consul's texts.
fn validated(definition: Decoded) -> Result<PreparedQuery, Failure> {
    let invalid = |why: String| Failure::internal(format!("Invalid prepared query: {why}"));
    check_rules(&definition).map_err(invalid)?;
    let Decoded { mut query, template, session, .. } = definition;
    query.dns_ttl_ms = ttl_ms(&query.dns_ttl).map_err(invalid)?;
    let compiling = |why: String| Failure::internal(format!("failed compiling template: {why}"));
    query.template.kind = match template.as_str() {
        "" => TemplateKind::None,
        NAME_PREFIX_MATCH => TemplateKind::NamePrefixMatch,
        other => return Err(compiling(format!("Bad Template.Type '{other}'"))),
    };
    if !session.is_empty() {
        let id = read_id(&session)
            .map_err(|why| Failure::internal(format!("invalid session: {why}")))?;
        query.session = Some(id);
    }
    if query.is_template() {
        Template::new(Arc::new(query.clone())).map_err(|error| compiling(error.0))?;
    }
    Ok(query)
}

fn check_rules(definition: &Decoded) -> Result<(), String> {
    let Decoded { query, template, session, nearest, .. } = definition;
    if query.name.is_empty() && template.is_empty() && session.is_empty() {
        return Err("Must be bound to a session".to_owned());
    }
    if query.name.len() > NAME_BYTES_MAX {
        return Err(format!("a name is at most {NAME_BYTES_MAX} bytes long"));
    }
    if query.token == REDACTED {
        return Err(format!(
            "Bad Token '{REDACTED}', it looks like a query definition with a redacted token \
             was submitted"
        ));
    }
    if query.service.service.is_empty() {
        return Err("Must provide a Service name to query".to_owned());
    }
    if *nearest < 0 {
        return Err(format!("Bad NearestN '{nearest}', must be >= 0"));
    }
    query
        .service
        .node_meta
        .as_ref()
        .map_or(Ok(()), definitions::metadata)
        .map_err(|why| why.to_string())
}

/// Parses the TTL of DNS answers into milliseconds. Returns `None` if the text is empty.
fn ttl_ms(text: &str) -> Result<Option<u64>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let nanos = go_format::parse_duration_nanos(text)
        .map_err(|why| format!("Bad DNS TTL '{text}': {why}"))?;
    if nanos < 0 {
        return Err(format!("DNS TTL '{nanos}', must be >=0"));
    }
    Ok(Some(go_format::millis(nanos)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    const ID: PreparedId = PreparedId(Uuid::from_u128(7));

    fn parse(value: &Value) -> Result<PreparedQuery, (u16, String)> {
        new(value, ID).map_err(|failure| (failure.status.as_u16(), failure.text.into_owned()))
    }

    #[test]
    fn all_fields_are_decoded() {
        let query = parse(&json!({"name": "q", "Token": "t", "CreateIndex": 5,
            "Service": {"Service": "web", "Tags": [], "onlypassing": true, "NodeMeta": {"a": "b"},
                "Failover": {"NearestN": 2, "Datacenters": ["dc2"], "Targets": null}},
            "DNS": {"TTL": "1.5s"}}))
        .unwrap();
        assert_eq!((query.id, query.name.as_str(), query.token.as_str()), (ID, "q", "t"));
        assert_eq!((query.dns_ttl.as_str(), query.dns_ttl_ms), ("1.5s", Some(1500)));
        let service = &query.service;
        assert_eq!((service.tags.as_deref(), service.service_meta.as_ref()), (Some(&[][..]), None));
        assert_eq!((service.failover.nearest, service.only_passing), (2, true));
        assert!(!query.is_template() && query.session.is_none());
        let named = json!({"ID": "any", "Name": "q", "Service": {"Service": "web"}});
        assert_eq!(changed(&named, ID).unwrap().id, ID);
        let bound = json!({"Session": ID.to_string(), "Service": {"Service": "web"}});
        assert_eq!(parse(&bound).unwrap().session.map(|id| id.0), Some(ID.0));
    }

    #[test]
    fn invalid_queries_have_consuls_texts() {
        let web = || json!({"Service": "web"});
        for (value, status, text) in [
            (json!({}), 500, "Invalid prepared query: Must be bound to a session"),
            (
                json!({"Name": "q"}),
                500,
                "Invalid prepared query: Must provide a Service name to query",
            ),
            (
                json!({"ID": "x", "Name": "q", "Service": web()}),
                500,
                "ID must be empty when creating a new prepared query",
            ),
            (
                json!({"Name": "q", "Service": {"Service": "web", "Failover": {"NearestN": -1}}}),
                500,
                "Invalid prepared query: Bad NearestN '-1', must be >= 0",
            ),
            (
                json!({"Name": "q", "Service": {"Service": "web", "NodeMeta": {"": "x"}}}),
                500,
                "Invalid prepared query: Couldn't load metadata pair ('', 'x'): Key cannot be blank",
            ),
            (
                json!({"Name": "q", "Service": web(), "DNS": {"TTL": "bogus"}}),
                500,
                "Invalid prepared query: Bad DNS TTL 'bogus': time: invalid duration \"bogus\"",
            ),
            (
                json!({"Name": "q", "Service": web(), "DNS": {"TTL": "-1s"}}),
                500,
                "Invalid prepared query: DNS TTL '-1000000000', must be >=0",
            ),
            (
                json!({"Name": "q", "Service": web(), "Session": "nope"}),
                500,
                "invalid session: index error: UUID must be 36 characters",
            ),
            (
                json!({"Name": "q", "Service": web(), "Template": {"Type": "bogus"}}),
                500,
                "failed compiling template: Bad Template.Type 'bogus'",
            ),
            (
                json!({"Name": "q", "Service": {"Service": "web", "only_passing": 1, "x": 1}}),
                400,
                "Request decode failed: json: cannot unmarshal number into Go struct field \
                 .OnlyPassing of type bool",
            ),
            (
                json!({"Name": "q", "Service": {"Service": "web", "Failover": {"Targets": [{}]}}}),
                400,
                "Request decode failed: a failover target needs a Datacenter",
            ),
        ] {
            assert_eq!(parse(&value), Err((status, text.to_owned())), "{value}");
        }
    }
}
