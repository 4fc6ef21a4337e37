//! `watch`: prints data of the cluster once, or runs a command whenever the data changes.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::ArgAction;
use cli_base::api::Api;
use cli_base::child::{command, failure, interrupted, start_error};
use cli_base::console::{Console, DONE};
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use config::{WatchCursor, WatchTarget, WatchView};
use reqwest::Method;
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;

use super::membership::usage;

/// Maximum wait of one blocking query.
const WAIT: &str = "10m";

/// The pause after the first failure. Later pauses grow with the square of the number of failures.
const RETRY: Duration = Duration::from_secs(5);

/// Maximum pause after a failure.
const RETRY_MAX: Duration = Duration::from_mins(3);

/// Runs a command whenever data changes.
///
/// Without CHILD, it prints the data once. All words from CHILD on belong to that command.
///
/// The command receives the data as JSON on standard input.
#[derive(Debug, clap::Args)]
pub(super) struct Watch {
    #[command(flatten)]
    target: Servers,
    /// Filter expression, for types services, nodes, service and checks.
    #[arg(long, value_name = "expression", default_value = "")]
    filter: String,
    /// Key to watch, for type key.
    #[arg(long, value_name = "key", default_value = "")]
    key: String,
    /// Event to watch, for type event.
    #[arg(long, value_name = "name", default_value = "")]
    name: String,
    /// Only instances whose checks all pass, for type service.
    #[arg(long, value_name = "bool", action = ArgAction::Set, default_value_t = false)]
    passingonly: bool,
    /// Prefix to watch, for type keyprefix.
    #[arg(long, value_name = "prefix", default_value = "")]
    prefix: String,
    /// Service to watch, for types service and checks.
    #[arg(long, value_name = "name", default_value = "")]
    service: String,
    /// Run CHILD with a shell.
    #[arg(long, value_name = "bool", action = ArgAction::Set, default_value_t = true)]
    shell: bool,
    /// Status of the checks to watch, for type checks.
    #[arg(long, value_name = "state", default_value = "")]
    state: String,
    /// Only instances with this tag, for type service; may be repeated.
    #[arg(long, value_name = "tag")]
    tag: Vec<String>,
    /// What to watch: key, keyprefix, services, nodes, service, checks or event.
    #[arg(long = "type", value_name = "type", default_value = "")]
    kind: String,
    #[arg(value_name = "CHILD", trailing_var_arg = true)]
    args: Vec<String>,
}

/// The watched data at one index.
struct Version {
    value: Value,
    index: u64,
}

