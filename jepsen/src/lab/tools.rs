//! Runs system commands and includes their error output when they fail.

use std::io::Write as _;
use std::process::{Command, Stdio};

use super::LabError;

/// Runs a command to completion and returns its standard output.
pub(crate) fn run(command: &mut Command) -> Result<String, LabError> {
    run_with(command, "")
}

/// Like [`run`], but writes `input` to the command's standard input.
pub(crate) fn run_with(command: &mut Command, input: &str) -> Result<String, LabError> {
    let name = format!("{command:?}");
    let to_error = |error: std::io::Error| LabError::new(&name, error);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(to_error)?;
    let write_result = match child.stdin.take() {
        Some(mut stdin) => stdin.write_all(input.as_bytes()),
        None => Ok(()),
    };
    let output = child.wait_with_output().map_err(to_error)?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(LabError::new(&name, format!("{}: {}", output.status, stderr.trim())));
    }
    write_result.map_err(to_error)?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
