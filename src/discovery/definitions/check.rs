//! Decodes and validates definitions of checks, from the agent's API and from configuration files.

use std::collections::BTreeMap;

use agent::{CheckRun, CheckSpec};
use base::go_format::{self, GoError, millis};
use base::go_json::{Fields, mismatch, same_name};
use base::model::{Check, CheckDefinition, CheckKind, CheckStatus};
use serde_json::Value;

use super::error::{DefinitionError, invalid};

/// Fields of later versions of Consul that are accepted without effect.
const IGNORED: [&str; 2] = ["Partition", "EnterpriseMeta"];
/// Fields that are durations. A duration of 0 counts as not set.
const DURATIONS: [&str; 4] = ["Interval", "Timeout", "TTL", "DeregisterCriticalServiceAfter"];
/// Fields that need the service mesh. A definition with them is rejected, because without these
/// fields the agent would check another target than the user wants.
const UNSUPPORTED: [&str; 2] = ["ProxyHTTP", "ProxyGRPC"];

/// Consul's errors for an invalid status. The second text is for a check inside the definition of a
/// service, the first text for any other check.
const INVALID_STATUS: &str = "Bad check status";
const INVALID_STATUS_IN_SERVICE: &str = "Status for checks must 'passing', 'warning', 'critical'";

/// Decodes the definition of a check in a configuration file.
///
/// The result is marked as coming from a file, and has a `service_id` if the definition names a
/// service. Everything else is as in [`super::service_in_file`].
///
/// Source: Consul HTTP API, "Register Check".
pub fn check_in_file(value: &Value) -> Result<CheckSpec, DefinitionError> {
    // The API keeps Consul's text. An error in a file can name the valid values too.
    let error = format!("{INVALID_STATUS}: use passing, warning or critical");
    Ok(CheckSpec { from_file: true, ..decode(value)?.on_its_own(&error)? })
}

/// Decodes a check that is not part of the definition of a service.
pub fn check(value: &Value) -> Result<CheckSpec, DefinitionError> {
    decode(value)?.on_its_own(INVALID_STATUS)
}

/// Whether no field of a definition is set.
pub(super) fn is_empty(value: &Value) -> bool {
    let unset = |(name, value): (&String, &Value)| match value {
        Value::String(text) if DURATIONS.iter().any(|field| same_name(name, field)) => {
            go_format::parse_duration_nanos(text) == Ok(0)
        }
        value => is_unset(value),
    };
    value.as_object().is_some_and(|map| map.iter().all(unset))
}

fn is_status(status: &str) -> bool {
    matches!(status, "" | "passing" | "warning" | "critical")
}

/// Whether a value counts as not set, such as 0 or an empty text.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::Array(items) => items.is_empty(),
        Value::Bool(true) | Value::Object(_) => false,
    }
}

/// The definition of a check, before the rules are applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckDraft {
    /// The check. Its kind, status and numbers are set from the other fields.
    pub spec: CheckSpec,
    /// The first status, as the user has spelled it; may be empty.
    pub status: String,
    /// The numbers, as the user has given them.
    pub numbers: CheckNumbers,
}

/// The numbers of a check, with durations in nanoseconds. 0 counts as not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckNumbers {
    /// The time between two runs.
    pub interval: i64,
    /// The limit for one run.
    pub timeout: i64,
    /// The limit for the next report of a check that does not run.
    pub ttl: i64,
    /// After how long a critical check removes its service.
    pub deregister_after: i64,
    /// Maximum length of the output, in bytes.
    pub output_max: i64,
}

impl CheckDraft {
    /// Applies the rules for a check inside the definition of a service. As in Consul, the status is
    /// validated last.
    pub fn of_service(self) -> Result<CheckSpec, DefinitionError> {
        let has_status = is_status(&self.status);
        let spec = self.complete()?;
        if has_status { Ok(spec) } else { Err(invalid(INVALID_STATUS_IN_SERVICE)) }
    }

