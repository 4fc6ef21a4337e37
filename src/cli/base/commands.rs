//! The table of commands, which several crates fill.
//!
//! Each crate has a private enum of its commands, and offers it as a [`Group`] of plain functions. So the code of a
//! command is compiled in its own crate, and not in the one that joins all groups.

use std::error::Error as _;

use anyhow::Result;
use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, Subcommand};

use super::answer::plain_error;
use super::console::{Console, DONE, FAILED};
use super::flags::{NoPair, Translation, help_of, translate};
use super::folder::{Line, context_for};
use super::hints::Cause;
use super::listing::UnknownFormat;
use super::spellings::with_spellings;

const ABOUT: &str = "\
Runs a Compose file on many hosts

  portolan cluster create root@203.0.113.1
  portolan node add root@203.0.113.2
  portolan up -d

\"compose\" can be left out before up, down, logs, exec, secret and most of its other commands.

The hosts share a replicated key-value store, which speaks the protocols of Consul, etcd and ZooKeeper.";

/// The enum with the commands of a crate.
pub trait Run: Subcommand {
    /// Runs the command, and returns its exit code.
    fn run(self, console: &mut Console<'_>) -> impl Future<Output = Result<u8>>;
}

/// The commands of one crate. It belongs in a `static`: a `const` would be compiled again in each crate that uses it.
pub struct Group {
    add: fn(clap::Command) -> clap::Command,
    has: fn(&str) -> bool,
    run: fn(&ArgMatches, &mut Console<'_>) -> Result<u8>,
}

impl Group {
    /// The variants of `C`.
    pub const fn of<C: Run>() -> Self {
        Self {
            add: C::augment_subcommands,
            has: C::has_subcommand,
            run: |matches, console| block_on(C::from_arg_matches(matches)?, console),
        }
    }
}

/// What to print instead of running a command.
#[derive(Debug)]
pub enum NotRun {
    /// The help text that the user asked for.
    Help(String),
    /// The error for wrong arguments, and its exit code.
    Wrong(String, u8),
}

/// The groups of a command line.
#[derive(Clone, Copy)]
pub struct Commands(pub &'static [&'static Group]);

impl Commands {
    /// clap's table of these commands. Help texts list them by name.
    pub fn table(self) -> clap::Command {
        let root = clap::Command::new("portolan").next_display_order(None);
        let root = self.0.iter().fold(root, |root, group| (group.add)(root));
        with_spellings(root)
            .about(ABOUT)
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .subcommand_required(true)
            .arg_required_else_help(true)
    }

    /// Whether a command at the top has this name.
    pub fn has(self, name: &str) -> bool {
        self.0.iter().any(|group| (group.has)(name))
    }

    /// The complete table. Its help texts call the program `program`.
    pub fn root(self, program: &str) -> clap::Command {
        built(self.table(), program)
    }

    /// The table with only the command that the first word names, if it names one. Building all commands would take
    /// longer than most of them run.
    fn root_of_one(self, program: &str, words: &[String]) -> Option<clap::Command> {
        let name = words.first()?;
        let group = self.0.iter().find(|group| (group.has)(name))?;
        let command = Self(std::slice::from_ref(group)).table().find_subcommand(name)?.clone();
        Some(built(Self(&[]).table().subcommand(command), program))
    }

    /// Runs the command that `words` name, with flags in Go's form. Returns its exit code.
    pub fn run(self, program: &str, words: &[String], console: &mut Console<'_>) -> Result<u8> {
        let mut root = self.root_for(program, words);
        let mut parsed = parse(&mut root, words, None);
        if let Ok(matches) = &parsed
            && let Some(context) = context_for(&Line::new(&root, matches), console)?
        {
            parsed = parse(&mut root, words, Some(&context));
        }

        let matches = match parsed {
            Ok(matches) => matches,
            Err(NotRun::Help(text)) => return console.print(text).map(|()| DONE),
            Err(NotRun::Wrong(text, code)) => return console.print_error(text).map(|()| code),
        };
        let name = matches.subcommand_name().unwrap_or_default();
        let group = self.0.iter().find(|group| (group.has)(name));
        (group.expect("each command of the table comes from a group").run)(&matches, console)
    }

