//! What the full program and the client both do with a command line.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;
use std::sync::atomic::Ordering;

use anyhow::Result;

use super::commands::{Commands, Group, Run, exit_code};
use super::console::{Console, DONE};
use super::hints::Cause;
use super::unknown_command::meant;
use super::{api, completions, hints, remote, unsupported, version};

/// The commands of this crate.
pub static GROUP: Group = Group::of::<Command>();

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Chooses the cluster that commands use.
    ///
    /// With ssh://USER@SERVER, commands use the admin socket of that server. The user must be root or
    /// in the group portolan there. PORTOLAN_HOST names an address and PORTOLAN_CONTEXT a context for
    /// one command.
    ///
    /// --context chooses a context for one command. --http-addr, PORTOLAN_HOST and CONSUL_HTTP_ADDR take precedence over the
    /// current context.
    ///
    /// In a folder whose Compose file has x-context, that context is used by compose, backup, container, ingress, proxy,
    /// status, ui, volume, and by network except for attach. --context and the addresses above take precedence. If x-context
    /// differs from the current context, "node drain", "node rm", "snapshot import" and "snapshot restore" need --context.
    /// All other commands warn, and use the current context.
    ///
    /// A context with ssh discovers the other servers of its cluster, and "context ls" shows them. It reaches each one at
    /// the host and port that "node add" used, or else at its cluster address, as your own user. To correct this, give the
    /// host the label portolan.ssh=USER@HOST:PORT. "status --what-if" lists the servers that refuse your login. A host that
    /// belongs to another cluster receives no commands.
    ///
    /// Without a context, commands use the admin socket /run/portolan/admin.sock if they can open it. The agent of an
    /// ordinary user, such as "agent --dev", has its socket in /tmp/portolan-UID. An agent with another HTTP port or
    /// loopback address has it in its data directory: name it with PORTOLAN_HOST=unix://PATH.
    #[command(subcommand)]
    Context(remote::Context),
    Version(version::Version),
}

impl Run for Command {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Context(context) => context.run(console).await,
            Self::Version(version) => version.run(console),
        }
    }
}

/// Runs a command line that the table can't parse, such as one with Docker's flags. `None` leaves it to the table.
pub type Intercept = fn(Program, &[String], &mut Console<'_>) -> Option<Result<u8>>;

/// A program with its commands.
#[derive(Clone, Copy)]
pub struct Program {
    /// See [`name_of`].
    pub name: &'static str,
    pub commands: Commands,
    pub intercept: Intercept,
}

impl Program {
    /// Whether it was called as `consul`. Then it has neither hints nor Compose's verbs.
    pub fn is_consul(self) -> bool {
        self.name == "consul"
    }

    /// Runs the words after the program's name, and prints the error if that fails. Returns the exit code.
    pub fn run(self, words: &[String], console: &mut Console<'_>) -> u8 {
        let done = self.run_command(words, console);
        let code = exit_code(done, console);
        exit_code(console.flush().map(|()| code), console)
    }

    fn run_command(self, words: &[String], console: &mut Console<'_>) -> Result<u8> {
        if let Some("-v" | "-version" | "--version") = words.first().map(String::as_str) {
            return version::print(console);
        }
        if let Some(done) = completions::answer_consul_flags(words, console) {
            return done;
        }
        if let Some(error) = unsupported::error(words) {
            return console.fail(error);
        }
        let words = &meant(words, self.commands);
        let done = (self.intercept)(self, words, console);
        done.unwrap_or_else(|| match self.with_context_behind(words) {
            Some(words) => self.run_command(&words, console),
            None => self.commands.run(self.name, words, console),
        })
    }

    /// Docker's users put `--context` before the command. Returns the words with that flag behind the command's name.
    fn with_context_behind(self, words: &[String]) -> Option<Vec<String>> {
        let length = match words.first()?.strip_prefix('-')?.trim_start_matches('-') {
            "context" => 2,
            flag if flag.starts_with("context=") => 1,
            _ => return None,
        };
        let (flag, rest) = words.split_at_checked(length)?;
        rest.first().filter(|command| !command.starts_with('-'))?;

        let (command, arguments) = rest.split_at(self.commands.command_length(rest).max(1));
        Some([command, flag, arguments].concat())
    }

    /// Prints what the user can do after a command has ended with `code`.
    pub fn print_hints(self, typed: &[String], code: u8, console: &mut Console<'_>) {
        if self.is_consul() {
            return;
        }
        let words = meant(typed, self.commands);
        let cause = console.cause;
        let mut print = |hint: &str| drop(console.print_error(hint)); // standard error may be closed
        if code != DONE {
            if cause == Some(Cause::NoAgent) && !self.commands.has("agent") {
                print(hints::NO_CLUSTER);
            } else if let Some(hint) = hints::hint(&words, cause) {
                print(hint);
            }
            if let Some(hint) = hints::full_disk(cause) {
                print(&hint);
            }
        }
        if typed.first().is_some_and(|word| word == "ps") && words != typed {
            print(hints::LOCAL_PS);
        }
        if api::MAY_LACK_RIGHTS.load(Ordering::Relaxed) {
            print(hints::HIDDEN);
        }
    }
}

/// The arguments of this process, with its own name first. If one is not valid UTF-8, prints that and returns `None`.
pub fn arguments() -> Option<Vec<String>> {
    // Don't replace the invalid bytes, because two different names could then become the same name.
    let args: Result<_, OsString> = std::env::args_os().map(OsString::into_string).collect();
    if let Err(arg) = &args {
        drop(writeln!(std::io::stderr(), "An argument is not valid UTF-8: {}", arg.display()));
    }
    args.ok()
}

/// The program's name for help texts: `consul` if it was called through a link with this name.
pub fn name_of(args: &[String]) -> &'static str {
    match args.first().and_then(|first| Path::new(first).file_name()?.to_str()) {
        Some(name) if name.ends_with("consul") => "consul",
        _ => "portolan",
    }
}
