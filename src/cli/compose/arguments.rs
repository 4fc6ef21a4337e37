//! Parses the arguments of `compose`, which are spelled as Docker's and not as those of Go programs.
//!
//! Each flag is first rewritten to `--name` or `--name=value`, by the rules of Docker Compose's parser: a value may
//! begin with a dash, a switch takes `=false`, and the last mention counts. As in all other commands, a long flag may
//! have one dash, unless Docker Compose would accept the word as short flags. Clap does the rest. In a command whose last
//! argument has `trailing_var_arg`, nothing after the service's name is a flag.

use base::go_flag::GoFlag;
use base::go_format::parse_bool;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command, CommandFactory as _, FromArgMatches as _};
use cli_base::spellings::with_spellings;
use cli_base::target::SHARED_HEADING;

use super::commands::Compose;
use super::left_out;

/// A flag as it was typed.
struct Mention<'a> {
    arg: &'a Arg,
    value: Option<String>,
}

/// Parses the words after `compose`. The error can also be the help that the user has asked for.
pub(crate) fn parse(program: &str, words: &[String]) -> Result<Compose, clap::Error> {
    let root = root(program);
    let words = rewrite(&root, words).map_err(invalid_value)?;
    let matches = root.try_get_matches_from(words)?;
    match left_out::flag_error(&matches) {
        Some(error) => Err(invalid_value(error)),
        None => Compose::from_arg_matches(&matches),
    }
}

fn invalid_value(text: String) -> clap::Error {
    clap::Error::raw(ErrorKind::InvalidValue, text)
}

fn root(program: &str) -> Command {
    let mut root = with_compact_help(with_spellings(left_out::add_flags(Compose::command())))
        .name("compose")
        .bin_name(format!("{program} compose"))
        .args_override_self(true)
        .mut_args(|arg| if is_shared(&arg) { arg.global(true) } else { arg });
    root.build();
    root
}

/// Keeps one line for each flag in the help. With a long description, clap would use three.
fn with_compact_help(command: Command) -> Command {
    let command = command.mut_subcommands(with_compact_help);
    let Some(description) = command.get_long_about().cloned() else { return command };
    command
        .long_about(None)
        .before_help(description)
        .help_template("{before-help}{usage-heading} {usage}\n\n{all-args}")
}

fn is_shared(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(SHARED_HEADING)
}

/// Returns the arguments for clap, starting with the command's name.
fn rewrite(root: &Command, words: &[String]) -> Result<Vec<String>, String> {
    let mut command = root;
    let mut ready = vec![root.get_name().to_owned()];
    let mut wants_help = false;
    let mut words = words.iter().cloned().peekable();
    while let Some(word) = words.next() {
        let is_at_root = std::ptr::eq(command, root);
        if word == "--" {
            ready.push(word);
            break;
        }
        if is_at_root && matches!(word.as_str(), "-v" | "--version") {
            command = root.find_subcommand("version").unwrap_or(root);
            ready.push("version".to_owned());
            break;
        }
        if word.starts_with('-') && word != "-" {
            let Some(mentions) = read_flags(command, &word) else {
                // Clap has the error for it.
                ready.push(word);
                continue;
            };
            for Mention { arg, value } in mentions {
                let value = value.or_else(|| words.next_if(|_| needs_value(arg)));
                add_flag(&mut ready, arg, value)?;
            }
            continue;
        }
        if is_at_root && word == "help" {
            wants_help = true;
            continue;
        }
        if is_at_root && let Some(error) = left_out::command_error(&word) {
            return Err(error);
        }

        let ends_flags = command.get_positionals().any(Arg::is_trailing_var_arg_set);
        command = command.find_subcommand(&word).unwrap_or(command);
        ready.push(word);
        if ends_flags {
            ready.push("--".to_owned());
            // A `--` before flags is meant for the entry point. Before a program, it could only fail.
            if words.next_if(|next| next == "--").is_some()
                && words.peek().is_some_and(|next| next.starts_with('-'))
            {
                ready.push("--".to_owned());
            }
            break;
        }
    }

    ready.extend(words);
    if wants_help
        || std::ptr::eq(command, root) && ready[1..].iter().all(|word| word.starts_with('-'))
    {
        ready.push("--help".to_owned());
    }
    Ok(ready)
}

fn needs_value(arg: &Arg) -> bool {
    arg.get_num_args().is_some_and(|range| range.min_values() > 0)
}

/// The flags in one word, such as `-itu`. `None` if the command doesn't have one of them.
fn read_flags<'a>(command: &'a Command, word: &str) -> Option<Vec<Mention<'a>>> {
    let is_long = word.starts_with("--");
    let GoFlag { name, inline_value: value } = GoFlag::parse(word)?;
    let long = command.get_arguments().find(|arg| {
        arg.get_long() == Some(name) || arg.get_all_aliases().is_some_and(|all| all.contains(&name))
    });
    let as_long = long.map(|arg| vec![Mention { arg, value: value.map(str::to_owned) }]);
    if is_long || long.is_some_and(|arg| is_shared(arg) || name == "help") {
        return as_long;
    }

    // In `-timeout`, `-t` would get the value "imeout", which is no number.
    match read_letters(command, word.strip_prefix('-')?) {
        Some(letters) if as_long.is_none() || !letters.iter().any(|flag| is_number(flag.arg)) => {
            Some(letters)
        }
        _ => as_long,
    }
}

