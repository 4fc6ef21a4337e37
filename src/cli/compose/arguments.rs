//! Parses the arguments of `compose`, which are spelled as Docker's and not as those of Go programs.
//!
//! Clap does most of it. Before that, a few forms are rewritten: `-http-addr` and its like, which all other
//! commands take with one dash, and `--switch=false`. In a command whose last argument has
//! `trailing_var_arg`, nothing after the service's name is a flag.

use clap::{Arg, ArgAction, Command, CommandFactory as _, FromArgMatches as _};
use cli_base::target::SHARED_HEADING;

use super::commands::Compose;

/// Parses the words after `compose`. The error can also be the help that the user has asked for.
pub(crate) fn parse(program: &str, words: &[String]) -> Result<Compose, clap::Error> {
    let root = root(program);
    let words = rewrite(&root, words);
    Compose::from_arg_matches(&root.try_get_matches_from(words)?)
}

fn root(program: &str) -> Command {
    let mut root = Compose::command()
        .name("compose")
        .bin_name(format!("{program} compose"))
        .args_override_self(true)
        .mut_args(|arg| if is_shared(&arg) { arg.global(true) } else { arg });
    root.build();
    root
}

fn is_shared(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(SHARED_HEADING)
}

/// Returns the arguments for clap, starting with the command's name.
fn rewrite(root: &Command, words: &[String]) -> Vec<String> {
    let mut command = root;
    let mut ready = vec![root.get_name().to_owned()];
    let mut words = words.iter().cloned().peekable();
    while let Some(word) = words.next() {
        if word == "--" {
            ready.push(word);
            break;
        }
        if command.has_subcommands() && matches!(word.as_str(), "-v" | "--version") {
            ready.push("version".to_owned());
            break;
        }
        if word.starts_with('-') && word != "-" {
            let (flag, needs_value) = rewrite_flag(command, word);
            ready.extend(flag);
            ready.extend(words.next_if(|_| needs_value));
            continue;
        }
        let ends_flags = command.get_positionals().any(Arg::is_trailing_var_arg_set);
        command = command.find_subcommand(&word).unwrap_or(command);
        ready.push(word);
        if ends_flags {
            words.next_if(|next| next == "--");
            ready.push("--".to_owned());
            break;
        }
    }
    ready.extend(words);
    ready
}

/// Returns the flag in clap's form, unless it turns a switch off, and whether the next word is its value.
fn rewrite_flag(command: &Command, word: String) -> (Option<String>, bool) {
    let needs_value = |arg: &Arg| arg.get_num_args().is_some_and(|range| range.min_values() > 0);
    let body = word.trim_start_matches('-');
    let (name, value) =
        body.split_once('=').map_or((body, None), |(name, value)| (name, Some(value)));
    let is_long = word.starts_with("--");
    let long = command.get_arguments().find(|arg| {
        arg.get_long() == Some(name) || arg.get_all_aliases().is_some_and(|all| all.contains(&name))
    });
    if let Some(arg) = long.filter(|arg| is_long || is_shared(arg) || name == "help") {
        return match (arg.get_action(), value) {
            (ArgAction::SetTrue, Some("false")) => (None, false),
            (ArgAction::SetTrue, Some("true")) => (Some(format!("--{name}")), false),
            _ => (Some(format!("--{body}")), value.is_none() && needs_value(arg)),
        };
    }
    // In `-itu`, the first letter that needs a value takes the rest of the word, or else the next word.
    let short = |letter| command.get_arguments().find(|arg| arg.get_short() == Some(letter));
    let first = body.chars().position(|letter| short(letter).is_some_and(needs_value));
    let is_last = !is_long && first.is_some_and(|at| at + 1 == body.chars().count());
    (Some(word), is_last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_valid() {
        root("portolan").debug_assert();
    }

    #[test]
    fn dockers_flags_and_the_flags_of_the_api_go_together() {
        let root = root("portolan");
        for (line, expected) in [
            ("-http-addr h -p a logs -f -token=b", "--http-addr h -p a logs -f --token=b"),
            ("-f - -f logs exec -dit web ls -help", "-f - -f logs exec -dit web -- ls -help"),
            (
                "exec -Tu root --index 2 web -- a -- -token",
                "exec -Tu root --index 2 web -- a -- -token",
            ),
            ("exec -uroot --interactive=false web -T", "exec -uroot --interactive=false web -- -T"),
            (
                "--no-ansi --parallel 1 build --parallel web",
                "--no-ansi --parallel 1 build --parallel web",
            ),
            ("run --volumes a:/b --rm web ls", "run --volumes a:/b --rm web -- ls"),
            ("--compatibility --version", "--compatibility version"),
            ("logs --follow=false --timestamps=true web -n 3", "logs --timestamps web -n 3"),
        ] {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(rewrite(&root, &words)[1..].join(" "), expected);
            assert!(parse("portolan", &words).is_ok(), "{line}");
        }
    }
}
