//! `validate`, `keygen` and `config reference`: commands that need no agent.

use std::path::PathBuf;

use anyhow::Result;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use config::{Format, reference, validate_files};

/// The length of a gossip key in bytes.
const KEY_BYTES: usize = 32;

/// Checks configuration files.
///
/// It reads files and directories as the agent would at its start. Definitions of services and checks must follow the rules
/// of the HTTP API, which it checks too.
#[derive(Debug, clap::Args)]
pub(super) struct Validate {
    /// Format of all files, hcl or json; by default, each file's extension decides.
    #[arg(long = "config-format", value_name = "format")]
    config_format: Option<String>,
    /// Print nothing if the configuration is valid.
    #[arg(long)]
    quiet: bool,
    #[arg(value_name = "FILE_OR_DIRECTORY")]
    args: Vec<String>,
}

/// Generates a gossip encryption key.
///
/// The key is for the option "encrypt".
#[derive(Debug, clap::Args)]
pub(super) struct Keygen {
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Describes the options of the agent.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Configs {
    /// Prints all options in Markdown.
    Reference(Reference),
}

/// Prints all options in Markdown.
#[derive(Debug, clap::Args)]
pub(super) struct Reference {
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Validate {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let format = match self.config_format.as_deref().map(Format::named).transpose() {
            Ok(format) => format,
            Err(error) => return console.fail(error),
        };
        if self.args.is_empty() {
            return console
                .because(Cause::TooFewArguments)
                .fail("Must specify at least one config file or directory");
        }
        let paths: Vec<_> = self.args.iter().map(PathBuf::from).collect();
        match validate_files(&paths, format, &node::check_config) {
            Err(error) => console
                .because(Cause::of_config(&error))
                .fail(format_args!("Config validation failed: {error}")),
            Ok(_) if self.quiet => Ok(DONE),
            Ok(config) => {
                for warning in config.warnings {
                    console.print_error(warning)?;
                }
                console.print("Configuration is valid!")?;
                Ok(DONE)
            }
        }
    }
}

impl Keygen {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self { args: _ } = self;
        console.print(random_key()?)?;
        Ok(DONE)
    }
}

/// A new key for gossip encryption, in base64.
pub(super) fn random_key() -> Result<String> {
    let mut key = [0; KEY_BYTES];
    getrandom::fill(&mut key)
        .map_err(|error| anyhow::anyhow!("the system provides no random bytes: {error}"))?;
    Ok(BASE64_STANDARD.encode(key))
}

impl Configs {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self::Reference(Reference { args: _ }) = self;
        write!(console.out, "{}", reference())?;
        Ok(DONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::COMMANDS;

    #[test]
    fn configuration_files_are_validated() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.json");
        let name = file.to_str().unwrap();
        std::fs::write(&file, "{}").unwrap();
        let expected = "Config validation failed: data_dir cannot be empty\n";
        assert_eq!(COMMANDS.run_alone(&["validate", name]), (1, expected.to_owned()));
        std::fs::write(&file, r#"{"data_dir": "/x", "node_name": "n"}"#).unwrap();
        assert_eq!(
            COMMANDS.run_alone(&["validate", name]),
            (0, "Configuration is valid!\n".to_owned())
        );
        let service = r#"{"data_dir": "/x", "node_name": "n", "service": {"name": "a", "check": {"http": "x"}}}"#;
        std::fs::write(&file, service).unwrap();
        let expected = format!(
            "Config validation failed: definition \"a\" in {name}: Invalid check: Interval must be > \
             0 for Script, HTTP, or TCP checks\n"
        );
        assert_eq!(COMMANDS.run_alone(&["validate", name]), (1, expected));
        let scripts = r#"{"data_dir": "/x", "node_name": "n",
            "check": {"name": "a", "args": ["true"], "interval": "1s"}}"#;
        std::fs::write(&file, scripts).unwrap();
        assert_eq!(COMMANDS.run_alone(&["validate", name]).0, 0);
        std::fs::write(&file, format!(r#"{{"data_dir": "{name}", "node_name": "n"}}"#)).unwrap();
        let expected =
            format!("Config validation failed: data_dir \"{name}\" is not a directory\n");
        assert_eq!(COMMANDS.run_alone(&["validate", name]), (1, expected));
        std::fs::write(&file, scripts).unwrap();
        let folder = dir.path().to_str().unwrap();
        assert_eq!(COMMANDS.run_alone(&["validate", "-quiet", folder]), (0, String::new()));
        let expected = "Must specify at least one config file or directory\n";
        assert_eq!(COMMANDS.run_alone(&["validate"]), (1, expected.to_owned()));
        assert_eq!(COMMANDS.run_alone(&["validate", "-config-format=x", name]).0, 1);
    }

    #[test]
    fn keys_are_random_and_have_the_right_length() {
        let (code, one) = COMMANDS.run_alone(&["keygen"]);
        assert_eq!((code, BASE64_STANDARD.decode(one.trim()).unwrap().len()), (0, KEY_BYTES));
        assert_ne!(COMMANDS.run_alone(&["keygen"]).1, one);
        assert!(
            COMMANDS.run_alone(&["config", "reference"]).1.starts_with("# Configuration reference")
        );
    }
}
