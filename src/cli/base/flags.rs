//! Translates flags from the form of Go programs, which Consul's scripts use, to the form that clap
//! parses.
//!
//! In Go's form a flag starts with one dash or two, its value follows a blank or `=`, and `=false`
//! disables a switch. If a flag is repeated, the last one counts.
//!
//! Go ends the flags at the first argument. Here flags may also follow arguments, but a line that Go's rule accepts
//! keeps its meaning:
//!
//! - After an argument, a word that names no flag of the command is another argument. With two dashes it is an error
//!   instead, if the command has all its arguments or would store the word.
//! - A command that runs another one marks its arguments with `trailing_var_arg`. Its flags end where the other begins.
//! - A command that stores its last argument marks its arguments with `allow_hyphen_values`. So `kv put key -cas`
//!   stores `-cas`, whereas `kv put key value -cas` has a flag.

use base::go_flag::{END_OF_FLAGS, GoFlag, GoFlagError};
use base::go_format::parse_bool;
use clap::{Arg, ArgAction, Command};

use super::overview;
use super::unknown_command::{nearest_flag, unknown};

/// The exit code if the first argument does not name a command.
const UNKNOWN_COMMAND: u8 = 127;

/// The commands in which every word with a dash is a flag, wherever it stands.
const STRICT: [&str; 7] = ["backup", "cluster", "etcd", "network", "node", "volume", "zookeeper"];

/// The translated arguments, or what to print instead of running a command.
#[derive(Debug)]
pub(super) enum Translation {
    /// The arguments for clap, starting with the program's name.
    Ready(Vec<String>),
    /// The help text that the user asked for.
    Help(String),
    /// The error for wrong arguments, and its exit code.
    Wrong(String, u8),
}

/// Translates `args`, which do not include the program's name.
pub(super) fn translate(root: &Command, args: &[String]) -> Translation {
    let mut command = root;
    let mut ready = vec![root.get_name().to_owned()];
    let mut rest = args;
    while command.has_subcommands() {
        let Some((word, tail)) = rest.split_first() else {
            return Translation::Wrong(help_of(command), code_at(command, root));
        };
        if word == "-help" {
            return Translation::Help(plain_help(command));
        }
        if is_help(word) {
            return Translation::Help(help_of(command));
        }
        let Some(next) = command.find_subcommand(word) else {
            return Translation::Wrong(unknown(command, word), code_at(command, root));
        };
        ready.push(word.clone());
        (command, rest) = (next, tail);
    }

    let is_strict = args.first().is_some_and(|first| STRICT.contains(&first.as_str()));
    let mut flags: Vec<(String, String)> = Vec::new();
    let mut arguments = Vec::new();
    while let Some((word, tail)) = rest.split_first() {
        if word == END_OF_FLAGS {
            rest = tail;
            break;
        }
        let typed = GoFlag::parse(word);
        let is_known =
            is_help(word) || typed.is_some_and(|flag| find(command, flag.name).is_some());
        let is_flag = is_known
            || is_strict
            || arguments.is_empty()
            || is_mistyped_flag(command, word, arguments.len());
        let (Some(typed), true) = (typed, is_flag) else {
            if !is_strict && ends_flags(command, arguments.len(), rest.len()) {
                break;
            }
            arguments.push(word.clone());
            rest = tail;
            continue;
        };

        if is_help(word) {
            return Translation::Help(help_of(command));
        }
        match parse_flag(command, typed, tail) {
            Ok((name, value, after)) => {
                let repeats = find(command, &name).is_some_and(takes_many);
                flags.retain(|flag| repeats || flag.0 != name);
                flags.push((name, value));
                rest = after;
            }
            Err(message) => {
                let near = nearest_flag(command, word).unwrap_or_default();
                return Translation::Wrong(format!("{message}\n{}{near}", help_of(command)), 1);
            }
        }
    }
    ready.extend(flags.iter().filter_map(|(name, value)| clap_form(command, name, value)));
    ready.push("--".to_owned());
    ready.append(&mut arguments);
    ready.extend(rest.iter().cloned());
    Translation::Ready(ready)
}

/// Whether an argument and all words after it are arguments. `earlier` arguments precede it, and `remaining` counts the
/// words from it on.
fn ends_flags(command: &Command, earlier: usize, remaining: usize) -> bool {
    // A command without arguments may ignore a stray word, as Consul does, but must not ignore the flags behind it.
    let Some(positional) = visible_positional(command) else {
        return false;
    };

    let expected = expected_count(positional);
    if positional.is_trailing_var_arg_set() {
        earlier + 1 >= expected
    } else {
        positional.is_allow_hyphen_values_set() && earlier == 0 && remaining <= expected
    }
}

