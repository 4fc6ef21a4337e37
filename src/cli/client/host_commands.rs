//! The commands that only the full program has.

const HOST_COMMANDS: &[&[&str]] = &[
    &["agent"],
    &["cluster", "join"],
    &["cluster", "token"],
    &["config", "reference"],
    &["dial-stdio"],
    &["docker"],
    &["etcd"],
    &["keygen"],
    &["kubernetes"],
    &["operator", "accept-loss"],
    &["operator", "export"],
    &["operator", "recover"],
    &["validate"],
    &["zookeeper"],
];

/// Returns the error if the words begin with such a command.
pub(crate) fn error(words: &[String]) -> Option<String> {
    let name = HOST_COMMANDS.iter().find(|name| name.iter().eq(words.iter().take(name.len())))?;
    Some(format!(
        "This is Portolan's client, and \"{}\" needs the full program. Run it on a host of the cluster, or \
         install the package portolan on Linux.",
        name.join(" ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::COMMANDS;

    /// The reference is generated from the table of the full program.
    #[test]
    fn each_command_of_the_full_program_is_here_or_is_refused() {
        COMMANDS.table().debug_assert();
        let reference = std::fs::read_to_string("../../../docs/commands.md").unwrap();
        let (_, commands) = reference.split_once("## Applications").unwrap();
        let paths: Vec<_> =
            commands.lines().filter_map(|line| Some(line.split_once("  ")?.0)).collect();
        assert!(paths.len() > 100, "the reference has another form");
        for path in paths {
            let words: Vec<_> = path.split(' ').map(str::to_owned).collect();
            let is_here = COMMANDS.command_length(&words) == words.len();
            assert_ne!(is_here, error(&words).is_some(), "{words:?}");
        }
    }

    #[test]
    fn every_command_says_what_x_context_means_for_it() {
        assert_eq!(cli_base::scopes::commands_without_scope(&COMMANDS.table()), [""; 0]);
    }

    #[test]
    fn the_help_shows_only_commands_of_the_client() {
        let help = cli_base::flags::help_of(&COMMANDS.root("portolan"));
        assert!(
            help.contains("Common commands:\n  up ")
                && help.contains("containers on all hosts\n  logs"),
            "{help}"
        );
        for absent in ["\n  agent ", "\n  config ", "\n  rtt ", "Docker Engine"] {
            assert!(!help.contains(absent), "{help}");
        }
    }
}
