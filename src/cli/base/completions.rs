//! `completions`: prints the completion script of a shell, which is generated from the table of
//! commands.

use anyhow::Result;
use clap::Command;
use clap_complete::Shell;

use super::commands::Commands;
use super::console::{Console, DONE};
use super::overview::short_forms;

/// Prints a shell completion script.
#[derive(Debug, clap::Args)]
pub struct Completions {
    /// Name of the shell: bash, zsh, fish, elvish or powershell.
    #[arg(value_name = "SHELL")]
    args: Vec<String>,
}

impl Completions {
    pub fn run(self, commands: Commands, console: &mut Console<'_>) -> Result<u8> {
        let shell = match self.args.as_slice() {
            [name] => name.parse::<Shell>().ok(),
            _ => None,
        };
        let Some(shell) = shell else {
            return console.fail("Name one shell: bash, zsh, fish, elvish or powershell");
        };
        let mut command = with_short_forms(&commands.table());
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command, "portolan", &mut script);
        console.out.write_all(&script)?;
        Ok(DONE)
    }
}

/// The table in which the short forms of `compose` are commands of their own.
fn with_short_forms(table: &Command) -> Command {
    let mut root = table.clone();
    let Some(compose) = table.find_subcommand("compose") else { return root };
    for (name, command) in short_forms(table) {
        let is_of_compose = command.get_name() == name;
        let shared = compose.get_arguments().filter(|arg| is_of_compose && arg.is_global_set());
        let mut short = command.clone().name(name.to_owned()).args(shared.cloned());
        if !is_of_compose {
            short = short.visible_alias(None);
        }

        root = match table.find_subcommand(name) {
            Some(_) => root.mut_subcommand(name, |_| short),
            None => root.subcommand(short),
        };
    }
    root
}

/// Prints how to install or remove completions if the first argument is Consul's flag
/// `-autocomplete-install` or `-autocomplete-uninstall`. Otherwise returns `None`.
pub(super) fn answer_consul_flags(
    words: &[String],
    console: &mut Console<'_>,
) -> Option<Result<u8>> {
    let install = match words.first()?.trim_start_matches('-') {
        "autocomplete-install" => true,
        "autocomplete-uninstall" => false,
        _ => return None,
    };
    if !install {
        return Some(
            console
                .print("No completions were installed, so there is nothing to remove.")
                .map(|()| DONE),
        );
    }
    let how = "Portolan does not change the configuration of your shell. Add one of these lines \
               to it:\n\n  source <(portolan completions bash)\n  source <(portolan completions zsh)\n  \
               portolan completions fish | source";
    Some(console.fail(how))
}
