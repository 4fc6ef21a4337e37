//! The client: the commands that work on a cluster from another machine, without the server.
//!
//! It is a package of its own and no feature of the full program, so that both share all compiled crates.
//! `make long NAME=client-macos` checks that those below it need no Linux.

mod host_commands;
mod table;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use anyhow::Result;
use cli_base::console::Console;
use cli_base::program::{Program, arguments, name_of};

fn main() -> ExitCode {
    let Some(args) = arguments() else { return ExitCode::FAILURE };
    cli_base::version::set_revision(env!("PORTOLAN_REVISION"));
    let program = Program { name: name_of(&args), commands: table::COMMANDS, intercept };
    let words = args.get(1..).unwrap_or_default();
    let mut out = std::io::stdout();
    let mut err = std::io::stderr();
    let mut console = Console::new(&mut out, &mut err);
    console.is_terminal = std::io::stdout().is_terminal();
    let code = program.run(words, &mut console);
    program.print_hints(words, code, &mut console);
    ExitCode::from(code)
}

fn intercept(program: Program, words: &[String], console: &mut Console<'_>) -> Option<Result<u8>> {
    match host_commands::error(words) {
        Some(error) => Some(console.fail(error)),
        None => cli_compose::intercept(program, words, console),
    }
}
