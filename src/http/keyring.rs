//! `/v1/operator/keyring`: the gossip encryption keys of all members.
//!
//! Consul has a LAN and a WAN pool and reports on each of them. Portolan has only one pool. It
//! shows all members as the LAN pool, and the servers also as the WAN pool.
//! Source: Consul HTTP API, "Keyring".

use base::go_format::{self, quoted};
use serde_json::{Value, json};

use super::call::{Call, Outcome, Output};
use super::error::Failure;
use super::go_base64;
use super::json::{self, Fields};
use crate::gossip::{KeyringOperation, KeyringReport};

/// Maximum length of a request body with a key, in bytes.
const BODY_BYTES_MAX: usize = 4 * 1024;
/// Maximum relay factor, as in Consul. The relay factor has no effect in Portolan.
const RELAYS_MAX: i64 = 5;

/// The answer to an invalid request.
fn bad(text: &str) -> Failure {
    Failure::bad(format!("Bad request: {text}"))
}

/// `GET`: all keys, and how many members have each of them.
pub(super) async fn list(call: Call) -> Outcome {
    check_relay_factor(&call)?;
    let local = local_only(&call)?;
    call.check_datacenter()?;
    require_server(&call)?;
    let report = call.backends.gossip.keyring(KeyringOperation::List).await;
    require_success(&call, &report, local)?;
    let row = |wan: bool, report: &KeyringReport| {
        let (keys, primary) = report.keys();
        json!({
            "WAN": wan,
            "Datacenter": call.options.datacenter,
            "Segment": "",
            "Keys": keys,
            "PrimaryKeys": primary,
            "NumNodes": report.members.len(),
        })
    };
    let mut rows = vec![row(false, &report)];
    if !local {
        rows.insert(0, row(true, &servers(&report)));
    }
    Ok(call.json(&rows))
}

/// `POST`, `PUT` and `DELETE`: installs a key, uses it for encryption, or removes it. Answers when
/// every member has finished, or after some seconds with an error that names the members that
/// failed.
pub(super) async fn change(mut call: Call, verb: fn(String) -> KeyringOperation) -> Outcome {
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    let decode = |text: String| bad(&format!("Request decode failed: {text}"));
    let value = json::parse(&body).map_err(decode)?;
    let key = key(&value).map_err(decode)?;
    check_relay_factor(&call)?;
    if local_only(&call)? {
        return Err(bad("Invalid use of local-only: local-only can only be set for list requests"));
    }
    call.check_datacenter()?;
    require_server(&call)?;
    if let Err(why) = go_base64::decode(&key) {
        let datacenter = &call.options.datacenter;
        return Err(Failure::internal(errors(&[
            format!("WAN error: {why}"),
            format!("{datacenter} (LAN) error: {why}"),
        ])));
    }
    let report = call.backends.gossip.keyring(verb(key)).await;
    require_success(&call, &report, false)?;
    Ok(Output::empty())
}

/// Returns the part of the report that is about servers.
fn servers(report: &KeyringReport) -> KeyringReport {
    report.of(|member| member.server_port > 0)
}

/// Fails if a member reported an error or did not answer.
fn require_success(call: &Call, report: &KeyringReport, local: bool) -> Result<(), Failure> {
    let datacenter = &call.options.datacenter;
    let mut lines = Vec::new();
    if !local {
        let wan_name = |name: &str| format!("{name}.{datacenter}");
        lines.extend(error_lines("WAN", &servers(report), wan_name));
    }
    lines.extend(error_lines(&format!("{datacenter} (LAN)"), report, str::to_owned));
    if lines.is_empty() { Ok(()) } else { Err(Failure::internal(errors(&lines))) }
}

/// The errors of one pool, with Serf's texts. The list is empty if all members succeeded.
/// `shown_name` is the name of a member in that pool.
fn error_lines(
    pool: &str,
    report: &KeyringReport,
    shown_name: impl Fn(&str) -> String,
) -> Vec<String> {
    let (asked, failed) = (report.members.len(), report.failed());
    let answered = report.answers.len();
    if failed.is_empty() && answered == asked {
        return Vec::new();
    }
    let head = if failed.is_empty() {
        format!("{pool} error: {answered}/{asked} nodes reported success")
    } else {
        format!("{pool} error: {}/{asked} nodes reported failure", failed.len())
    };
    let each =
        failed.iter().map(|(name, why)| format!("{}: {}", shown_name(name), capitalized(why)));
    std::iter::once(head).chain(each).collect()
}

/// Makes the first letter of an error a capital, as in Consul, except for errors about the form of
/// a key.
fn capitalized(why: &str) -> String {
    let mut letters = why.chars();
    match letters.next() {
        Some(first) if !why.starts_with("key ") => first.to_uppercase().chain(letters).collect(),
        _ => why.to_owned(),
    }
}

/// Fails if this agent is not a server, as in Consul.
fn require_server(call: &Call) -> Result<(), Failure> {
    if call.options.server_port > 0 {
        return Ok(());
    }
    Err(Failure::internal("keyring operations must run against a server node"))
}

/// Decodes the key of a body.
pub(super) fn key(value: &Value) -> Result<String, String> {
    let mut fields = Fields::of(value, "agent.keyringArgs")?;
    let key = fields.string("Key")?;
    fields.ignore(&["Token", "RelayFactor", "LocalOnly"]);
    fields.finish()?;
    Ok(key)
}

fn check_relay_factor(call: &Call) -> Result<(), Failure> {
    let Some(text) = call.params.get("relay-factor").filter(|text| !text.is_empty()) else {
        return Ok(());
    };
    match text.parse::<i64>() {
        Ok(factor) if (0..=RELAYS_MAX).contains(&factor) => Ok(()),
        Ok(_) => Err(bad("Invalid relay-factor: Relay factor must be in range: [0, 5]")),
        Err(_) => Err(bad(&format!(
            "Error parsing relay factor: strconv.Atoi: parsing {}: invalid syntax",
            quoted(text)
        ))),
    }
}

fn local_only(call: &Call) -> Result<bool, Failure> {
    let Some(text) = call.params.get("local-only").filter(|text| !text.is_empty()) else {
        return Ok(false);
    };
    go_format::parse_bool(text).ok_or_else(|| {
        bad(&format!(
            "Error parsing local-only: strconv.ParseBool: parsing {}: invalid syntax",
            quoted(text)
        ))
    })
}

/// Prints several errors as Consul does, with the `multierror` package of Go.
fn errors(lines: &[String]) -> String {
    format!("{} errors occurred:\n\t* {}\n\n", lines.len(), lines.join("\n\t* "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_and_listed() {
        let lines = ["a".to_owned(), "b".to_owned()];
        assert_eq!(errors(&lines), "2 errors occurred:\n\t* a\n\t* b\n\n");
    }
}