/// Whether a word that follows `earlier` arguments is meant as a flag, although the command has no flag of this name.
fn is_mistyped_flag(command: &Command, word: &str, earlier: usize) -> bool {
    let Some(positional) = visible_positional(command) else { return false };
    let has_flags_form =
        word.strip_prefix("--").is_some_and(|name| name.starts_with(char::is_alphabetic));
    has_flags_form
        && (positional.is_allow_hyphen_values_set() || earlier >= expected_count(positional))
}

/// The name of the arguments has a word for each, as in `PREFIX CHILD`.
fn expected_count(positional: &Arg) -> usize {
    let names = positional.get_value_names().unwrap_or_default();
    names.iter().map(|name| name.split(' ').count()).sum()
}

fn visible_positional(command: &Command) -> Option<&Arg> {
    command.get_positionals().find(|arg| !arg.is_hide_set())
}

/// The help of a command. That of the whole program shows the commands in groups.
pub fn help_of(command: &Command) -> String {
    overview::help(command).unwrap_or_else(|| plain_help(command))
}

/// clap's help of a command. It starts with the whole description, of which clap's short help shows only the first paragraph.
fn plain_help(command: &Command) -> String {
    let mut command = command.clone();
    if let Some(description) = command.get_long_about().cloned() {
        command = command.about(description);
    }
    let help = command.render_help().to_string().replace(" [default: \"\"]", "");

    // Flags such as `lock -n` have a long name of one letter.
    let letters = command.get_arguments().filter_map(Arg::get_long).filter(|name| name.len() == 1);
    letters.fold(help, |help, name| help.replace(&format!(" --{name} "), &format!("  -{name} ")))
}

/// Parses a flag that `tail` follows. Returns its long name, its value, and the words that remain.
fn parse_flag<'a>(
    command: &'a Command,
    mut typed: GoFlag<'a>,
    mut tail: &'a [String],
) -> Result<(String, String, &'a [String]), String> {
    let Some(arg) = find(command, typed.name) else {
        return Err(GoFlagError::Unknown(typed.name.to_owned()).to_string());
    };
    let name = arg.get_long().unwrap_or(typed.name);

    // Go would take the word in `--flag false` for an argument, and turn the switch on. If the command has no arguments,
    // the word can only be the value.
    if is_switch(arg)
        && typed.inline_value.is_none()
        && visible_positional(command).is_none()
        && let Some((word, after)) = tail.split_first()
        && matches!(word.as_str(), "true" | "false")
    {
        typed.inline_value = Some(word);
        tail = after;
    }

    // An error names the flag by its long name, also if the user has typed its letter.
    let mut following = tail.iter();
    let text = GoFlag { name, ..typed }.take_value(is_switch(arg), &mut following);
    let mut value = text.map_err(|error| error.to_string())?.to_owned();
    if is_switch(arg) {
        let Some(is_on) = parse_bool(&value) else {
            return Err(format!("invalid boolean value {value:?} for -{name}: parse error"));
        };
        value = is_on.to_string();
    }
    Ok((name.to_owned(), value, following.as_slice()))
}

/// The flag in clap's form. Returns `None` for a disabled switch, because clap has no form for it.
/// The caller then leaves the flag out.
fn clap_form(command: &Command, name: &str, value: &str) -> Option<String> {
    let absent_is_off =
        find(command, name).is_some_and(|arg| matches!(arg.get_action(), ArgAction::SetTrue));
    match (absent_is_off, value) {
        (true, "true") => Some(format!("--{name}")),
        (true, _) => None,
        (false, value) => Some(format!("--{name}={value}")),
    }
}

/// The flag with this long name, or with this letter.
fn find<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let letter = name.parse::<char>().ok();
    command
        .get_arguments()
        .find(|arg| arg.get_long() == Some(name) || letter.is_some() && arg.get_short() == letter)
}

