//! `keyring`: shows and changes the gossip keys of all members.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use cli_base::answer::Answer;
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::listing::{Listing, print_json};
use cli_base::target::Target;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use super::membership::usage;

/// Maximum number of nodes that relay a response. Source: Consul HTTP API, "Keyring".
const RELAY_FACTOR_MAX: i64 = 5;

/// Manages the gossip encryption keys.
///
/// To replace a key, install the new one, make it the primary one with --use, and remove the old
/// one.
///
/// The command also covers datacenters that were joined with "join --wan", if they share a gossip key with this one. The
/// request is encrypted with that key, so no other datacenter can read or change keys. A secure cluster never takes part. If
/// a datacenter is down, the command fails, but the others have made the change. Repeat the command until it succeeds before
/// you take the next step.
#[derive(Debug, clap::Args)]
pub(super) struct Keyring {
    #[command(flatten)]
    target: Target,
    /// Install this key on all members.
    #[arg(long, value_name = "string", default_value = "")]
    install: String,
    /// List the installed keys, and how many members have each.
    #[arg(long)]
    list: bool,
    /// List the primary keys, and how many members use each.
    #[arg(long = "list-primary")]
    list_primary: bool,
    /// List only the keys of this datacenter.
    #[arg(long = "local-only")]
    local_only: bool,
    /// Relay responses through this many other nodes, at most 5.
    #[arg(
        long = "relay-factor",
        value_name = "int",
        default_value_t = 0,
        allow_negative_numbers = true
    )]
    relay_factor: i64,
    /// Remove this key from all members. The primary key cannot be removed.
    #[arg(long, value_name = "string", default_value = "")]
    remove: String,
    /// Make this installed key the primary one, with which members encrypt.
    #[arg(long = "use", value_name = "string", default_value = "")]
    make_primary: String,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// The keys of one datacenter, or of the servers of all datacenters.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Ring {
    #[serde(rename = "WAN")]
    wan: bool,
    datacenter: String,
    #[serde(default)]
    segment: String,
    messages: Option<BTreeMap<String, String>>,
    keys: BTreeMap<String, u32>,
    #[serde(default)]
    primary_keys: BTreeMap<String, u32>,
    num_nodes: u32,
}

impl Keyring {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let changes = [
            (Method::POST, &self.install, "Installing new gossip encryption key..."),
            (Method::PUT, &self.make_primary, "Changing primary gossip encryption key..."),
            (Method::DELETE, &self.remove, "Removing gossip encryption key..."),
        ];
        let changes: Vec<_> = changes.into_iter().filter(|(_, key, _)| !key.is_empty()).collect();
        match changes.len() + usize::from(self.list) + usize::from(self.list_primary) {
            0 => return usage(console, "keyring"),
            1 => {}
            _ => return console.fail("Only a single action is allowed"),
        }
        if !(0..=RELAY_FACTOR_MAX).contains(&self.relay_factor) {
            return console.fail(format_args!(
                "Error parsing relay factor: Relay factor must be in range: [0, {RELAY_FACTOR_MAX}]"
            ));
        }
        if self.local_only && !changes.is_empty() {
            return console
                .fail("Error validating local-only: local-only can only be set for list requests");
        }
        if self.listing.is_json() && !changes.is_empty() {
            return console.fail("--format json needs --list or --list-primary");
        }
        let relay = self.relay_factor.to_string();
        let mut query = Vec::new();
        if self.relay_factor > 0 {
            query.push(("relay-factor", relay.as_str()));
        }
        let api = self.target.open()?;
        if let Some((method, key, doing)) = changes.into_iter().next() {
            console.print(format_args!("==> {doing}"))?;
            let body = serde_json::to_vec(&json!({"Key": key}))?;
            let done = api.send(method, "operator/keyring", &query, body).await;
            done.and_then(Answer::expect_done).context("error")?;
            return Ok(DONE);
        }
        if self.local_only {
            query.push(("local-only", "true"));
        }
        self.print_keys(&api, &query, console).await.map(|()| DONE)
    }

    async fn print_keys(
        &self,
        api: &Api,
        query: &[(&str, &str)],
        console: &mut Console<'_>,
    ) -> Result<()> {
        if !self.listing.is_json() {
            let which =
                if self.list_primary { "primary encryption keys" } else { "encryption keys" };
            console.print(format_args!("==> Gathering installed {which}..."))?;
        }
        let answer = api.get("operator/keyring", query).await;
        let rings = answer.and_then(|answer| answer.list::<Ring>()).context("error")?;

        let mut objects = Vec::new();
        for ring in &rings {
            let keys = if self.list_primary { &ring.primary_keys } else { &ring.keys };
            if self.listing.is_json() {
                let Ring { datacenter, wan, num_nodes, messages, .. } = ring;
                objects.push(json!({
                    "Datacenter": datacenter, "WAN": wan, "Keys": keys, "NumNodes": num_nodes, "Messages": messages,
                }));
            } else {
                console.print(format_ring(ring, keys))?;
            }
        }
        if self.listing.is_json() { print_json(&objects, console) } else { Ok(()) }
    }
}

