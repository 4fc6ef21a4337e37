//! Generates the reference of all commands, `docs/commands.md`, from clap's table of commands.

use clap::{Arg, Command};
use cli_base::target::SHARED_HEADING;

use super::table::COMMANDS;

/// Returns the reference of all commands as Markdown, without a title.
pub fn reference() -> String {
    let mut root = COMMANDS.table();
    root.build();
    let mut parts = vec![overview(&root)];
    let mut shared = Vec::new();
    for command in visible_subcommands(&root) {
        describe(command, command.get_name(), &mut parts, &mut shared);
    }
    parts.push(format!("## {SHARED_HEADING}"));
    parts.push(table(&shared, false));
    format!("\n{}\n", parts.join("\n\n"))
}

/// A table with a link to each top-level command.
fn overview(root: &Command) -> String {
    let rows = visible_subcommands(root).map(|command| {
        let name = command.get_name();
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let first_sentence = about.split(". ").next().unwrap_or_default();
        format!("\n| [`{name}`](#{name}) | {} |", cell(first_sentence))
    });
    format!("| command | purpose |\n|---|---|{}", rows.collect::<String>())
}

/// Appends the sections of a command and its subcommands to `parts`, and their shared flags to `shared`.
/// `path` is the command as a user types it, such as `kv get`.
fn describe<'a>(
    command: &'a Command,
    path: &str,
    parts: &mut Vec<String>,
    shared: &mut Vec<&'a Arg>,
) {
    parts.push(format!("{} {path}", if path.contains(' ') { "###" } else { "##" }));
    if let Some(about) = command.get_long_about().or(command.get_about()) {
        parts.push(format!("{}.", about.to_string().trim_end_matches('.')));
    }
    // The flags of `compose` are spelled as Docker's.
    let is_of_docker = path.starts_with("compose");
    let (common, own): (Vec<_>, Vec<_>) = command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set() && (!arg.is_positional() || arg.get_help().is_some()))
        .filter(|arg| !arg.is_global_set() || command.has_subcommands())
        .partition(|arg| arg.get_help_heading() == Some(SHARED_HEADING));
    if !command.has_subcommands() {
        let usage = command.clone().render_usage().to_string();
        parts.push(format!("```\n{}\n```", usage.trim_start_matches("Usage: ")));
    }
    if !own.is_empty() {
        parts.push(table(&own, is_of_docker));
    }
    if !common.is_empty() {
        parts.push(format!("It takes the [{SHARED_HEADING}](#http-api-options)."));
    }
    for arg in common {
        if !shared.iter().any(|known| known.get_long() == arg.get_long()) {
            shared.push(arg);
        }
    }
    for sub in visible_subcommands(command) {
        describe(sub, &format!("{path} {}", sub.get_name()), parts, shared);
    }
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let mut visible: Vec<_> = command.get_subcommands().filter(|sub| !sub.is_hide_set()).collect();
    visible.sort_by_key(|sub| (sub.get_display_order(), sub.get_name()));
    visible.into_iter()
}

/// A table of flags and arguments.
fn table(args: &[&Arg], is_of_docker: bool) -> String {
    let rows: Vec<_> = args.iter().map(|arg| row(arg, is_of_docker)).collect();
    format!("| option | default | meaning |\n|---|---|---|\n{}", rows.join("\n"))
}

fn row(arg: &Arg, is_of_docker: bool) -> String {
    let value = arg.get_value_names().and_then(<[_]>::first).map_or("value", |name| name.as_str());
    let takes_value = arg.get_action().takes_values();
    let short = arg.get_short().map(|letter| format!("-{letter}, ")).unwrap_or_default();
    let dashes = if is_of_docker { format!("{short}--") } else { "-".to_owned() };
    let name = match arg.get_long() {
        Some(long) if takes_value => format!("{dashes}{long}=<{value}>"),
        Some(long) => format!("{dashes}{long}"),
        None => value.to_owned(),
    };
    let default = arg.get_default_values().first().filter(|text| takes_value && !text.is_empty());
    let default = default.map(|text| format!("`{}`", text.display())).unwrap_or_default();
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    format!("| `{}` | {default} | {} |", cell(&name), cell(&help))
}

/// Makes a text fit into a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
