//! `monitor`: shows the log lines of the agent as they are written.

use anyhow::{Context as _, Result, bail};
use cli_base::answer::{ERROR_BYTES_MAX, StatusError};
use cli_base::api::{Api, read_body};
use cli_base::child::interrupted;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use reqwest::{Method, Response};

/// Follows the agent's log.
///
/// Each line names the module that wrote it, such as `portolan_dns::server`.
#[derive(Debug, clap::Args)]
pub(super) struct Monitor {
    #[command(flatten)]
    target: Target,
    /// Show lines of this level and above: trace, debug, info, warn or err.
    #[arg(long = "log-level", value_name = "string", default_value = "INFO")]
    log_level: String,
    /// Show the lines as JSON.
    #[arg(long = "log-json")]
    log_json: bool,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Opens the stream of the agent's log lines.
pub(super) async fn stream(api: &Api, level: &str, json: bool) -> Result<Response> {
    let query = [("loglevel", level), ("logjson", "true")];
    let query = if json { &query[..] } else { &query[..1] };
    let response = api.open(Method::GET, "agent/monitor", query, Vec::new()).await?;
    let status = response.status().as_u16();
    if status == 200 {
        return Ok(response);
    }
    bail!(StatusError::new(status, &read_body(response, ERROR_BYTES_MAX).await?))
}

impl Monitor {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let opened = stream(&self.target.open()?, &self.log_level, self.log_json).await;
        let mut response = opened.context("Error starting monitor")?;
        let mut stopped = Box::pin(interrupted());
        loop {
            // A chunk that was read is always printed, because only the wait for the next chunk can
            // be cancelled.
            let chunk = tokio::select! {
                chunk = response.chunk() => chunk,
                stopped = &mut stopped => return stopped.map(|()| DONE),
            };
            // An aborted connection is reported in the same way as a closed one.
            let Ok(Some(chunk)) = chunk else { break };
            console.out.write_all(&chunk)?;
            console.flush()?;
        }
        console.fail(
            "\nRemote side ended the monitor! This usually means that the\n\
             remote side has exited or crashed.",
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn lines_are_shown_until_the_agent_ends() {
        let line = ["monitor", "-log-level=debug", "-log-json"];
        let (code, out, err, requests) = COMMANDS.run_with(&line, &[(200, "one\ntwo\n")]);
        assert_eq!((code, out.as_str()), (1, "one\ntwo\n"));
        assert!(err.contains("Remote side ended the monitor!"), "{err}");
        assert_eq!(requests, ["GET /v1/agent/monitor?loglevel=debug&logjson=true"]);
        let (code, _, err, requests) =
            COMMANDS.run_with(&["monitor"], &[(400, "Unknown log level: x")]);
        let expected =
            "Error starting monitor: Unexpected response code: 400 (Unknown log level: x)\n";
        assert_eq!((code, err.as_str()), (1, expected));
        assert_eq!(requests, ["GET /v1/agent/monitor?loglevel=INFO"]);
    }
}
