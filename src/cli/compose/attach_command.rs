//! `compose attach`.

use std::io::IsTerminal as _;

use anyhow::{Result, bail};
use cli_base::console::{Console, DONE};
use engines::Engines as _;

use super::attach::{Attachment, Process};
use super::containers::engine_error;
use super::docker_settings::docker_setting;
use super::engine_calls::Named;
use super::invocation::Invocation;
use super::terminal::Streams;

/// Attaches this terminal to a container.
///
/// The exit code is that of the container's main process.
#[derive(Debug, clap::Args)]
pub(super) struct Attach {
    /// The keys that leave the container running, in place of `detachKeys` from Docker's config.json, or of ctrl-p,ctrl-q.
    #[arg(long, value_name = "keys")]
    detach_keys: Option<String>,
    /// Number of the replica; by default the lowest one that runs.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// Don't pass standard input on.
    #[arg(long)]
    no_stdin: bool,
    /// Pass signals such as that of Ctrl-C on to a container without a terminal.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "true")]
    sig_proxy: Option<bool>,
    pub(super) service: String,
}

impl Attach {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Named { fleet, view, mut selection } =
            Named::in_project(invocation, &[self.service]).await?;
        selection.index = self.index.filter(|index| *index > 0);
        let container = selection.first_running(&view)?;
        if invocation.dry_run {
            let subject = format!("Container {}", container.name);
            return invocation.report(&subject, "Attached", console).map(|()| DONE);
        }

        let (host, id) = (&container.host, &container.report.id);
        let engine = fleet.connect(host).await.map_err(engine_error)?;
        let config = engine.inspect_container(id, None).await.map_err(engine_error)?.config;
        let config = config.unwrap_or_default();
        let has_terminal = config.tty == Some(true);
        if has_terminal && !self.no_stdin && !std::io::stdin().is_terminal() {
            bail!("the input device is not a TTY; add --no-stdin");
        }
        let has_input = !self.no_stdin && config.open_stdin == Some(true);

        let detach_keys = match self.detach_keys {
            Some(keys) if !keys.is_empty() => Some(keys),
            _ => docker_setting("detachKeys", invocation, console).await?,
        };
        let attachment = Attachment {
            starts: false,
            passes_signals: self.sig_proxy != Some(false) && !has_terminal,
            passes_end: config.stdin_once == Some(true),
            detach_keys: detach_keys.as_deref(),
        };
        let process =
            Process { fleet: &fleet, host, id, streams: Streams { has_terminal, has_input } };
        Ok(process.attach(attachment, console).await?.unwrap_or(DONE))
    }
}
