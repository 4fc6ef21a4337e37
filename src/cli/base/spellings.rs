//! The alternative spellings that all commands accept: `-y` for `--yes`, and both `ls` and `list`.

use clap::Command;

/// Adds the alternative spellings to a command and to all commands below it.
pub fn with_spellings(command: Command) -> Command {
    let aliases: &[&str] = match command.get_name() {
        "ls" => &["list"],
        "list" => &["ls"],
        "list-peers" => &["ls", "list"],
        _ => &[],
    };
    command
        .visible_aliases(aliases.iter().copied())
        .mut_args(|arg| if arg.get_long() == Some("yes") { arg.short('y') } else { arg })
        .mut_subcommands(with_spellings)
}
