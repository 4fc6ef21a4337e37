//! Parses the command line of `agent`: Consul's flags, with one dash or two.

use std::path::PathBuf;

use base::config_error::Mistake;
use base::go_flag::{END_OF_FLAGS, GoFlag, GoFlagError};
use base::go_format::parse_bool;

use super::layer::{ConfigError, Layer};
use super::load::Format;
use super::options::{Kind, find_flag};

/// Maximum number of arguments.
const ARGUMENTS_MAX: usize = 4096;

/// The parsed command line.
#[derive(Debug, Default)]
pub(super) struct Flags {
    pub(super) dev: bool,
    pub(super) paths: Vec<PathBuf>,
    pub(super) format: Option<Format>,
    pub(super) fragments: Vec<String>,
    pub(super) values: Layer,
}

impl Flags {
    /// Parses the arguments after `agent`.
    pub(super) fn parse(args: &[String]) -> Result<Self, ConfigError> {
        if args.len() > ARGUMENTS_MAX {
            return Err(ConfigError::new(format!(
                "{} arguments are more than {ARGUMENTS_MAX}",
                args.len()
            )));
        }

        let mut flags = Self::default();
        let mut rest = args.iter();
        let mut extra = Vec::new();
        while let Some(arg) = rest.next() {
            let Some(flag) = GoFlag::parse(arg) else {
                if arg != END_OF_FLAGS {
                    extra.push(arg.as_str());
                }
                break;
            };

            // An unknown flag is reported as such by `set`, also if no value follows.
            let is_switch = takes_no_value(flag.name) || !is_known(flag.name);
            let value = flag.take_value(is_switch, &mut rest);
            let value = value.map_err(|error| ConfigError::new(error.to_string()))?;
            flags.set(flag.name, value.to_owned())?;
        }

        extra.extend(rest.map(String::as_str));
        if !extra.is_empty() {
            let extra = extra.join(" ");
            return Err(ConfigError::new(format!("Unexpected extra arguments: [{extra}]")));
        }
        Ok(flags)
    }

    fn set(&mut self, name: &str, value: String) -> Result<(), ConfigError> {
        match name {
            "dev" => {
                self.dev = parse_bool(&value).ok_or_else(|| {
                    ConfigError::new(format!("invalid boolean value {value:?} for -dev"))
                })?;
            }
            "config-file" | "config-dir" => self.paths.push(PathBuf::from(value)),
            "config-format" => self.format = Some(Format::named(&value)?),
            "hcl" => self.fragments.push(value),
            _ => {
                let setting = find_flag(name).ok_or_else(|| {
                    ConfigError::new(GoFlagError::Unknown(name.to_owned()).to_string())
                        .of(Mistake::UnknownFlag)
                })?;
                self.values
                    .set_text(setting, &value)
                    .map_err(|why| ConfigError::new(format!("flag -{name}: {why}")))?;
            }
        }
        Ok(())
    }
}

fn takes_no_value(name: &str) -> bool {
    name == "dev" || find_flag(name).is_some_and(|setting| setting.kind == Kind::Switch)
}

fn is_known(name: &str) -> bool {
    matches!(name, "dev" | "config-file" | "config-dir" | "config-format" | "hcl")
        || find_flag(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Flags, ConfigError> {
        Flags::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn flags_take_one_or_two_dashes_and_values_after_a_blank_or_equals_sign() {
        let flags = parse(
            "-server --node=a -datacenter dc2 -retry-join x --retry-join=y -node-meta k:v:w \
             -bootstrap-expect=3 -config-dir d -config-file=f.json -dev=false -ui=0 --",
        )
        .unwrap();
        assert!(flags.values.switch("server"));
        assert!(!flags.values.switch("ui"));
        assert!(!flags.dev);
        assert_eq!(flags.values.text("node_name"), "a");
        assert_eq!(flags.values.text("datacenter"), "dc2");
        assert_eq!(flags.values.list("retry_join"), ["x", "y"]);
        assert_eq!(flags.values.map("node_meta")["k"], "v:w");
        assert_eq!(flags.values.number("bootstrap_expect"), 3);
        assert_eq!(flags.paths, [PathBuf::from("d"), PathBuf::from("f.json")]);
    }

    #[test]
    fn invalid_flags_are_named() {
        let table = [
            ("-bogus x", "flag provided but not defined: -bogus"),
            ("-bogus", "flag provided but not defined: -bogus"),
            ("-dev -- -ui", "Unexpected extra arguments: [-ui]"),
            ("-dev - -ui", "Unexpected extra arguments: [- -ui]"),
            ("-node", "flag needs an argument: -node"),
            ("-dev x y", "Unexpected extra arguments: [x y]"),
            ("-server=maybe", "flag -server: invalid value \"maybe\": expected true or false"),
            ("-http-port=x", "flag -http-port: invalid value \"x\": invalid digit found in string"),
            ("-http-port=70000", "flag -http-port: ports.http: invalid port: 70000"),
            ("-config-format=xml", "-config-format must be either 'hcl' or 'json'"),
        ];
        for (line, message) in table {
            assert_eq!(parse(line).unwrap_err().to_string(), message, "{line}");
        }
    }
}
