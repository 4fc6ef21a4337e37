//! Where a command prints: standard output and standard error, or the buffers of a test.
//!
//! Any line may have a name that somebody else has chosen, so control characters are escaped here, for all commands.
//! Only data and the program's own colours are written to the streams directly. Data includes the output of containers and
//! builds, which stays as it is.

use std::io::Write;

use anyhow::Result;
use base::terminal::escaped;

use super::hints::Cause;

/// The exit code after success.
pub const DONE: u8 = 0;

/// The exit code after a failure.
pub const FAILED: u8 = 1;

/// The output of a command.
pub struct Console<'a> {
    /// Standard output.
    pub out: &'a mut dyn Write,
    /// Standard error.
    pub err: &'a mut dyn Write,
    /// Whether a person reads the standard output, so that data is escaped too.
    pub is_terminal: bool,
    /// Why the command has failed, if there is a hint for that.
    pub cause: Option<Cause>,
}

impl<'a> Console<'a> {
    pub fn new(out: &'a mut dyn Write, err: &'a mut dyn Write) -> Self {
        Self { out, err, is_terminal: false, cause: None }
    }

    /// Notes why the command fails. The first cause counts.
    pub fn because(&mut self, cause: impl Into<Option<Cause>>) -> &mut Self {
        self.cause = self.cause.or(cause.into());
        self
    }

    /// Prints a line on standard output.
    pub fn print(&mut self, line: impl std::fmt::Display) -> Result<()> {
        Ok(self.out.write_all(escaped(&format!("{line}\n")).as_bytes())?)
    }

    /// Prints a line on standard error.
    pub fn print_error(&mut self, line: impl std::fmt::Display) -> Result<()> {
        Ok(self.err.write_all(escaped(&format!("{line}\n")).as_bytes())?)
    }

    /// Prints an error, and returns the exit code after a failure.
    pub fn fail(&mut self, line: impl std::fmt::Display) -> Result<u8> {
        self.print_error(line)?;
        Ok(FAILED)
    }

    /// Prints the error for a command with more or fewer arguments than it accepts.
    pub fn wrong_number_of_arguments(&mut self, expected: usize, got: usize) -> Result<u8> {
        let (amount, cause) = if got > expected {
            ("Too many", Cause::TooManyArguments)
        } else {
            ("Not enough", Cause::TooFewArguments)
        };
        self.because(cause)
            .fail(format_args!("{amount} arguments (expected {expected}, got {got})"))
    }

    /// Flushes both outputs. Call this function before a child process prints, to keep the lines in
    /// order.
    pub fn flush(&mut self) -> Result<()> {
        self.out.flush()?;
        Ok(self.err.flush()?)
    }
}
