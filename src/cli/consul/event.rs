//! `event`: sends a user event to the members of the cluster.

use anyhow::{Context as _, Result, anyhow};
use base::model::compile_go_regex;
use cli_base::api::{Api, agent_self};
use cli_base::console::{Console, DONE};
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use regex::Regex;
use serde::Deserialize;

use super::membership::usage;

/// Maximum size of a compiled pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 1024 * 1024;

/// Sends an event to the agents.
///
/// Without filters, all agents get it.
#[derive(Debug, clap::Args)]
pub(super) struct Event {
    #[command(flatten)]
    target: Servers,
    /// Name of the event, which must be given.
    #[arg(long, value_name = "string", default_value = "")]
    name: String,
    #[command(flatten)]
    filters: Filters,
    #[arg(value_name = "PAYLOAD")]
    args: Vec<String>,
}

/// The flags that select the agents for an event or a command.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct Filters {
    /// Only agents whose node name matches this regular expression.
    #[arg(long, value_name = "string", default_value = "")]
    node: String,
    /// Only agents with a service whose name matches this regular expression.
    #[arg(long, value_name = "string", default_value = "")]
    service: String,
    /// Only agents on which a service that matches --service has a tag that matches this expression.
    #[arg(long, value_name = "string", default_value = "")]
    tag: String,
}

/// The answer to a request that sends an event.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Fired {
    #[serde(rename = "ID")]
    id: String,
}

impl Filters {
    /// Checks the filters as far as that is possible without an agent.
    pub(super) fn check(&self) -> Result<()> {
        for (which, text) in [("node", &self.node), ("service", &self.service), ("tag", &self.tag)]
        {
            compile(text).with_context(|| format!("Failed to compile {which} filter regexp"))?;
        }
        if !self.tag.is_empty() && self.service.is_empty() {
            return Err(anyhow!("Cannot provide tag filter without service filter."));
        }
        Ok(())
    }
}

impl Event {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if self.name.is_empty() {
            console.print_error("Event name must be specified\n")?;
            return usage(console, "event");
        }
        let payload = match self.args.as_slice() {
            [] => "",
            [payload] => payload,
            _ => {
                console.print_error("Too many command line arguments.\n")?;
                return usage(console, "event");
            }
        };
        self.filters.check()?;
        let api = self.target.open()?;
        node_name(&api).await.context("Error querying Consul agent")?;
        let Filters { node, service, tag } = &self.filters;
        let all = [("node", node.as_str()), ("service", service), ("tag", tag)];
        let query: Vec<_> = all.into_iter().filter(|(_, text)| !text.is_empty()).collect();
        let path = ApiPath::named("event/fire/", &self.name);
        let fired = api.put(path, &query, payload.as_bytes().to_vec()).await;
        let fired: Fired = fired.and_then(|answer| answer.json()).context("Error firing event")?;
        console.print(format_args!("Event ID: {}", fired.id))?;
        Ok(DONE)
    }
}

/// Compiles a regular expression. The error has Go's form.
pub(super) fn compile(text: &str) -> Result<Regex> {
    compile_go_regex(text, PATTERN_BYTES_MAX)
        .map_err(|why| anyhow!("error parsing regexp: {why}: `{text}`"))
}

/// Reads the name of the agent's node.
pub(super) async fn node_name(api: &Api) -> Result<String> {
    Ok(agent_self(api).await?["Config"]["NodeName"].as_str().unwrap_or_default().to_owned())
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn event_is_sent() {
        let own = (200, r#"{"Config":{"NodeName":"n1"}}"#);
        let line = ["event", "-name=a/b", "-node=n", "-service=s", "-tag=t", "load"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[own, (200, r#"{"ID":"x"}"#)]);
        assert_eq!((code, out.as_str()), (0, "Event ID: x\n"));
        assert_eq!(requests[1], "PUT /v1/event/fire/a/b?node=n&service=s&tag=t load");
        let (code, _, err, _) = COMMANDS.run_with(&["event", "-name=a"], &[own, (500, "no")]);
        let expected = "Error firing event: Unexpected response code: 500 (no)\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn wrong_arguments_are_reported() {
        let table: [(&[&str], &str); 4] = [
            (&["event"], "Event name must be specified\n\n"),
            (&["event", "-name=x", "a", "b"], "Too many command line arguments.\n\n"),
            (
                &["event", "-name=x", "-tag=a"],
                "Cannot provide tag filter without service filter.\n",
            ),
            (
                &["event", "-name=x", "-node=("],
                "Failed to compile node filter regexp: error parsing",
            ),
        ];
        for (line, expected) in table {
            let (code, out, err, _) = COMMANDS.run_with(line, &[]);
            assert_eq!((code, out.as_str()), (1, ""), "{line:?}");
            assert!(err.starts_with(expected), "{line:?}: {err}");
        }
    }
}