impl Watch {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if self.kind.is_empty() {
            console.print_error("Watch type must be specified\n")?;
            return usage(console, "watch");
        }
        let view = self.view()?;
        let api = self.target.open()?;
        let first = read(&view, &api, 0).await.context("Error querying Consul agent")?;
        if self.args.is_empty() {
            let indent = serde_json::ser::PrettyFormatter::with_indent(b"    ");
            let mut text = Vec::new();
            let mut writer = serde_json::Serializer::with_formatter(&mut text, indent);
            serde::Serialize::serialize(&first.value, &mut writer)?;
            console.print(String::from_utf8_lossy(&text))?;
            return Ok(DONE);
        }
        tokio::select! {
            stopped = interrupted() => stopped.map(|()| DONE),
            ended = self.run_on_changes(&view, &api, first, console) => ended,
        }
    }

    /// Runs the command for the current data and after each change, until the command fails.
    async fn run_on_changes(
        &self,
        view: &WatchView,
        api: &Api,
        first: Version,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Version { mut value, mut index } = first;
        let mut failures = 0;
        if let Err(error) = self.run_child(&value, index, console).await {
            return console.fail(format_args!("{error:#}"));
        }
        loop {
            let next = match read(view, api, index).await {
                Ok(next) => next,
                Err(error) => {
                    failures += 1;
                    let pause = RETRY_MAX.min(RETRY * failures * failures);
                    let kind = &self.kind;
                    console.print_error(format_args!(
                        "Watch (type: {kind}) errored: {error:#}, retry in {pause:?}"
                    ))?;
                    tokio::time::sleep(pause).await;
                    continue;
                }
            };
            failures = 0;
            // The index of events only identifies the newest event, and may decrease. If any other
            // index decreases, the data was replaced, so the watch starts again at index 0.
            let of_events = view.mark == WatchCursor::Event;
            let changed = if of_events { next.index != index } else { next.value != value };
            index = if next.index < index && !of_events { 0 } else { next.index };
            if !changed {
                continue;
            }
            value = next.value;
            if let Err(error) = self.run_child(&value, next.index, console).await {
                return console.fail(format_args!("{error:#}"));
            }
        }
    }

    /// Runs the command with the data on its standard input.
    async fn run_child(&self, value: &Value, index: u64, console: &mut Console<'_>) -> Result<()> {
        console.flush()?;
        let mut child = command(&self.args, self.shell).context("no command to run")?;
        child.env("CONSUL_INDEX", index.to_string()).stdin(Stdio::piped());
        let spawned = child.spawn();
        let mut child = spawned.map_err(|error| {
            anyhow::anyhow!("Error starting handler: {}", start_error(&self.args, &error))
        })?;
        if let Some(mut stdin) = child.stdin.take() {
            let mut text = serde_json::to_vec(value)?;
            text.push(b'\n');
            // It is not an error if the command does not read its input.
            if let Err(error) = stdin.write_all(&text).await
                && error.kind() != std::io::ErrorKind::BrokenPipe
            {
                return Err(error.into());
            }
        }
        match failure(child.wait().await?) {
            None => Ok(()),
            Some(why) => bail!("Error executing handler: {why}"),
        }
    }

    /// Checks the flags, and returns the endpoint and the form of the data.
    fn view(&self) -> Result<WatchView> {
        let target = WatchTarget {
            kind: self.kind.clone(),
            filter: self.filter.clone(),
            key: self.key.clone(),
            prefix: self.prefix.clone(),
            service: self.service.clone(),
            tags: self.tag.clone(),
            passing_only: self.passingonly,
            state: self.state.clone(),
            name: self.name.clone(),
            ..WatchTarget::default()
        };
        let view = target.to_view();
        let unexpected = self.flags_of_other_types();
        match view {
            Ok(_) if !unexpected.is_empty() => {
                bail!("Invalid parameters: [{}]", unexpected.join(" "))
            }
            Ok(view) if view.mark == WatchCursor::Hash => {
                bail!("Type {} is not supported in the CLI tool", self.kind)
            }
            view => Ok(view?),
        }
    }

    /// The flags that were given but belong to other types.
    fn flags_of_other_types(&self) -> Vec<&'static str> {
        let given = [
            ("key", !self.key.is_empty(), &["key"][..]),
            ("name", !self.name.is_empty(), &["event"]),
            ("passingonly", self.passingonly, &["service"]),
            ("prefix", !self.prefix.is_empty(), &["keyprefix"]),
            ("service", !self.service.is_empty(), &["service", "checks"]),
            ("state", !self.state.is_empty(), &["checks"]),
            ("tag", !self.tag.is_empty(), &["service"]),
        ];
        let others = given
            .into_iter()
            .filter(|(_, is_given, kinds)| *is_given && !kinds.contains(&self.kind.as_str()));
        others.map(|(name, ..)| name).collect()
    }
}

