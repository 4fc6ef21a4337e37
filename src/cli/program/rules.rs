//! Walks the whole table of commands, and checks the rules that every command follows.
//!
//! No command is run. A line is only parsed, or ends with `--help`.

use std::collections::BTreeSet;

use clap::{Arg, Command};
use cli_base::commands::NotRun;
use cli_base::console::Console;
use cli_base::overview::{PLUMBING, SECTIONS, find, summary};
use cli_base::scopes::{commands_without_scope, unused_rows};

use crate::run::full_program;
use crate::table::COMMANDS;

/// Maximum length of a summary, so that its line in the help fits a narrow terminal.
const SUMMARY_CHARS_MAX: usize = 80;

/// The commands that take another command line. Their flags end where it begins.
const RUNS_A_COMMAND: [&str; 4] = ["compose exec", "compose run", "exec", "watch"];

/// The commands that list something, although their summary doesn't begin with "Lists".
const OTHER_LISTINGS: [&str; 5] = ["keyring", "kv get", "maint", "node label", "status"];

/// The words with which the help of a command mentions a question.
const QUESTIONS: [&str; 5] =
    ["n't ask", "not ask", "asks for confirmation", "it asks.", "without asking"];

/// A command with the words that name it.
struct Entry<'a> {
    path: String,
    command: &'a Command,
}

fn collect<'a>(command: &'a Command, path: &str, entries: &mut Vec<Entry<'a>>) {
    for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set()) {
        let path = format!("{path} {}", sub.get_name()).trim_start().to_owned();
        collect(sub, &path, entries);
        entries.push(Entry { path, command: sub });
    }
}

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// The exit code and the output of a line that only prints a help or an error.
fn output(line: &str) -> (u8, String) {
    let mut out = Vec::new();
    let mut err = Vec::new();
    let code = full_program(&[]).run(&words(line), &mut Console::new(&mut out, &mut err));
    (code, String::from_utf8([out, err].concat()).unwrap())
}

/// The long flags that a text spells with one dash.
fn single_dash_flags<'a>(text: &'a str, known: &BTreeSet<&str>) -> Vec<&'a str> {
    let words = text.split(|sign: char| !sign.is_alphanumeric() && sign != '-');
    words
        .filter(|word| {
            word.len() > 2 && word.strip_prefix('-').is_some_and(|name| known.contains(name))
        })
        .collect()
}

impl Entry<'_> {
    fn is_of_compose(&self) -> bool {
        self.path.starts_with("compose")
    }

    fn flag(&self, name: &str) -> Option<&Arg> {
        self.command.get_arguments().find(|arg| arg.get_long() == Some(name))
    }

    fn help(&self) -> String {
        output(&format!("help {}", self.path)).1
    }

    /// As many arguments as the command names.
    fn arguments(&self) -> String {
        let visible = self.command.get_positionals().filter(|arg| !arg.is_hide_set());
        let names = visible.flat_map(|arg| arg.get_value_names().unwrap_or_default());
        let count: usize = names.map(|name| name.split(' ').count()).sum();
        match self.path.as_str() {
            "lock" => "prefix".to_owned(),
            "compose scale" => "web=1".to_owned(),
            "compose secret guard" => "on".to_owned(),
            _ => "1 ".repeat(count),
        }
    }

    /// Whether the command takes these words, which have to set the flag with this id.
    fn takes(&self, rest: &str, id: &str) -> bool {
        let line = format!("{} {rest}", self.path);
        if self.is_of_compose() {
            return output(&format!("{line} --help")).0 == 0;
        }

        let Ok(matches) = COMMANDS.parse("portolan", &words(&line)) else { return false };
        let mut leaf = &matches;
        while let Some((_, inner)) = leaf.subcommand() {
            leaf = inner;
        }
        leaf.value_source(id) == Some(clap::parser::ValueSource::CommandLine)
    }

    fn check_help(&self, known: &BTreeSet<&str>) -> Vec<String> {
        let mut broken = Vec::new();
        let summary = summary(self.command);
        if summary.is_empty() || summary.len() > SUMMARY_CHARS_MAX || summary.contains(". ") {
            broken.push(format!("needs one short sentence as its first paragraph: {summary:?}"));
        }

        let help = self.help();
        let wrong = single_dash_flags(&help, known);
        broken.extend(wrong.iter().map(|flag| format!("has {flag} in its help, with one dash")));

        for arg in self.command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let Some(name) = arg.get_long().filter(|name| name.len() > 1) else { continue };
            let text = arg.get_long_help().or(arg.get_help()).map(ToString::to_string);
            let last_word = text.as_deref().and_then(|text| text.split_whitespace().last());
            if !help.contains(&format!(" --{name}"))
                || !last_word.is_some_and(|word| help.contains(word))
            {
                broken.push(format!("doesn't describe --{name} in its help"));
            }
        }
        broken
    }

    /// Each flag is recognised before and after the arguments, with one dash or two.
    fn check_order(&self) -> Vec<String> {
        let arguments = self.arguments();
        if RUNS_A_COMMAND.contains(&self.path.as_str()) {
            return Vec::new();
        }
        // A stray word must not make a command without arguments drop the flags behind it.
        let is_stray = arguments.is_empty() && !self.is_of_compose();
        let arguments = if is_stray { "stray".to_owned() } else { arguments };

        let mut broken = Vec::new();
        if self.is_of_compose() {
            for rest in [format!("{arguments} --dry-run"), format!("-dry-run {arguments}")] {
                if !self.takes(&rest, "dry_run") {
                    broken.push(format!("doesn't take {rest:?}"));
                }
            }
            return broken;
        }

        // Only the name of a flag can lead to this error, so the test needs no valid value for it.
        for arg in self.command.get_arguments() {
            let Some(name) = arg.get_long() else { continue };
            for dashes in ["-", "--"] {
                let flag = format!("{dashes}{name}");
                let suffix =
                    if arg.get_action().takes_values() && arg.get_possible_values().len() != 2 {
                        ""
                    } else {
                        "=x"
                    };
                let line = format!("{} {arguments} {flag}{suffix}", self.path);
                let parsed = COMMANDS.parse("portolan", &words(&line));
                let is_recognised = |text: &str| {
                    let error = text.lines().next().unwrap_or_default();
                    error.contains(&format!("-{name}")) && !error.contains("not defined")
                };
                if !matches!(parsed, Err(NotRun::Wrong(text, _)) if is_recognised(&text)) {
                    broken.push(format!("doesn't take {flag} after its arguments"));
                }
            }
        }
        broken
    }

    fn check_yes(&self) -> Option<String> {
        let help = self.help().to_lowercase();
        if self.flag("yes").is_none() {
            let asks = QUESTIONS.iter().any(|words| help.contains(words));
            return asks.then(|| "asks, but lacks --yes".to_owned());
        }

        let takes = |flag: &&str| self.takes(&format!("{} {flag}", self.arguments()), "yes");
        (!["-y", "--yes"].iter().all(takes)).then(|| "doesn't take -y and --yes".to_owned())
    }

    fn check_list_spellings(&self) -> Option<String> {
        let (parent, name) = self.path.rsplit_once(' ')?;
        let is_same =
            |other: &&str| output(&format!("{parent} {other} --help")) == (0, self.help());
        let is_list = name == "ls" || name.starts_with("list");
        (is_list && !["ls", "list"].iter().all(is_same))
            .then(|| "needs both ls and list".to_owned())
    }

    fn check_format(&self) -> Option<String> {
        let is_listing = matches!(self.command.get_name(), "ls" | "list")
            || summary(self.command).starts_with("Lists ")
            || self.flag("json").is_some()
            || OTHER_LISTINGS.contains(&self.path.as_str());
        if !is_listing {
            return None;
        }
        if self.flag("format").is_none() || !self.takes("--format json", "format") {
            return Some("lists something, but lacks --format json".to_owned());
        }

        // In `compose`, any text can be a template, as in Docker. `acl` checks the format when it runs.
        let unknown = if self.is_of_compose() { "--format {{" } else { "--format yaml" };
        let accepts = !self.path.starts_with("acl ") && self.takes(unknown, "format");
        accepts.then(|| format!("accepts {unknown}"))
    }
}

