//! `completions`: prints the completion script of a shell, which is generated from the table of
//! commands.

use anyhow::Result;
use clap_complete::Shell;
use cli_base::console::{Console, DONE};

/// Prints a script with which a shell completes the commands of this program.
#[derive(Debug, clap::Args)]
pub(super) struct Completions {
    /// Name of the shell: bash, zsh, fish, elvish or powershell.
    #[arg(value_name = "SHELL")]
    args: Vec<String>,
}

impl Completions {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let shell = match self.args.as_slice() {
            [name] => name.parse::<Shell>().ok(),
            _ => None,
        };
        let Some(shell) = shell else {
            return console.fail("Name one shell: bash, zsh, fish, elvish or powershell");
        };
        let mut command = super::table::COMMANDS.table();
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command, "portolan", &mut script);
        console.out.write_all(&script)?;
        Ok(DONE)
    }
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
    let how = "This program does not change the configuration of your shell. Add one of these lines \
               to it:\n\n  source <(portolan completions bash)\n  source <(portolan completions zsh)\n  \
               portolan completions fish | source";
    Some(console.fail(how))
}

#[cfg(test)]
mod tests {
    use cli_base::console::Console;

    fn run(line: &str) -> (u8, String) {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut console = Console::new(&mut out, &mut err);
        let code = super::super::run::run_command_line("portolan", &words, &mut console);
        (code, String::from_utf8(out).unwrap())
    }

    #[test]
    fn completions_contain_the_commands() {
        for shell in ["bash", "zsh", "fish"] {
            let (code, out) = run(&format!("completions {shell}"));
            assert!(code == 0 && out.contains("force-leave"), "{shell}");
        }
        assert_eq!(run("completions x").0, 1);
        assert_eq!(run("-autocomplete-install").0, 1);
        assert_eq!(run("acl translate-rules list -format=json").0, 1);
    }
}
