//! Runs `portolan zookeeper zoo.cfg`.

use anyhow::Result;
use base::telemetry::{LogOptions, init_logs};
use cli_base::console::{Console, DONE};
use members::zookeeper::{Log, Options};

use super::error::ConfigError;
use super::values::Values;
use super::{options, table};

/// ZooKeeper's exit code for a wrong configuration.
const INVALID: u8 = 2;

/// The arguments of the server, if the command line `args` starts one.
pub(crate) fn server_arguments(args: &[String]) -> Option<&[String]> {
    let [_, command, words @ ..] = args else { return None };
    (command == "zookeeper"
        && words.first().is_none_or(|word| word != "import" && word != "snapshot"))
    .then_some(words)
}

/// Runs the server until it stops, and returns the exit code.
pub(crate) fn run(words: &[String], console: &mut Console<'_>) -> Result<u8> {
    if words.iter().any(|word| matches!(word.as_str(), "-h" | "-help" | "--help")) {
        return console.print(table::help()).map(|()| DONE);
    }
    match configure(words) {
        Ok((options, log)) => Ok(members::zookeeper::run(options, &log).map(|()| DONE)?),
        Err(error) => console.print_error(error).map(|()| INVALID),
    }
}

/// Reads the options, and starts the log.
fn configure(words: &[String]) -> Result<(Options, Log), ConfigError> {
    let values = Values::read(words, &base::environment::all_variables().collect())?;
    let level = values.list("root.logger").into_iter().next().unwrap_or_default();
    let level = level.to_ascii_lowercase().replace("fatal", "error").replace("all", "trace");
    let (handle, _) =
        init_logs(&LogOptions { level: level.clone(), json: false, file: None, rotation: None })
            .map_err(|error| values.invalid("root.logger", error))?;
    for warning in values.warnings() {
        tracing::warn!("{warning}");
    }
    Ok((options::read(&values)?, Log { handle, level }))
}
