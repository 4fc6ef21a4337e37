//! `session`: creates, shows, renews and destroys sessions, which hold locks on keys.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use cli_base::columns::{pairs, row};
use cli_base::console::{Console, DONE};
use cli_base::known_error::KnownError;
use cli_base::listing::Listing;
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use config::{format_duration, read_duration};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// Manages the sessions that hold locks.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Session {
    Create(Create),
    Destroy(Destroy),
    Info(Info),
    List(List),
    Renew(Renew),
}

/// Creates a session and prints its id.
#[derive(Debug, clap::Args)]
pub(super) struct Create {
    #[command(flatten)]
    target: Servers,
    /// What happens to the locked keys when the session ends: release or delete.
    #[arg(long, value_name = "release|delete")]
    behavior: Option<String>,
    /// End the session when this check of its node fails; may be repeated; by default serfHealth.
    #[arg(long, value_name = "check")]
    check: Vec<String>,
    /// How long the session's locks cannot be acquired after the session was invalidated.
    #[arg(long = "lock-delay", value_name = "duration")]
    lock_delay: Option<String>,
    /// Name that describes the session.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    /// End the session only when its TTL ends, and not when a check fails.
    #[arg(long = "no-checks")]
    no_checks: bool,
    /// Node that the session belongs to; by default that of the agent.
    #[arg(long, value_name = "node")]
    node: Option<String>,
    /// End the session unless it is renewed within this time.
    #[arg(long, value_name = "duration")]
    ttl: Option<String>,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Destroys a session and releases its locks.
#[derive(Debug, clap::Args)]
pub(super) struct Destroy {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "ID")]
    args: Vec<String>,
}

/// Shows a session.
#[derive(Debug, clap::Args)]
pub(super) struct Info {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "ID")]
    args: Vec<String>,
}

/// Lists sessions.
#[derive(Debug, clap::Args)]
pub(super) struct List {
    #[command(flatten)]
    target: Servers,
    /// Show only sessions of this node.
    #[arg(long, value_name = "node")]
    node: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Renews a session's TTL.
#[derive(Debug, clap::Args)]
pub(super) struct Renew {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "ID")]
    args: Vec<String>,
}

/// A session as the HTTP API returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(rename = "ID")]
    id: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    node: String,
    #[serde(default)]
    lock_delay: u64,
    #[serde(default)]
    behavior: String,
    #[serde(rename = "TTL", default)]
    ttl: String,
    #[serde(default)]
    node_checks: Option<Vec<String>>,
    #[serde(default)]
    service_checks: Option<Vec<Value>>,
    create_index: u64,
    modify_index: u64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
/// The answer to a request that creates a session.
pub(super) struct Created {
    #[serde(rename = "ID")]
    pub(super) id: String,
}

impl Session {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Create(create) => create.run(console).await,
            Self::Destroy(destroy) => destroy.run(console).await,
            Self::Info(info) => info.run(console).await,
            Self::List(list) => list.run(console).await,
            Self::Renew(renew) => renew.run(console).await,
        }
    }
}

impl Create {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let mut body = Map::new();
        let mut set = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                body.insert(name.to_owned(), Value::from(value));
            }
        };
        for (flag, text) in [("lock-delay", &self.lock_delay), ("ttl", &self.ttl)] {
            if let Some(Err(why)) = text.as_deref().map(read_duration) {
                return console.fail(format_args!("--{flag}: {why}"));
            }
        }
        set("Name", self.name);
        set("Node", self.node);
        set("TTL", self.ttl);
        set("LockDelay", self.lock_delay);
        set("Behavior", self.behavior);
        if self.no_checks || !self.check.is_empty() {
            let checks = if self.no_checks { Vec::new() } else { self.check };
            body.insert("Checks".to_owned(), json!(checks));
        }
        let body = serde_json::to_vec(&body)?;
        let answer = self.target.open()?.put("session/create", &[], body).await;
        let created: Created =
            answer.and_then(|answer| answer.json()).context("Error creating session")?;
        console.print(created.id)?;
        Ok(DONE)
    }
}

impl Destroy {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [id] = self.args.as_slice() else { return one_id(console, self.args.len()) };
        let path = ApiPath::named("session/destroy/", id);
        let answer = self.target.open()?.put(path, &[], Vec::new()).await;
        answer.and_then(|answer| answer.flag()).context("Error destroying session")?;
        console.print(format_args!("Destroyed session: {id}"))?;
        Ok(DONE)
    }
}

impl Info {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [id] = self.args.as_slice() else { return one_id(console, self.args.len()) };
        let path = ApiPath::named("session/info/", id);
        let found = self.target.open()?.get_stored::<Option<Vec<Entry>>>(path, &[]).await;
        let found = found.context("Error reading session")?.unwrap_or_default();
        let Some(entry) = found.first() else {
            return console.fail(format_args!("Error! No session exists with id: {id}"));
        };
        console.print(entry.details())?;
        Ok(DONE)
    }
}