    /// Parses a command line with flags in Go's form, without running it.
    pub fn parse(self, program: &str, words: &[String]) -> Result<ArgMatches, NotRun> {
        parse(&mut self.root_for(program, words), words, None)
    }

    fn root_for(self, program: &str, words: &[String]) -> clap::Command {
        self.root_of_one(program, words).unwrap_or_else(|| self.root(program))
    }

    /// How many of the first arguments name the command: 2 for `kv get a`.
    pub fn command_length(self, words: &[String]) -> usize {
        let root = self.table();
        let mut command = &root;
        for (at, word) in words.iter().enumerate() {
            match command.find_subcommand(word) {
                Some(next) => command = next,
                None => return at,
            }
        }
        words.len()
    }
}

/// Parses a command line, as if it had this `context` as a flag.
fn parse(
    root: &mut clap::Command,
    words: &[String],
    context: Option<&str>,
) -> Result<ArgMatches, NotRun> {
    let mut ready = match translate(root, words) {
        Translation::Ready(ready) => ready,
        Translation::Help(text) => return Err(NotRun::Help(text)),
        Translation::Wrong(text, code) => return Err(NotRun::Wrong(text, code)),
    };

    if let Some(context) = context {
        let arguments = ready.split_off(ready.iter().take_while(|word| *word != "--").count());
        // An empty address names no agent, but clap would refuse it beside a context.
        ready.retain(|flag| flag != "--http-addr=");
        ready.push(format!("--context={context}"));
        ready.extend(arguments);
    }

    root.try_get_matches_from_mut(&ready).map_err(|error| {
        let help = help_of(find_command(root, words));
        NotRun::Wrong(format!("{}\n{help}", parse_error(&error)), FAILED)
    })
}

fn built(table: clap::Command, program: &str) -> clap::Command {
    let mut root = table.name(program.to_owned()).bin_name(program.to_owned());
    root.build();
    root
}

/// Runs a command in this thread.
pub fn block_on(command: impl Run, console: &mut Console<'_>) -> Result<u8> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Box::pin(command.run(console)))
}

/// The outcome of a command that Consul doesn't have, with the agent's reason in plain words.
pub fn plainly(done: Result<u8>, console: &mut Console<'_>) -> Result<u8> {
    console.because(done.as_ref().err().and_then(Cause::of));
    done.map_err(plain_error)
}

/// Returns the exit code of a command. If the command failed, prints its error as one line, unless
/// the reader of the output has closed the pipe.
pub fn exit_code(done: Result<u8>, console: &mut Console<'_>) -> u8 {
    match done {
        Ok(code) => code,
        Err(error) => {
            let pipe = error.downcast_ref::<std::io::Error>();
            if pipe.is_none_or(|error| error.kind() != std::io::ErrorKind::BrokenPipe) {
                // If standard error is closed, only the exit code reports the failure.
                drop(console.because(Cause::of(&error)).print_error(format_args!("{error:#}")));
            }
            FAILED
        }
    }
}

/// The error for a value that its flag does not accept, in Go's form.
fn parse_error(error: &clap::Error) -> String {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.clone(),
        _ => String::new(),
    };
    let flag = text(ContextKind::InvalidArg);
    let flag = flag.split([' ', '=']).next().unwrap_or_default().trim_start_matches('-');
    let value = text(ContextKind::InvalidValue);
    // Only errors of this program's own parsers are shown. The errors of clap would not match those
    // of Consul.
    let why = error.source().filter(|why| why.is::<NoPair>() || why.is::<UnknownFormat>());
    match flag {
        "" => error.to_string().trim_end().to_owned(),
        flag => {
            let why = why.map_or_else(|| "parse error".to_owned(), ToString::to_string);
            format!("invalid value {value:?} for flag -{flag}: {why}")
        }
    }
}

/// Finds the command that the first arguments name.
fn find_command<'a>(root: &'a clap::Command, words: &[String]) -> &'a clap::Command {
    let mut command = root;
    for word in words {
        match command.find_subcommand(word) {
            Some(next) => command = next,
            None => break,
        }
    }
    command
}
