//! What happens to options of Consul that this program doesn't support.
//!
//! An option that asks for protection, such as an audit log, is an error and never a
//! warning: an agent that starts without the encryption that it was configured for is worse than
//! one that doesn't start. Any other unsupported option is accepted with a warning, so that a
//! migration from Consul starts with the same files.

use serde_json::Value;

use super::layer::{ConfigError, Layer};
use super::options::Support;

/// Switches for which `true` describes what this program does.
const ALWAYS_TRUE: &[&str] = &["disable_remote_exec", "telemetry.filter_default"];

/// Adds a warning for each configured option that has no effect.
///
/// # Errors
///
/// Options ask for protection that this program doesn't have. The error names all of them.
pub(super) fn check_unsupported(
    configured: &Layer,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let mut refused = Vec::new();
    for (setting, value) in configured.iter() {
        let key = setting.key;
        match setting.support {
            Support::Refused if is_enabled(value) => refused.push(key),
            Support::Warned if is_enabled(value) != ALWAYS_TRUE.contains(&key) => {
                warnings.push(format!("config key {key} is accepted but has no effect yet"));
            }
            Support::Used | Support::Ignored | Support::Warned | Support::Refused => {}
        }
    }
    let (verb, pronoun) = match refused.len() {
        0 => return Ok(()),
        1 => ("is", "it"),
        _ => ("are", "them"),
    };
    Err(ConfigError::new(format!(
        "{} {verb} not supported yet. Remove {pronoun} to start without this protection",
        refused.join(", ")
    )))
}

/// Returns false for a value that switches a feature off: empty, `false`, or a port below 1.
fn is_enabled(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(switch) => *switch,
        Value::Number(number) => number.as_f64().is_none_or(|number| number > 0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => items.iter().any(is_enabled),
        // `auto_config` has a second switch, for servers.
        Value::Object(_) if value["enabled"] == false => is_enabled(&value["authorization"]),
        Value::Object(entries) => entries.values().any(is_enabled),
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    /// The warnings or the error for a piece of configuration.
    fn load(hcl: &str) -> Result<Vec<String>, String> {
        let args = ["-data-dir=/x", "-node=n", "-hcl", hcl].map(str::to_owned);
        let config = Config::load(&args).map_err(|error| error.to_string())?;
        Ok(config.warnings)
    }

    #[test]
    fn missing_protection_prevents_the_start() {
        let table = [
            ("auto_config { enabled = false authorization { enabled = true } }", "auto_config"),
            ("tls { later { verify = true } }", "tls"),
        ];
        for (hcl, key) in table {
            let message =
                format!("{key} is not supported yet. Remove it to start without this protection");
            assert_eq!(load(hcl), Err(message), "{hcl}");
        }
        let both = "audit, auto_config are not supported yet. Remove them to start without this protection";
        let hcl = "audit { enabled = true } auto_config { enabled = true }";
        assert_eq!(load(hcl), Err(both.to_owned()));
        let off = "acl { enabled = false }\nencrypt = \"\"\nverify_incoming = false\n\
                   tls { defaults { verify_incoming = false } }\nports { https = -1 }";
        assert_eq!(load(off), Ok(Vec::new()));
        let unused = r#"auto_encrypt { tls = false dns_san = ["a"] } disable_remote_exec = true
            audit { enabled = false sink "a" { type = "file" } } limits { rpc_max_burst = -1 }
            tls { defaults { tls_min_version = "TLSv1_2" } }"#;
        assert_eq!(load(unused), Ok(Vec::new()));
    }

    #[test]
    fn options_of_later_versions_are_accepted_with_a_warning() {
        for (hcl, key) in [
            ("advertise_reconnect_timeout = \"15m\"", "advertise_reconnect_timeout"),
            ("version = \"1.22.0\"", "version"),
            ("ui_config { enabled = true later = 1 }", "ui_config"),
            ("acl { tokens { later = \"a\" } }", "acl.tokens"),
            ("disable_remote_exec = false", "disable_remote_exec"),
            ("auto_reload_config = true", "auto_reload_config"),
            ("default_intention_policy = \"deny\"", "default_intention_policy"),
            ("http_config { read_timeout = \"-1s\" }", "http_config.read_timeout"),
            ("limits { rpc_client_timeout = \"60s\" }", "limits.rpc_client_timeout"),
            ("locality { region = \"a\" zone = \"b\" }", "locality"),
            ("partition = \"default\"", "partition"),
            (
                "performance { grpc_keepalive_interval = \"30s\" }",
                "performance.grpc_keepalive_interval",
            ),
            ("server_rejoin_age_max = \"168h\"", "server_rejoin_age_max"),
            ("telemetry { certificate { enabled = true } }", "telemetry.certificate"),
            ("telemetry { disable_compat_1.9 = true }", "telemetry.disable_compat_1.9"),
            ("{\"telemetry\": {\"disable_compat_1.9\": true}}", "telemetry.disable_compat_1.9"),
            ("telemetry { enable_host_metrics = true }", "telemetry.enable_host_metrics"),
        ] {
            let message = format!("config key {key} is accepted but has no effect yet");
            assert_eq!(load(hcl), Ok(vec![message]), "{hcl}");
        }
    }

    #[test]
    fn options_without_effect_are_warned_about_once() {
        let warnings = load(
            "connect { enabled = true }\nui_dir = \"a\"\nui_dir = \"b\"\nports { grpc = 8502 }\n\
             telemetry { statsd_address = \"x:1\" }\ndisable_update_check = true",
        );
        let keys = ["connect", "ports.grpc", "telemetry.statsd_address", "ui_dir"];
        let lines = keys.map(|key| format!("config key {key} is accepted but has no effect yet"));
        assert_eq!(warnings, Ok(lines.to_vec()));
    }
}