/// Reads the watched data. If `known` is not 0, first waits for a change after this index.
async fn read(view: &WatchView, api: &Api, known: u64) -> Result<Version> {
    let after = known.to_string();
    let mut query: Vec<_> =
        view.query.iter().map(|(name, value)| (*name, value.as_str())).collect();
    if known != 0 {
        query.extend([("index", after.as_str()), ("wait", WAIT)]);
    }
    let path = ApiPath::named(view.route, &view.name);
    let answer = api.send(Method::GET, path, &query, Vec::new()).await?;
    let index = answer.index.unwrap_or_default();
    if view.keys && answer.is_no_key() {
        return Ok(Version { value: Value::Null, index });
    }
    let value = view.show(answer.expect_ok()?.stored()?, known);
    Ok(Version { value, index })
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn data_is_printed_once() {
        let pair =
            r#"[{"LockIndex":0,"Key":"a","Flags":3,"Value":null,"CreateIndex":1,"ModifyIndex":2}]"#;
        let shown = "{\n    \"Key\": \"a\",\n    \"CreateIndex\": 1,\n    \"ModifyIndex\": 2,\n    \
                     \"LockIndex\": 0,\n    \"Flags\": 3,\n    \
                     \"Value\": null,\n    \"Session\": \"\"\n}\n";
        let table: [(&[&str], u16, &str, &str, &str); 6] = [
            (&["watch", "-type=key", "-key=a"], 200, pair, "kv/a", shown),
            (&["watch", "-type=key", "-key=a"], 404, "", "kv/a", "null\n"),
            (
                &["watch", "-type=services"],
                200,
                r#"{"b":[],"a":[]}"#,
                "catalog/services",
                "{\n    \"b\": [],\n    \"a\": []\n}\n",
            ),
            (
                &["watch", "-type=service", "-service=w", "-tag=t", "-passingonly"],
                200,
                "[]",
                "health/service/w?tag=t&passing=1",
                "[]\n",
            ),
            (
                &["watch", "-type=checks", "-state=passing"],
                200,
                "[]",
                "health/state/passing",
                "[]\n",
            ),
            (&["watch", "-type=keyprefix", "-prefix=p/"], 404, "", "kv/p/?recurse", "null\n"),
        ];
        for (line, status, body, path, shown) in table {
            let (code, out, err, requests) = COMMANDS.run_with(line, &[(status, body)]);
            assert_eq!((code, out.as_str(), err.as_str()), (0, shown, ""), "{line:?}");
            assert_eq!(requests, [format!("GET /v1/{path}")], "{line:?}");
        }
    }

    #[test]
    fn command_runs_on_each_change_until_it_fails() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("seen");
        let child = format!("cat >> {0}; test $(grep -c . {0}) -lt 2", file.display());
        let line = ["watch", "-type=services", &child];
        let answers = [(200, r#"{"a":[]}"#), (200, r#"{"a":[]}"#), (200, r#"{"b":[]}"#)];
        let (code, _, err, requests) = COMMANDS.run_with(&line, &answers);
        assert_eq!((code, err.as_str()), (1, "Error executing handler: exit status 1\n"));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "{\"a\":[]}\n{\"b\":[]}\n");
        assert_eq!(requests[2], "GET /v1/catalog/services?index=7&wait=10m");
    }

    #[test]
    fn events_are_selected_by_name() {
        let line = ["watch", "-type=event", "-name=e"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, "[]")]);
        assert_eq!((code, out.as_str()), (0, "[]\n"));
        assert_eq!(requests, ["GET /v1/event/list?name=e"]);
    }

    #[test]
    fn wrong_arguments_are_reported() {
        let table: [(&[&str], &str); 7] = [
            (&["watch", "-type=nodes", "-key=a"], "Invalid parameters: [key]\n"),
            (
                &["watch", "-type=key", "-key=a", "-service=b", "-tag=c"],
                "Invalid parameters: [service tag]\n",
            ),
            (
                &["watch", "-type=agent_service"],
                "Type agent_service is not supported in the CLI tool\n",
            ),
            (&["watch", "-type=key"], "Must specify a single key to watch\n"),
            (&["watch", "-type=x"], "Unsupported watch type: x\n"),
            (
                &["watch", "-type=checks", "-state=a", "-service=b"],
                "Cannot specify service and state\n",
            ),
            (&["watch", "-type=service"], "Must specify a single service to watch\n"),
        ];
        for (line, expected) in table {
            let (code, _, err, _) = COMMANDS.run_with(line, &[]);
            assert_eq!((code, err.as_str()), (1, expected), "{line:?}");
        }
    }
}