    /// Applies the rules for any other check. As in Consul, the status is validated first.
    fn on_its_own(self, status_error: &str) -> Result<CheckSpec, DefinitionError> {
        if is_status(&self.status) { self.complete() } else { Err(invalid(status_error)) }
    }

    fn complete(self) -> Result<CheckSpec, DefinitionError> {
        let Self { mut spec, status, numbers } = self;
        spec.check.kind = validate(&numbers, &spec)?;
        spec.check.status = CheckStatus::from_word(&status);
        spec.output_max = usize::try_from(numbers.output_max).unwrap_or(0);
        let definition = &mut spec.check.definition;
        definition.interval_ms = millis(numbers.interval);
        definition.timeout_ms = millis(numbers.timeout);
        definition.ttl_ms = millis(numbers.ttl);
        definition.deregister_after_ms = millis(numbers.deregister_after);
        Ok(spec)
    }
}

impl CheckNumbers {
    fn of(fields: &mut Fields<'_>) -> Result<Self, GoError> {
        Ok(Self {
            interval: fields.duration_nanos("Interval")?,
            timeout: fields.duration_nanos("Timeout")?,
            ttl: fields.duration_nanos("TTL")?,
            deregister_after: fields.duration_nanos("DeregisterCriticalServiceAfter")?,
            output_max: fields.integer("OutputMaxSize")?.unwrap_or(0),
        })
    }
}

pub(super) fn decode(value: &Value) -> Result<CheckDraft, DefinitionError> {
    let mut fields = Fields::of(value, "structs.CheckDefinition")?;
    let id = fields.string("CheckID")?;
    let other_id = fields.string("ID")?;
    let numbers = CheckNumbers::of(&mut fields)?;
    let status = fields.string("Status")?;
    let definition = definition(&mut fields)?;
    let spec = CheckSpec {
        check: Check {
            id: if id.is_empty() { other_id } else { id },
            name: fields.string("Name")?,
            notes: fields.string("Notes")?,
            service_id: fields.string("ServiceID")?,
            definition,
            ..Check::default()
        },
        how: check_run(&mut fields)?,
        success_before_passing: count(&mut fields, "SuccessBeforePassing")?,
        failures_before_warning: count(&mut fields, "FailuresBeforeWarning")?,
        failures_before_critical: count(&mut fields, "FailuresBeforeCritical")?,
        ..CheckSpec::default()
    };
    reject_unsupported(&mut fields)?;
    fields.string("Token")?; // not needed: a host registers with its own rights
    fields.ignore(&IGNORED);
    fields.finish()?;
    Ok(CheckDraft { spec, status, numbers })
}

fn definition(fields: &mut Fields<'_>) -> Result<CheckDefinition, GoError> {
    Ok(CheckDefinition {
        http: fields.string("HTTP")?,
        tcp: fields.string("TCP")?,
        method: fields.string("Method")?,
        header: header(fields.take("Header"))?,
        body: fields.string("Body")?,
        tls_skip_verify: fields.boolean("TLSSkipVerify")?,
        ..CheckDefinition::default()
    })
}

/// Decodes the fields that say how the agent runs the check.
fn check_run(fields: &mut Fields<'_>) -> Result<CheckRun, GoError> {
    let args = fields.strings("Args")?.unwrap_or_default();
    let script_args = fields.strings("ScriptArgs")?.unwrap_or_default();
    let grpc = fields.string("GRPC")?;
    let h2ping = fields.string("H2PING")?;
    let grpc_tls = fields.boolean("GRPCUseTLS")?;
    let tcp_tls = fields.boolean("TCPUseTLS")?;
    // A check with HTTP/2 pings uses TLS by default. Source: Consul 1.10, "H2PingUseTLS".
    let h2ping_without_tls = fields.take("H2PingUseTLS") == Some(&Value::Bool(false));
    let tls = match (h2ping.is_empty(), grpc.is_empty()) {
        (_, false) => grpc_tls,
        (false, true) => !h2ping_without_tls,
        (true, true) => tcp_tls,
    };
    Ok(CheckRun {
        args: if args.is_empty() { script_args } else { args },
        container: fields.string("DockerContainerID")?,
        shell: fields.string("Shell")?,
        udp: fields.string("UDP")?,
        grpc,
        h2ping,
        tls,
        tls_server_name: fields.string("TLSServerName")?,
        disable_redirects: fields.boolean("DisableRedirects")?,
        alias_node: fields.string("AliasNode")?,
        alias_service: fields.string("AliasService")?,
        // Only the agent itself may choose these.
        namespace: None,
        is_direct: false,
    })
}

