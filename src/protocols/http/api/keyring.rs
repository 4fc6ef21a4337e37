//! `/v1/operator/keyring`: the gossip encryption keys of all members.
//!
//! Consul has a LAN and a WAN pool and reports on each of them. Portolan has only one pool in each
//! datacenter. It shows their members as LAN pools, and the servers of all also as the WAN pool.
//! Source: Consul HTTP API, "Keyring".

use base::go_format::{self, quoted};
use base::seal::KeyringError;
use gossip::{DatacenterKeys, KeyringOperation, PoolKeys};
use serde_json::{Value, json};

use super::call::{Call, Outcome, Output};
use super::error::Failure;
use super::json::{self, Fields};
use super::{go_base64, keyring_links};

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
    require_server(&call)?;
    let pools = carry_out(&call, KeyringOperation::List, local).await?;
    let row = |pool: &Pool| {
        json!({
            "WAN": pool.is_wan,
            "Datacenter": pool.datacenter,
            "Segment": "",
            "Keys": pool.outcome.keys,
            "PrimaryKeys": pool.outcome.primary,
            "NumNodes": pool.outcome.asked,
        })
    };
    let rows: Vec<_> = pools.iter().map(row).collect();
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
    require_server(&call)?;
    if let Err(why) = go_base64::decode(&key) {
        let datacenter = &call.options.datacenter;
        return Err(Failure::internal(errors(&[
            format!("WAN error: {why}"),
            format!("{datacenter} (LAN) error: {why}"),
        ])));
    }
    carry_out(&call, verb(key), false).await?;
    Ok(Output::empty())
}

/// The members of one datacenter, or the servers of all.
struct Pool {
    is_wan: bool,
    datacenter: String,
    outcome: PoolKeys,
}

/// Applies an operation here, and unless `local` is set in all datacenters that share a key. Fails if a member or
/// a datacenter reported an error or did not answer. The others have applied it then.
async fn carry_out(
    call: &Call,
    operation: KeyringOperation,
    local: bool,
) -> Result<Vec<Pool>, Failure> {
    // The operation may remove the only key that is shared.
    let keys = if local { Vec::new() } else { keyring_links::shared_keys(call) };
    let (report, others) = tokio::join!(
        call.backends.gossip.keyring(operation.clone()),
        keyring_links::ask_all(call, &keys, &operation)
    );
    let own = call.options.datacenter.clone();
    let (mut servers, mut pools, mut failures) = (PoolKeys::default(), Vec::new(), Vec::new());
    for (datacenter, outcome) in
        std::iter::once((own.clone(), Ok(DatacenterKeys::of(&report)))).chain(others)
    {
        match outcome {
            Ok(found) => {
                servers.add_servers(&datacenter, &found.servers);
                pools.push(Pool { is_wan: false, datacenter, outcome: found.members });
            }
            Err(why) => {
                failures.push(format!("{datacenter} (LAN) error: {}", Failure::from(why).text));
            }
        }
    }
    if !local {
        pools.insert(0, Pool { is_wan: true, datacenter: own, outcome: servers });
    }
    let lines: Vec<_> = pools.iter().flat_map(error_lines).chain(failures).collect();
    if lines.is_empty() { Ok(pools) } else { Err(Failure::internal(errors(&lines))) }
}

/// The errors of one pool, with Serf's texts. The list is empty if all members succeeded.
fn error_lines(pool: &Pool) -> Vec<String> {
    let PoolKeys { asked, answered, failed, .. } = &pool.outcome;
    let pool = if pool.is_wan { "WAN".to_owned() } else { format!("{} (LAN)", pool.datacenter) };
    if failed.is_empty() && answered == asked {
        return Vec::new();
    }
    let head = if failed.is_empty() {
        format!("{pool} error: {answered}/{asked} nodes reported success")
    } else {
        format!("{pool} error: {}/{asked} nodes reported failure", failed.len())
    };
    let each = failed.iter().map(|(name, why)| format!("{name}: {}", capitalized(why)));
    std::iter::once(head).chain(each).collect()
}

/// Makes the first letter of an error a capital, as in Consul, except for errors about the form of
/// a key. Members of all versions send only the text.
fn capitalized(why: &str) -> String {
    let mut letters = why.chars();
    match letters.next() {
        Some(first) if why != KeyringError::Size.to_string() => {
            first.to_uppercase().chain(letters).collect()
        }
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
    let noun = if lines.len() == 1 { "error" } else { "errors" };
    format!("{} {noun} occurred:\n\t* {}\n\n", lines.len(), lines.join("\n\t* "))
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
