//! `info`: shows internal statistics of the agent.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use serde::Deserialize;
use serde_json::Value;

/// Shows the agent's internal statistics.
#[derive(Debug, clap::Args)]
pub(super) struct Info {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// The part of the agent's answer that this command shows.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Agent {
    stats: BTreeMap<String, BTreeMap<String, Value>>,
}

impl Info {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let agent = self.target.open()?.get_json::<Agent>("agent/self", &[]).await;
        for (title, numbers) in agent.context("Error querying agent")?.stats {
            console.print(format_args!("{title}:"))?;
            for (name, value) in numbers {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                console.print(format_args!("\t{name} = {text}"))?;
            }
        }
        Ok(DONE)
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn sections_and_names_are_sorted() {
        let body = r#"{"Config":{},"Stats":{"raft":{"term":"2","applied":3},"agent":{"a":""}}}"#;
        let (code, out, _, requests) = COMMANDS.run_with(&["info"], &[(200, body)]);
        assert_eq!((code, out.as_str()), (0, "agent:\n\ta = \nraft:\n\tapplied = 3\n\tterm = 2\n"));
        assert_eq!(requests, ["GET /v1/agent/self"]);
    }
}