/// Fails if the definition has a field that is not supported.
fn reject_unsupported(fields: &mut Fields<'_>) -> Result<(), DefinitionError> {
    // Consul has these checks only on Windows.
    if fields.take("OSService").is_some_and(|value| !is_unset(value)) {
        return Err(invalid("Invalid check: OSService checks are not available on this system"));
    }
    for name in UNSUPPORTED {
        if fields.take(name).is_some_and(|value| !is_unset(value)) {
            return Err(invalid(format!("Invalid check: {name} is not supported")));
        }
    }
    Ok(())
}

/// Applies Consul's rules in Consul's order, and returns the kind of the check.
fn validate(numbers: &CheckNumbers, spec: &CheckSpec) -> Result<CheckKind, DefinitionError> {
    let (how, definition) = (&spec.how, &spec.check.definition);
    let script = !how.args.is_empty();
    let alias = !how.alias_node.is_empty() || !how.alias_service.is_empty();
    let targets = [&definition.http, &definition.tcp, &how.udp, &how.grpc, &how.h2ping];
    let needs_interval = script || targets.iter().any(|target| !target.is_empty());
    let (warn, fail) = (spec.failures_before_warning, spec.failures_before_critical);
    let error = if numbers.interval > 0 && numbers.ttl > 0 {
        Some("Interval and TTL cannot both be specified")
    } else if needs_interval && numbers.interval <= 0 {
        Some("Interval must be > 0 for Script, HTTP, or TCP checks")
    } else if needs_interval && alias {
        Some("Interval cannot be set for Alias checks")
    } else if alias && numbers.ttl > 0 {
        Some("TTL must be not be set for Alias checks")
    } else if !needs_interval && !alias && numbers.ttl <= 0 {
        Some("TTL must be > 0 for TTL checks")
    } else if numbers.output_max < 0 {
        Some("MaxOutputMaxSize must be positive")
    } else if warn > fail {
        Some("FailuresBeforeWarning can't be higher than FailuresBeforeCritical")
    } else {
        None
    };
    if let Some(text) = error {
        return Err(invalid(format!("Invalid check: {text}")));
    }
    let script_kind = if how.container.is_empty() { CheckKind::Script } else { CheckKind::Docker };
    let kinds = [
        (numbers.ttl > 0, CheckKind::Ttl),
        (!definition.http.is_empty(), CheckKind::Http),
        (!definition.tcp.is_empty(), CheckKind::Tcp),
        (!how.udp.is_empty(), CheckKind::Udp),
        (!how.grpc.is_empty(), CheckKind::Grpc),
        (script, script_kind),
        (!how.h2ping.is_empty(), CheckKind::H2ping),
    ];
    let first = kinds.iter().find(|(is_kind, _)| *is_kind);
    Ok(first.map_or(CheckKind::Alias, |(_, kind)| *kind))
}

/// Decodes a number of check results. A missing or negative number becomes 0.
fn count(fields: &mut Fields<'_>, name: &str) -> Result<u32, GoError> {
    Ok(u32::try_from(fields.integer(name)?.unwrap_or(0).max(0)).unwrap_or(u32::MAX))
}