fn format_ring(ring: &Ring, keys: &BTreeMap<String, u32>) -> String {
    let pool = if ring.wan { "WAN".to_owned() } else { format!("{} (LAN)", ring.datacenter) };
    let segment = match ring.segment.as_str() {
        "" => String::new(),
        segment => format!(" [{segment}]"),
    };
    let mut lines = vec![format!("\n{pool}{segment}:")];
    let messages = ring.messages.iter().flatten();
    lines.extend(messages.map(|(node, message)| format!("  ===> {node}: {message}")));
    let of = ring.num_nodes;
    lines.extend(keys.iter().map(|(key, count)| format!("  {key} [{count}/{of}]")));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn keys_are_listed_and_changed() {
        let rings = r#"[
            {"WAN":true,"Datacenter":"dc1","Segment":"","Keys":{"a=":1,"b=":2},"PrimaryKeys":{"a=":2},"NumNodes":2},
            {"WAN":false,"Datacenter":"dc1","Segment":"","Keys":{"a=":2},"PrimaryKeys":{},"NumNodes":2}]"#;
        let (code, out, _, requests) =
            COMMANDS.run_with(&["keyring", "-list", "-local-only"], &[(200, rings)]);
        let shown = "==> Gathering installed encryption keys...\n\nWAN:\n  a= [1/2]\n  b= [2/2]\n\n\
                     dc1 (LAN):\n  a= [2/2]\n";
        assert_eq!((code, out.as_str()), (0, shown));
        assert_eq!(requests, ["GET /v1/operator/keyring?local-only=true"]);
        let (_, out, _, _) = COMMANDS.run_with(&["keyring", "-list-primary"], &[(200, rings)]);
        assert!(
            out.starts_with(
                "==> Gathering installed primary encryption keys...\n\nWAN:\n  a= [2/2]"
            )
        );
        for (flag, method) in [("-install=k", "POST"), ("-use=k", "PUT"), ("-remove=k", "DELETE")] {
            let line = ["keyring", "-relay-factor=2", flag];
            let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "")]);
            assert!(code == 0 && out.starts_with("==> "), "{out}");
            let want = format!(r#"{method} /v1/operator/keyring?relay-factor=2 {{"Key":"k"}}"#);
            assert_eq!(requests, [want]);
        }
        let (code, _, err, _) = COMMANDS.run_with(&["keyring", "-use=x"], &[(500, "no")]);
        assert_eq!((code, err.as_str()), (1, "error: Unexpected response code: 500 (no)\n"));
    }

    #[test]
    fn wrong_arguments_are_reported() {
        let table: [(&[&str], &str); 4] = [
            (&["keyring"], "Manages the gossip encryption keys"),
            (&["keyring", "-list", "-use=x"], "Only a single action is allowed\n"),
            (
                &["keyring", "-list", "-relay-factor=6"],
                "Error parsing relay factor: Relay factor must be in range: [0, 5]\n",
            ),
            (
                &["keyring", "-use=x", "-local-only"],
                "Error validating local-only: local-only can only be set for list requests\n",
            ),
        ];
        for (line, expected) in table {
            let (code, _, err, _) = COMMANDS.run_with(line, &[]);
            assert!(code == 1 && err.starts_with(expected), "{line:?}: {err}");
        }
    }
}
