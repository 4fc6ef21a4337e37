//! Checks as JSON.

use std::collections::BTreeMap;

use base::go_format::format_duration;
use base::model::{Check, CheckDefinition, CheckKind};
use serde::Serialize;

use super::catalog::non_empty;

/// A check as the catalog, health and agent endpoints show it.
///
/// If an agent runs the check, `definition` is empty, as in Consul 1.8: a definition can contain
/// HTTP headers with secrets, so the agent doesn't send the definition to the catalog. Only
/// `interval` and `timeout` are shown, as in later versions of Consul.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CheckJson<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    check_id: &'a str,
    name: &'a str,
    status: &'a str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    pub(super) service_tags: Option<&'a [String]>,
    #[serde(rename = "Type")]
    kind: &'static str,
    interval: String,
    timeout: String,
    exposed_port: u16,
    definition: DefinitionJson<'a>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> CheckJson<'a> {
    /// Converts the check for the catalog and health endpoints.
    pub(crate) fn of(check: &'a Check) -> Self {
        Self {
            node: &check.node,
            check_id: &check.id,
            name: &check.name,
            status: check.status.as_str(),
            notes: &check.notes,
            output: &check.output,
            service_id: &check.service_id,
            service_name: &check.service_name,
            service_tags: Some(&check.service_tags),
            kind: check.kind.as_str(),
            interval: duration(check.definition.interval_ms).unwrap_or_default(),
            timeout: duration(check.definition.timeout_ms).unwrap_or_default(),
            exposed_port: 0,
            definition: if is_run_by_agent(check) {
                DefinitionJson::default()
            } else {
                DefinitionJson::of(check)
            },
            create_index: check.create.0,
            modify_index: check.modify.0,
        }
    }

    /// Converts the check for the agent's API, without the definition.
    pub(crate) fn local(check: &'a Check) -> Self {
        Self { definition: DefinitionJson::default(), ..Self::of(check) }
    }
}

/// Whether an agent runs this check. An agent registers a check without its target (such as the
/// URL), so the definition in the catalog has only the interval and the timeout.
fn is_run_by_agent(check: &Check) -> bool {
    let CheckDefinition { interval_ms, timeout_ms, .. } = check.definition;
    let bare = CheckDefinition { interval_ms, timeout_ms, ..CheckDefinition::default() };
    check.kind != CheckKind::None && check.definition == bare
}

/// Formats a duration as Go prints it. Returns `None` for 0.
pub(crate) fn duration(millis: u64) -> Option<String> {
    (millis > 0).then(|| format_duration(millis))
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct DefinitionJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    interval: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deregister_critical_service_after: Option<String>,
    #[serde(rename = "HTTP", skip_serializing_if = "str::is_empty")]
    http: &'a str,
    #[serde(rename = "TLSSkipVerify", skip_serializing_if = "std::ops::Not::not")]
    tls_skip_verify: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    header: Option<&'a BTreeMap<String, Vec<String>>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    method: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    body: &'a str,
    #[serde(rename = "TCP", skip_serializing_if = "str::is_empty")]
    tcp: &'a str,
    #[serde(rename = "TTL", skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_name: Option<&'a str>,
}

impl<'a> DefinitionJson<'a> {
    fn of(check: &'a Check) -> Self {
        let definition = &check.definition;
        Self {
            interval: duration(definition.interval_ms),
            timeout: duration(definition.timeout_ms),
            deregister_critical_service_after: duration(definition.deregister_after_ms),
            http: &definition.http,
            tls_skip_verify: definition.tls_skip_verify,
            header: non_empty(&definition.header),
            method: &definition.method,
            body: check.http_body(),
            tcp: &definition.tcp,
            ttl: duration(definition.ttl_ms),
            session_name: check.session_name(),
        }
    }
}

#[cfg(test)]
mod tests {
    use base::model::{CheckStatus, Index};

    use super::*;
    use crate::json;

    fn text(value: &CheckJson<'_>) -> String {
        String::from_utf8(json::bytes(value, false)).unwrap()
    }

    #[test]
    fn only_the_catalog_shows_definitions() {
        let definition = CheckDefinition {
            http: "http://x".into(),
            method: "PUT".into(),
            header: [("a".to_owned(), vec!["b".to_owned()])].into(),
            tls_skip_verify: true,
            interval_ms: 10_000,
            timeout_ms: 2_000,
            deregister_after_ms: 60_000,
            ..CheckDefinition::default()
        };
        let check = Check {
            node: "n2".into(),
            id: "c".into(),
            name: "c".into(),
            status: CheckStatus::Other("weird".into()),
            kind: CheckKind::Http,
            definition,
            create: Index(66),
            modify: Index(66),
            ..Check::default()
        };
        let head = concat!(
            r#"{"Node":"n2","CheckID":"c","Name":"c","Status":"weird","Notes":"","Output":"","#,
            r#""ServiceID":"","ServiceName":"","ServiceTags":[],"Type":"http","#,
            r#""Interval":"10s","Timeout":"2s","ExposedPort":0,"#,
        );
        let definition = concat!(
            r#""Definition":{"Interval":"10s","Timeout":"2s","#,
            r#""DeregisterCriticalServiceAfter":"1m0s","HTTP":"http://x","#,
            r#""TLSSkipVerify":true,"Header":{"a":["b"]},"Method":"PUT"},"#,
        );
        let tail = r#""CreateIndex":66,"ModifyIndex":66}"#;
        assert_eq!(text(&CheckJson::of(&check)), format!("{head}{definition}{tail}"));
        assert_eq!(text(&CheckJson::local(&check)), format!("{head}\"Definition\":{{}},{tail}"));
    }
}