/// Decodes the headers of an HTTP check, each with its values.
pub fn header(value: Option<&Value>) -> Result<BTreeMap<String, Vec<String>>, GoError> {
    let Some(value) = value else { return Ok(BTreeMap::new()) };
    let wrong = |found: &Value| mismatch(found, "Header", "map[string][]string");
    let map = value.as_object().ok_or_else(|| wrong(value))?;
    let texts = |values: &Value| {
        let wrong_part = |found: &Value, wanted: &str| mismatch(found, "Header", wanted);
        let one = |item: &Value| match item {
            Value::String(text) => Ok(text.clone()),
            Value::Null => Ok(String::new()),
            other => Err(wrong_part(other, "string")),
        };
        match values {
            Value::Array(list) => list.iter().map(one).collect::<Result<Vec<_>, _>>(),
            Value::Null => Ok(Vec::new()),
            other => Err(wrong_part(other, "[]string")),
        }
    };
    map.iter().map(|(name, values)| Ok((name.clone(), texts(values)?))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse_check(value: &Value) -> Result<CheckSpec, String> {
        check_in_file(value).map_err(DefinitionError::into_text)
    }

    fn parse_service(value: &Value) -> Result<(base::model::Service, Vec<CheckSpec>), String> {
        super::super::service_in_file(value).map_err(DefinitionError::into_text)
    }

    #[test]
    fn the_kind_follows_from_the_fields() {
        for (check, kind) in [
            (json!({"TTL": "1s"}), CheckKind::Ttl),
            (json!({"HTTP": "http://x", "Interval": "1s"}), CheckKind::Http),
            (json!({"tcp": "x:1", "interval": 1_000_000_000}), CheckKind::Tcp),
            (json!({"udp": "x:1", "interval": "1s"}), CheckKind::Udp),
            (json!({"GRPC": "x:1/y", "Interval": "1s"}), CheckKind::Grpc),
            (json!({"h2ping": "x:1", "interval": "1s"}), CheckKind::H2ping),
            (json!({"Args": ["x"], "Interval": "1s"}), CheckKind::Script),
            (json!({"script_args": ["x"], "interval": "1s"}), CheckKind::Script),
            (
                json!({"docker_container_id": "c", "args": ["x"], "interval": "1s"}),
                CheckKind::Docker,
            ),
            (json!({"AliasService": "web"}), CheckKind::Alias),
            (json!({"alias_node": "n2", "Interval": "1s"}), CheckKind::Alias),
        ] {
            let spec = parse_check(&check).unwrap();
            assert_eq!((spec.check.kind, spec.from_file), (kind, true), "{check}");
        }
    }

    #[test]
    fn all_fields_are_decoded() {
        let spec = parse_check(&json!({
            "ID": "c", "name": "c", "docker_container_id": "cont", "ScriptArgs": ["a", "b"],
            "Shell": "/bin/ash", "Interval": "10s", "Timeout": 5_000_000_000_i64,
            "TLSSkipVerify": true, "tls_server_name": "t", "DisableRedirects": true,
            "success_before_passing": 2, "failures_before_warning": 3,
            "FailuresBeforeCritical": 4, "output_max_size": 9,
            "deregister_critical_service_after": "90m",
        }))
        .unwrap();
        let how = CheckRun {
            args: vec!["a".to_owned(), "b".to_owned()],
            container: "cont".to_owned(),
            shell: "/bin/ash".to_owned(),
            tls_server_name: "t".to_owned(),
            disable_redirects: true,
            ..CheckRun::default()
        };
        assert_eq!((spec.how, spec.output_max), (how, 9));
        let definition = &spec.check.definition;
        assert_eq!((definition.timeout_ms, definition.deregister_after_ms), (5000, 5_400_000));
        let counts = [
            spec.success_before_passing,
            spec.failures_before_warning,
            spec.failures_before_critical,
        ];
        assert_eq!(counts, [2, 3, 4]);
    }

    #[test]
    fn each_kind_has_its_own_default_for_tls() {
        for (check, tls) in [
            (json!({"GRPC": "x:1"}), false),
            (json!({"GRPC": "x:1", "GRPCUseTLS": true}), true),
            (json!({"H2PING": "x:1"}), true),
            (json!({"H2PING": "x:1", "h2ping_use_tls": false}), false),
            (json!({"TCP": "x:1"}), false),
            (json!({"TCP": "x:1", "tcp_use_tls": true}), true),
        ] {
            let mut check = check;
            check["Interval"] = json!("1s");
            assert_eq!(parse_check(&check).unwrap().how.tls, tls, "{check}");
        }
    }

    #[test]
    fn invalid_checks_have_consuls_texts() {
        for (check, want) in [
            (
                json!({"HTTP": "x"}),
                "Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks",
            ),
            (
                json!({"UDP": "x", "Status": "weird"}),
                "Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks",
            ),
            (json!({"Interval": "10s"}), "Invalid check: TTL must be > 0 for TTL checks"),
            (json!({"TTL": "-1s"}), "Invalid check: TTL must be > 0 for TTL checks"),
            (json!({"Name": "foo"}), "Invalid check: TTL must be > 0 for TTL checks"),
            (
                json!({"DockerContainerID": "x", "Interval": "3s"}),
                "Invalid check: TTL must be > 0 for TTL checks",
            ),
            (
                json!({"TTL": "1s", "Interval": "3s"}),
                "Invalid check: Interval and TTL cannot both be specified",
            ),
            (
                json!({"AliasService": "x", "TTL": "3s"}),
                "Invalid check: TTL must be not be set for Alias checks",
            ),
            (
                json!({"AliasService": "x", "HTTP": "http://a", "Interval": "3s"}),
                "Invalid check: Interval cannot be set for Alias checks",
            ),
            (
                json!({"TTL": "1s", "OutputMaxSize": -1}),
                "Invalid check: MaxOutputMaxSize must be positive",
            ),
            (
                json!({"TTL": "1s", "FailuresBeforeWarning": 3}),
                "Invalid check: FailuresBeforeWarning can't be higher than FailuresBeforeCritical",
            ),
            (json!({"TTL": "abc"}), "time: invalid duration \"abc\""),
            (
                json!({"TTL": "1s", "Status": "weird"}),
                "Status for checks must 'passing', 'warning', 'critical'",
            ),
            (json!({"Script": "x", "Interval": "1s"}), "json: unknown field \"Script\""),
            (
                json!({"OSService": "x", "Interval": "1s"}),
                "Invalid check: OSService checks are not available on this system",
            ),
            (
                json!({"HTTP": "x", "Interval": "1s", "ProxyHTTP": "y"}),
                "Invalid check: ProxyHTTP is not supported",
            ),
            (
                json!({"HTTP": "x", "Interval": "1s", "Header": {"a": "b"}}),
                "json: cannot unmarshal string into Go struct field .Header of type []string",
            ),
        ] {
            let value = json!({"Name": "x", "Check": check});
            assert_eq!(parse_service(&value).unwrap_err(), want, "{value}");
        }
        let weird = json!({"Name": "c", "HTTP": "x", "Status": "weird"});
        assert_eq!(
            parse_check(&weird).unwrap_err(),
            "Bad check status: use passing, warning or critical"
        );
    }

    #[test]
    fn a_check_may_name_its_service() {
        let spec = parse_check(&json!({
            "id": "c2", "name": "c", "http": "http://x", "interval": "10ms", "timeout": "5s",
            "tls_skip_verify": true, "service_id": "web", "success_before_passing": 2,
        }))
        .unwrap();
        assert_eq!((spec.check.id.as_str(), spec.check.service_id.as_str()), ("c2", "web"));
        assert_eq!(spec.check.definition.interval_ms, 10);
        assert_eq!(spec.success_before_passing, 2);
    }
}