fn takes_many(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

fn is_switch(arg: &Arg) -> bool {
    let values = arg.get_possible_values();
    matches!(arg.get_action(), ArgAction::SetTrue)
        || values.iter().map(clap::builder::PossibleValue::get_name).eq(["true", "false"])
}

fn is_help(word: &str) -> bool {
    matches!(word, "-h" | "-help" | "--help" | "--h")
}

/// The exit code for wrong arguments of `command`.
fn code_at(command: &Command, root: &Command) -> u8 {
    if std::ptr::eq(command, root) { UNKNOWN_COMMAND } else { 1 }
}

/// Metadata that does not have the form `key=value`. The text is Consul's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("Missing \"=\" value in argument: {0}")]
pub struct NoPair(pub String);

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> Command {
        let put = Command::new("put")
            .arg(Arg::new("cas").long("cas").action(ArgAction::SetTrue))
            .arg(Arg::new("flags").long("flags"))
            .arg(Arg::new("tag").long("tag").action(ArgAction::Append))
            .arg(
                Arg::new("shell")
                    .long("shell")
                    .action(ArgAction::Set)
                    .value_parser(clap::value_parser!(bool)),
            )
            .arg(Arg::new("args").value_name("KEY [DATA]").num_args(0..).allow_hyphen_values(true));
        let lock = Command::new("lock")
            .arg(Arg::new("n").long("n"))
            .arg(Arg::new("args").value_name("PREFIX CHILD").num_args(0..).trailing_var_arg(true));
        let members = Command::new("members")
            .arg(Arg::new("yes").long("yes").short('y').action(ArgAction::SetTrue))
            .arg(Arg::new("args").num_args(0..).hide(true));
        let one = Command::new("network")
            .arg(Arg::new("tag").long("tag").action(ArgAction::Append))
            .arg(Arg::new("name").action(ArgAction::Set));
        Command::new("p")
            .subcommand(Command::new("kv").subcommand(put))
            .subcommands([one, lock, members])
    }

    fn translated(line: &str) -> Translation {
        translate(&root(), &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn flags_are_translated() {
        let table = [
            ("kv put -cas -flags=3 a b", "p kv put --cas --flags=3 -- a b"),
            ("kv put --flags 3 -flags=4 a -cas", "p kv put --flags=4 -- a -cas"),
            (
                "kv put -cas=false -shell=f -tag a -tag b -",
                "p kv put --shell=false --tag=a --tag=b -- -",
            ),
            ("kv put -- -x", "p kv put -- -x"),
            ("kv put a -5", "p kv put -- a -5"),
            ("kv put a --", "p kv put -- a --"),
            ("kv put a -h", "p kv put -- a -h"),
            ("kv put a b -cas", "p kv put --cas -- a b"),
            ("kv put a -5 --flags 3", "p kv put --flags=3 -- a -5"),
            ("kv put a -cas -- -cas", "p kv put --cas -- a -cas"),
            ("lock a -n 2 ls -n 3 -- b", "p lock --n=2 -- a ls -n 3 -- b"),
            ("members -y", "p members --yes --"),
            ("members a -y", "p members --yes -- a"),
            ("members --yes false", "p members --"),
            ("members --yes true a", "p members --yes -- a"),
            ("kv put --cas false", "p kv put --cas -- false"),
            ("network a --tag b -tag=c", "p network --tag=b --tag=c -- a"),
            ("network a -- -tag", "p network -- a -tag"),
        ];
        for (line, expected) in table {
            match translated(line) {
                Translation::Ready(ready) => assert_eq!(ready.join(" "), expected),
                other => panic!("{line}: {other:?}"),
            }
        }
    }

    #[test]
    fn wrong_arguments_are_reported() {
        let table = [
            ("", 127, "Usage"),
            ("bogus", 127, "Usage"),
            ("kv", 1, "Usage"),
            (
                "--token=secret kv put",
                127,
                "has no command \"--token\". Put flags after the command.",
            ),
            ("kv bogus", 1, "Usage"),
            ("kv put -x", 1, "flag provided but not defined: -x\n"),
            ("kv put a --flags=1 --css", 1, "flag provided but not defined: -css\n"),
            ("kv put a b --css", 1, "flag provided but not defined: -css\n"),
            ("network a -x", 1, "flag provided but not defined: -x\n"),
            ("kv put -flags", 1, "flag needs an argument: -flags\n"),
            ("kv put -cas=2", 1, "invalid boolean value \"2\" for -cas: parse error\n"),
        ];
        for (line, code, text) in table {
            match translated(line) {
                Translation::Wrong(error, exit) => {
                    assert!(error.contains(text), "{line}: {error}");
                    assert_eq!(exit, code, "{line}");
                }
                other => panic!("{line}: {other:?}"),
            }
        }
        assert!(matches!(translated("kv put -h"), Translation::Help(_)));
        assert!(matches!(translated("-help"), Translation::Help(_)));
    }
}
