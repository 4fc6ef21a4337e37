//! Runs the commands of `post_start` and `pre_stop` in a container.

use std::time::Duration;

use bollard::container::LogOutput;
use bollard::exec::{StartExecOptions, StartExecResults};
use bollard::models::{ContainerInspectResponse, ExecConfig};
use futures::{Stream, StreamExt};
use serde_json::{Map, Value};
use tokio::time::{sleep, timeout};

use super::engine::{Engine, Result, ask, failure};
use super::observe::Observed;
use super::request::decode;
use crate::runtime::RuntimeError;

/// How much of the end of a failed hook's output is shown, in bytes.
const OUTPUT_BYTES_MAX: usize = 500;
/// How long the Engine may take to report the end of a killed container, and the pause between two looks.
const EXIT_WAIT: Duration = Duration::from_secs(5);
const EXIT_PAUSE: Duration = Duration::from_millis(200);

/// Runs the hooks of `key` in their order, and stops at the first that fails.
pub(super) async fn run(
    engine: &Engine,
    id: &str,
    key: &str,
    hooks: &[Map<String, Value>],
    limit: Duration,
) -> Result {
    let all = async {
        for hook in hooks {
            let (code, output) = exec(engine, id, decode(hook)?).await?;
            if code != 0 {
                return Err(RuntimeError::Failed(
                    format!("{key} exited with {code}: {output}")
                        .trim_end_matches([':', ' '])
                        .to_owned(),
                ));
            }
        }
        Ok(())
    };
    let late = || RuntimeError::Failed(format!("{key} took more than {} s", limit.as_secs()));
    timeout(limit, all).await.unwrap_or_else(|_| Err(late()))
}

/// Whether a container stays in the run that this description has. A hook also fails if its container is killed, and the Engine
/// reports the end of the hook first.
pub(super) async fn outlives(engine: &Engine, before: &ContainerInspectResponse) -> Result<bool> {
    let run = |found: &ContainerInspectResponse| {
        let report = Observed::new(found, 0).container.report;
        (report.phase, report.started_at)
    };
    let ended = async {
        let id = before.id.as_deref().unwrap_or_default();
        while engine.inspect(id).await?.is_some_and(|now| run(&now) == run(before)) {
            sleep(EXIT_PAUSE).await;
        }
        Ok(false)
    };
    timeout(EXIT_WAIT, ended).await.unwrap_or(Ok(true))
}

/// Returns the exit code and the end of the output.
pub(super) async fn exec(engine: &Engine, id: &str, config: ExecConfig) -> Result<(i64, String)> {
    let config = ExecConfig { attach_stdout: Some(true), attach_stderr: Some(true), ..config };
    let exec = engine.client.create_exec(id, config).await.map_err(failure)?.id;
    let tail = match engine
        .client
        .start_exec(&exec, Some(StartExecOptions::default()))
        .await
        .map_err(failure)?
    {
        StartExecResults::Attached { output, input: _input } => end_of(output).await?,
        StartExecResults::Detached => String::new(),
    };
    loop {
        let state = ask(engine.client.inspect_exec(&exec)).await?;
        if state.running != Some(true) {
            return Ok((state.exit_code.unwrap_or(0), tail));
        }
        sleep(Duration::from_millis(50)).await; // it has only closed its output
    }
}

/// Reads an output, and returns its end as one line.
pub(super) async fn end_of(
    mut output: impl Stream<Item = std::result::Result<LogOutput, bollard::errors::Error>> + Unpin,
) -> Result<String> {
    let mut tail = Vec::new();
    while let Some(part) = output.next().await {
        tail.extend_from_slice(&part.map_err(failure)?.into_bytes());
        tail.drain(..tail.len().saturating_sub(OUTPUT_BYTES_MAX));
    }
    Ok(String::from_utf8_lossy(&tail).replace(char::is_control, " ").trim().to_owned())
}
