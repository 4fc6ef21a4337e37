//! `exec`: accepts the flags of Consul's command, and reports that remote execution is not
//! supported.
//!
//! With remote execution, every client that may write keys could run commands on every host, with
//! the permissions of the agent. Consul disables remote execution by default, and this program does
//! not have it.

use std::time::Duration;

use anyhow::Result;
use cli_base::console::Console;
use cli_base::target::Servers;
use config::read_duration;

use super::event::Filters;
use super::membership::usage;

/// With a service and a command, short for "compose exec".
///
/// Consul's remote execution is not supported.
///
/// "portolan compose exec --help" has the flags for a container. Those below are Consul's.
#[derive(Debug, clap::Args)]
pub(super) struct Exec {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    filters: Filters,
    /// Prefix of the keys for the request.
    #[arg(long, value_name = "string", default_value = "_rexec")]
    prefix: String,
    /// Run the command with a shell.
    #[arg(long, value_name = "bool", action = clap::ArgAction::Set, default_value_t = true)]
    shell: bool,
    /// Print more.
    #[arg(long)]
    verbose: bool,
    /// How long to wait for responses.
    #[arg(long, value_name = "duration", default_value = "2s", value_parser = read_duration)]
    wait: Duration,
    /// How long to wait for replication before the request is sent.
    #[arg(long = "wait-repl", value_name = "duration", default_value = "200ms", value_parser = read_duration)]
    wait_repl: Duration,
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    args: Vec<String>,
}

impl Exec {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self { target, filters, prefix: _, shell: _, verbose: _, wait: _, wait_repl: _, args } =
            self;
        if args.is_empty() {
            console.print_error("Must specify a command to execute\n")?;
            return usage(console, "exec");
        }
        filters.check()?;
        drop(target.open()?); // reports a wrong address or token file first
        console.fail(
            "Remote execution is not supported: agents of Portolan do not run commands for \
             others. Nothing was sent. Use SSH or a configuration management tool instead. \
             \"portolan compose exec SERVICE COMMAND\" runs a command in a container.",
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn nothing_is_sent() {
        let table: [(&[&str], &str); 3] = [
            (&["exec"], "Must specify a command to execute\n\n"),
            (&["exec", "-tag=x", "true"], "Cannot provide tag filter without service filter.\n"),
            (
                &[
                    "exec",
                    "-node=n",
                    "-wait=1s",
                    "-wait-repl=1s",
                    "-shell=false",
                    "-verbose",
                    "true",
                ],
                "Remote execution is not supported: ",
            ),
        ];
        for (line, expected) in table {
            let (code, out, err, requests) = COMMANDS.run_with(line, &[]);
            assert!(code == 1 && out.is_empty() && requests.is_empty(), "{line:?}: {out}");
            assert!(err.starts_with(expected), "{line:?}: {err}");
        }
    }
}