impl List {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let path = match &self.node {
            Some(node) => ApiPath::named("session/node/", node),
            None => ApiPath::from("session/list"),
        };
        let found = self.target.open()?.get_stored::<Option<Vec<Entry>>>(path, &[]).await;
        let mut found = found.context("Error listing sessions")?.unwrap_or_default();
        found.sort_by_key(|entry| entry.create_index);
        let mut rows = vec![row(["ID", "Name", "Node", "TTL", "Behavior"])];
        rows.extend(found.iter().map(|entry| {
            row([
                &entry.id,
                or_dash(&entry.name),
                &entry.node,
                or_dash(&entry.ttl),
                &entry.behavior,
            ])
        }));
        self.listing.print(&rows, console)?;
        Ok(DONE)
    }
}

impl Renew {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [id] = self.args.as_slice() else { return one_id(console, self.args.len()) };
        let path = ApiPath::named("session/renew/", id);
        let api = self.target.open()?;
        let answer = api.send(reqwest::Method::PUT, path, &[], Vec::new()).await;
        let failed = "Error renewing session";
        let answer = answer.context(failed)?;
        if answer.known_error() == Some(KnownError::NoSession) {
            return console.fail(format_args!("Error! No session exists with id: {id}"));
        }
        let renewed = answer.expect_ok().and_then(|answer| answer.list::<Entry>());
        let renewed = renewed.context(failed)?;
        let ttl = renewed.first().map_or("-", |entry| or_dash(&entry.ttl));
        console.print(format_args!("Renewed session: {id} (TTL {ttl})"))?;
        Ok(DONE)
    }
}

impl Entry {
    fn details(&self) -> String {
        let checks = self.node_checks.iter().flatten().cloned().collect::<Vec<_>>().join(",");
        let mut services = String::new();
        for check in self.service_checks.iter().flatten() {
            let comma = if services.is_empty() { "" } else { "," };
            let id = check
                .get("ID")
                .and_then(Value::as_str)
                .map_or_else(|| check.to_string(), str::to_owned);
            write!(services, "{comma}{id}").expect("a String takes every write");
        }
        let delay = format_duration(std::time::Duration::from_nanos(self.lock_delay));
        pairs(&[
            ("ID", self.id.clone()),
            ("Name", or_dash(&self.name).to_owned()),
            ("Node", self.node.clone()),
            ("Behavior", self.behavior.clone()),
            ("TTL", or_dash(&self.ttl).to_owned()),
            ("LockDelay", delay),
            ("NodeChecks", or_dash(&checks).to_owned()),
            ("ServiceChecks", or_dash(&services).to_owned()),
            ("CreateIndex", self.create_index.to_string()),
            ("ModifyIndex", self.modify_index.to_string()),
        ])
    }
}

/// Shows an empty value as a dash.
fn or_dash(text: &str) -> &str {
    if text.is_empty() { "-" } else { text }
}

/// The error for a command that needs exactly one id.
fn one_id(console: &mut Console<'_>, got: usize) -> Result<u8> {
    match got {
        0 => console.fail("Error! Missing ID argument"),
        got => console.wrong_number_of_arguments(1, got),
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    const ENTRY: &str = r#"[{"ID":"i","Name":"","Node":"vm","LockDelay":15000000000,
        "Behavior":"release","TTL":"15s","NodeChecks":["serfHealth"],"ServiceChecks":null,
        "CreateIndex":2,"ModifyIndex":3}]"#;

    #[test]
    fn sessions_are_created_and_shown() {
        let line =
            ["session", "create", "-ttl=15s", "-name=n", "-lock-delay=0s", "-behavior=delete"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, r#"{"ID":"i"}"#)]);
        assert_eq!((code, out.as_str()), (0, "i\n"));
        let body = r#"{"Name":"n","TTL":"15s","LockDelay":"0s","Behavior":"delete"}"#;
        assert_eq!(requests, [format!("PUT /v1/session/create {body}")]);
        let (code, out, _, _) = COMMANDS.run_with(&["session", "list"], &[(200, ENTRY)]);
        let shown = "ID  Name  Node  TTL  Behavior\ni   -     vm    15s  release\n";
        assert_eq!((code, out.as_str()), (0, shown));
        let (_, out, _, _) = COMMANDS.run_with(&["session", "info", "i"], &[(200, ENTRY)]);
        assert!(out.contains("LockDelay          15s\n"), "{out}");
        let (code, out, _, _) = COMMANDS.run_with(&["session", "renew", "i"], &[(200, ENTRY)]);
        assert_eq!((code, out.as_str()), (0, "Renewed session: i (TTL 15s)\n"));
        let (code, _, err, _) =
            COMMANDS.run_with(&["session", "renew", "i"], &[(404, "Session id 'i' not found")]);
        assert_eq!((code, err.as_str()), (1, "Error! No session exists with id: i\n"));
        let (code, _, err, _) = COMMANDS.run_with(&["session", "create", "-ttl=5"], &[]);
        assert!(code == 1 && err.starts_with("--ttl: invalid duration"), "{err}");
        let (code, out, _, _) = COMMANDS.run_with(&["session", "destroy", "i"], &[(200, "true")]);
        assert_eq!((code, out.as_str()), (0, "Destroyed session: i\n"));
    }
}
