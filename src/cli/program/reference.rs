//! Generates the list of all commands, `docs/commands.md`, from clap's table of commands.

use clap::Command;
use cli_base::overview::{PLUMBING, SECTIONS, find, summary};

use super::table::COMMANDS;

/// Returns the reference of all commands as Markdown, without a title.
///
/// Each command has one line, in the groups of `portolan --help`. The flags are in the help of each command.
pub fn reference() -> String {
    let root = COMMANDS.table();
    let mut text = String::new();
    for (title, names) in SECTIONS.iter().chain([&("Low-level commands", PLUMBING)]) {
        let mut lines = Vec::new();
        for name in *names {
            match find(&root, name) {
                // The subcommands of a short form are listed under `compose`.
                Some(command) if root.find_subcommand(name).is_none() => {
                    lines.push(((*name).to_owned(), summary(command)));
                }
                Some(command) => describe(command, name, &mut lines),
                None => {}
            }
        }

        let width = lines.iter().map(|(path, _)| path.len()).max().unwrap_or_default();
        let lines = lines.iter().map(|(path, summary)| format!("{path:width$}  {summary}\n"));
        text.extend(["\n## ", title, "\n\n```text\n"]);
        text.extend(lines);
        text.push_str("```\n");
    }
    text
}

/// Appends the name and the summary of each command that can be run. `path` is the command as a user types it, such as `kv get`.
fn describe(command: &Command, path: &str, lines: &mut Vec<(String, String)>) {
    // These two run a server if they get no subcommand.
    if !command.has_subcommands() || matches!(path, "etcd" | "zookeeper") {
        lines.push((path.to_owned(), summary(command)));
    }

    let mut visible: Vec<_> = command.get_subcommands().filter(|sub| !sub.is_hide_set()).collect();
    visible.sort_by_key(|sub| sub.get_name());
    for sub in visible {
        describe(sub, &format!("{path} {}", sub.get_name()), lines);
    }
}
