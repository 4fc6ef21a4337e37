//! `compose` as a command of the program.

use anyhow::Result;
use cli_base::commands::{Group, Run, block_on, plainly};
use cli_base::console::{Console, DONE};

use super::arguments::parse;
use super::commands::Compose;

/// The command `compose`, for help texts and completions. [`run`] runs it, because its flags are not in Go's form.
pub static GROUP: Group = Group::of::<Command>();

#[derive(Debug, clap::Subcommand)]
enum Command {
    Compose(Box<Compose>),
}

impl Run for Command {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self::Compose(compose) = self;
        plainly(compose.run(console).await, console)
    }
}

/// Runs the words after `compose`, and returns the exit code.
///
/// # Errors
///
/// The command's error, which is not printed yet.
pub fn run(program: &str, words: &[String], console: &mut Console<'_>) -> Result<u8> {
    match parse(program, words) {
        Ok(compose) => block_on(Command::Compose(Box::new(compose)), console),
        Err(error) if error.use_stderr() => console.fail(error.to_string().trim_end()),
        Err(help) => console.print(help.to_string().trim_end()).map(|()| DONE),
    }
}