/// The short flags in a word without its dash. `None` if the command doesn't have one of them.
fn read_letters<'a>(command: &'a Command, body: &str) -> Option<Vec<Mention<'a>>> {
    // The first letter that needs a value takes the rest of the word.
    let mut mentions = Vec::new();
    let mut letters = body.chars();
    while let Some(letter) = letters.next() {
        let arg = command.get_arguments().find(|arg| arg.get_short() == Some(letter))?;
        let rest = letters.as_str();
        let value =
            rest.strip_prefix('=').or((needs_value(arg) && !rest.is_empty()).then_some(rest));
        mentions.push(Mention { arg, value: value.map(str::to_owned) });
        if value.is_some() {
            break;
        }
    }
    Some(mentions)
}

/// Adds a flag in clap's form. One that asks for the default takes its earlier mentions away.
fn add_flag(ready: &mut Vec<String>, arg: &Arg, value: Option<String>) -> Result<(), String> {
    let flag = match (arg.get_long(), arg.get_short()) {
        (Some(long), _) => format!("--{long}"),
        (None, short) => format!("-{}", short.unwrap_or_default()),
    };
    let Some(value) = value else {
        ready.push(flag);
        return Ok(());
    };

    if needs_value(arg) {
        let start = format!("{flag}=");
        if value.is_empty() && is_default_when_empty(arg) {
            ready.retain(|word| !word.starts_with(&start));
        } else {
            ready.push(start + &value);
        }
        return Ok(());
    }

    let Some(is_on) = parse_bool(&value) else {
        return Err(format!("{flag} takes true or false, not {value:?}"));
    };
    if arg.is_require_equals_set() {
        ready.push(format!("{flag}={is_on}"));
    } else if is_on {
        ready.push(flag);
    } else {
        ready.retain(|word| *word != flag);
    }
    Ok(())
}

/// Whether an empty value means that the flag is not given, as in `-p "$PROJECT"`.
fn is_default_when_empty(arg: &Arg) -> bool {
    let is_single = matches!(arg.get_action(), ArgAction::Set) || arg.get_id() == "filter";
    is_single && !is_number(arg) && !is_shared(arg) && arg.get_id() != "entrypoint"
}

fn is_number(arg: &Arg) -> bool {
    let kinds = arg.get_value_names().unwrap_or_default();
    kinds.iter().any(|kind| matches!(kind.as_str(), "number" | "seconds" | "lines"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_valid() {
        root("portolan").debug_assert();
    }

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(|word| word.replace("''", "")).collect()
    }

    #[test]
    fn flags_are_read_as_by_docker_compose() {
        let root = root("portolan");
        for (line, expected) in [
            (
                "-http-addr h -p a logs -f -token=b",
                "--http-addr=h --project-name=a logs --follow --token=b",
            ),
            (
                "-f - -f logs exec -dit web ls -help",
                "--file=- --file=logs exec --detach --interactive --tty web -- ls -help",
            ),
            (
                "exec -Tu root --index 2 web -- a -- -token",
                "exec --no-tty --user=root --index=2 web -- a -- -token",
            ),
            ("exec -uroot -i=0 web -T", "exec --user=root --interactive=false web -- -T"),
            ("--parallel -1 build --parallel web", "--parallel=-1 build --parallel web"),
            ("run --volumes a:/b --rm web ls", "run --volume=a:/b --rm web -- ls"),
            ("run --entrypoint '' -u '' -e -A web", "run --entrypoint= --env=-A web --"),
            ("run web -- --watch", "run web -- -- --watch"),
            (
                "up web -dry-run -timeout 5 -wait -t3",
                "up web --dry-run --timeout=5 --wait --timeout=3",
            ),
            ("-profile logs -follow -tail=2", "--project-name=rofile logs --follow --tail=2"),
            ("logs -no-color -n5", "logs --no-color --tail=5"),
            ("list -format json", "list --format=json"),
            ("rm -y", "rm --yes"),
            ("--compatibility --version", "--compatibility version"),
            ("logs -f --follow=False -t=1 web -n 3", "logs --timestamps web --tail=3"),
            ("-p a -p '' up -d=true --menu=false --y -t -1", "up --detach --yes --timeout=-1"),
        ] {
            assert_eq!(rewrite(&root, &words(line)).unwrap()[1..].join(" "), expected);
            assert!(parse("portolan", &words(line)).is_ok(), "{line}");
        }
    }

    #[test]
    fn a_refusal_has_its_reason() {
        for (line, reason) in [
            ("-p shop watch web", "development on one machine"),
            ("up -w", "development on one machine"),
            ("up --menu=true", "Docker Desktop"),
            ("deploy", "portolan up"),
            ("publish a/b", "registry"),
            ("--all-resources up", "has no place"),
            ("up -d=yes", "true or false"),
            ("stop -t ''", "--timeout"),
        ] {
            let error = parse("portolan", &words(line)).unwrap_err();
            assert!(error.use_stderr() && error.to_string().contains(reason), "{line}: {error}");
        }
    }

    #[test]
    fn help_is_no_error() {
        for (line, expected) in
            [("help up", "--detach"), ("help", "Commands:"), ("-p a", "Commands:")]
        {
            let help = parse("portolan", &words(line)).unwrap_err();
            assert!(!help.use_stderr() && help.to_string().contains(expected), "{line}: {help}");
        }
    }
}