/// The help of the program has each command in one group, unless it is plumbing.
fn check_groups(root: &Command) -> Vec<String> {
    let (_, help) = output("--help");
    let (_, full_list) = output("help --all");
    let shown: Vec<_> =
        help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();

    let mut broken = Vec::new();
    for name in root.get_subcommands().map(Command::get_name) {
        let expected = usize::from(!PLUMBING.contains(&name));
        if shown.iter().filter(|shown| **shown == name).count() != expected {
            broken.push(format!("{name} has to be either in one group of the help, or plumbing"));
        }
        if !full_list.contains(&format!("\n  {name} ")) {
            broken.push(format!("{name} is missing from help --all"));
        }
    }

    let named = SECTIONS.iter().flat_map(|(_, names)| *names).chain(PLUMBING);
    let unknown = named.filter(|name| find(root, name).is_none());
    broken.extend(unknown.map(|name| format!("{name} is in a group, but is no command")));

    let first: Vec<_> =
        shown.iter().skip_while(|word| **word == "portolan").take(4).copied().collect();
    if first != ["up", "down", "ps", "logs"] {
        broken.push(format!("the help begins with {first:?}"));
    }
    broken
}

#[test]
fn every_command_follows_the_rules() {
    let root = COMMANDS.root("portolan");
    let mut entries = Vec::new();
    collect(&root, "", &mut entries);
    assert!(entries.len() > 200, "the table has only {} commands", entries.len());
    let flags = entries.iter().flat_map(|entry| entry.command.get_arguments());
    let known: BTreeSet<_> = flags.filter_map(Arg::get_long).collect();

    let mut broken = check_groups(&root);
    for entry in &entries {
        let mut own = entry.check_help(&known);
        if !entry.command.has_subcommands() {
            own.extend(entry.check_order());
            own.extend(
                [entry.check_yes(), entry.check_list_spellings(), entry.check_format()]
                    .into_iter()
                    .flatten(),
            );
        }
        broken.extend(own.iter().map(|rule| format!("{} {rule}", entry.path)));
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn every_command_says_what_x_context_means_for_it() {
    let root = COMMANDS.table();
    assert_eq!(commands_without_scope(&root), [""; 0], "add a row to src/cli/base/scopes.rs");
    assert_eq!(unused_rows(&root), [""; 0]);
}

/// The help of the agent comes from the table of options, and not from clap.
#[test]
fn the_help_of_the_agent_has_flags_with_two_dashes() {
    let known = BTreeSet::from(["acl", "config-dir", "data-dir", "dev", "retry-join", "server"]);
    assert_eq!(single_dash_flags(&config::flag_help("portolan"), &known), [""; 0]);
}
