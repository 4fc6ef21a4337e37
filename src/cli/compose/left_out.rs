//! The commands and flags of Docker Compose that are refused, with the reasons of the manual.

use clap::{Arg, ArgAction, ArgMatches, Command};

const WATCH: &str = "it serves development on one machine, and the key `develop` has no effect";
const REGISTRY: &str = "Portolan neither reads a project from a registry nor writes one there";

const COMMANDS: [(&str, &str); 4] = [
    ("watch", WATCH),
    ("publish", REGISTRY),
    ("bridge", "it converts files for Kubernetes, and needs no fleet"),
    ("alpha", "its commands are experiments of Docker Compose, and need no fleet"),
];

/// The flags of `compose` itself.
const SHARED_FLAGS: [(&str, &str); 2] = [
    (
        "all-resources",
        "a volume gets its host from the service that uses it, so one without a service has no place",
    ),
    ("insecure-registry", REGISTRY),
];

const FLAGS_OF_UP: [(&str, &str); 2] =
    [("watch", WATCH), ("menu", "its keys open Docker Desktop and turn `watch` on")];

/// Adds the flags, so that they are parsed as all others. `--menu=false` then asks for nothing.
pub(super) fn add_flags(root: Command) -> Command {
    let switch =
        |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).hide(true);
    root.arg(switch("all-resources"))
        .arg(switch("insecure-registry").action(ArgAction::Append))
        .mut_subcommand("up", |up| up.arg(switch("watch").short('w')).arg(switch("menu")))
}

/// The error for a command, if it is left out.
pub(super) fn command_error(name: &str) -> Option<String> {
    if name == "deploy" {
        return Some("There is no command \"deploy\". Did you mean \"portolan up\"?".to_owned());
    }

    let (_, reason) = COMMANDS.iter().find(|(own, _)| *own == name)?;
    Some(error(name, reason))
}

/// The error for the first flag of a command line that is left out.
pub(super) fn flag_error(matches: &ArgMatches) -> Option<String> {
    let among = |matches: &ArgMatches, flags: &[(&str, &str)]| {
        let given = Some(clap::parser::ValueSource::CommandLine);
        let (name, reason) = flags.iter().find(|(name, _)| matches.value_source(name) == given)?;
        Some(error(&format!("--{name}"), reason))
    };
    among(matches, &SHARED_FLAGS).or_else(|| among(matches.subcommand_matches("up")?, &FLAGS_OF_UP))
}

fn error(name: &str, reason: &str) -> String {
    format!("Portolan has no \"{name}\": {reason}. Use Docker Compose for it")
}
