//! The values of the flags: from the command line in Go's syntax, from variables, or from the file.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use base::go_flag::{END_OF_FLAGS, GoFlag, GoFlagError};
use base::go_format::{parse_bool, parse_duration_nanos, parse_integer};
use etcd_api::Url;

use super::error::FlagError;
use super::file;
use super::table::{FLAGS, Flag, GATES, Kind, Treatment, find};

/// The flags that are set. Each value fits the kind of its flag.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Values {
    set: BTreeMap<&'static str, String>,
    /// Variables and keys of the file that are no flags. etcd starts in spite of them.
    pub(super) unknown: Vec<String>,
}

impl Values {
    /// Reads a command line. One dash is the same as two, and only a boolean needs `=` before its value.
    pub(super) fn from_arguments(words: &[String]) -> Result<Self, FlagError> {
        let mut values = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next().filter(|word| *word != END_OF_FLAGS) {
            let typed = match GoFlag::parse(word) {
                Some(GoFlag { name: "h" | "help", .. }) => return Err(FlagError::Help),
                Some(typed) => typed,
                None if word == "gateway" || word == "grpc-proxy" => {
                    return Err(FlagError::Subcommand(word.clone()));
                }
                None => return Err(FlagError::NoFlag(word.clone())),
            };

            let flag =
                find(typed.name).ok_or_else(|| GoFlagError::Unknown(typed.name.to_owned()))?;
            let is_switch = matches!(flag.kind, Kind::Bool | Kind::Ignored);
            values.insert(flag, typed.take_value(is_switch, &mut words)?)?;
        }
        words.next().map_or(Ok(values), |word| Err(FlagError::NoFlag(word.clone())))
    }

    /// Adds the variables, or replaces everything with the file if one is named. Then refuses what is refused.
    pub(super) fn complete(
        mut self,
        variables: &BTreeMap<String, String>,
    ) -> Result<Self, FlagError> {
        let path = self.set.get("config-file").or(variables.get("ETCD_CONFIG_FILE"));
        if let Some(path) = path.filter(|path| !path.is_empty()).cloned() {
            self = file::read(&path).map_err(|error| error.within(&path))?;
            self.set.insert("config-file", path);
        } else {
            self.add_variables(variables)?;
        }
        self.add_gates()?;
        let refused = FLAGS.iter().find(|flag| {
            flag.treatment == Treatment::Refused && self.text(flag.name) != flag.default
        });
        refused.map_or(Ok(self), |flag| Err(FlagError::Refused(flag.name, flag.about)))
    }

    /// Sets the flags of the feature gates. A group such as `AllAlpha` sets only those that have no value.
    fn add_gates(&mut self) -> Result<(), FlagError> {
        let text = self.text("feature-gates").to_owned();
        let mut given = BTreeMap::new();
        for item in text.split(',').filter(|item| !item.trim().is_empty()) {
            let (name, value) = item.split_once('=').unwrap_or((item, ""));
            if !GATES.iter().any(|gate| [gate.name, gate.group].contains(&name.trim())) {
                return Err(FlagError::invalid("feature-gates", item, "unrecognized feature gate"));
            }
            given.insert(name.trim(), value.trim());
        }
        for gate in &GATES {
            let of_group = given.get(gate.group).filter(|_| !self.is_set(gate.flag));
            if let Some(value) = given.get(gate.name).or(of_group) {
                self.insert(find(gate.flag).expect("the flag is in the table"), value)?;
            }
        }
        Ok(())
    }

    fn add_variables(&mut self, variables: &BTreeMap<String, String>) -> Result<(), FlagError> {
        let arguments = self.set.clone();
        for (variable, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
            let Some(name) = variable.strip_prefix("ETCD_") else { continue };
            // Images of containers set ETCD_VERSION to the number of their release.
            match find(&name.to_ascii_lowercase().replace('_', "-"))
                .filter(|flag| flag.name != "version")
            {
                Some(flag) if arguments.contains_key(flag.name) => {
                    return Err(FlagError::Shadowed(variable.clone()));
                }
                Some(flag) => self.insert(flag, value).map_err(|error| error.within(variable))?,
                None => self.unknown.push(variable.clone()),
            }
        }
        Ok(())
    }

    /// Checks a value and sets it. An empty text stands for the default.
    pub(super) fn insert(&mut self, flag: &Flag, value: &str) -> Result<(), FlagError> {
        let invalid = |why: &dyn Display| FlagError::invalid(flag.name, value, why);
        let checked = match flag.kind {
            Kind::Bool => parse_bool(value).map(|is_on| is_on.to_string()),
            Kind::Number => parse_integer(value)
                .ok()
                .filter(|number| *number >= 0)
                .map(|number| number.to_string()),
            Kind::Signed => parse_integer(value).ok().map(|number| number.to_string()),
            Kind::Time => parse_duration_nanos(value).is_ok().then(|| value.to_owned()),
            // The ids are computed from the token, also from an empty one.
            _ if value.is_empty() && flag.name != "initial-cluster-token" => {
                self.set.remove(flag.name);
                return Ok(());
            }
            Kind::Choice(choices) => {
                let choice = choices.iter().find(|choice| choice.eq_ignore_ascii_case(value));
                Some(
                    (*choice.ok_or_else(|| invalid(&format!("use {}", choices.join(" or "))))?)
                        .to_owned(),
                )
            }
            Kind::Urls => {
                value
                    .split(',')
                    .try_for_each(|url| url.parse::<Url>().map(drop))
                    .map_err(|error| invalid(&error))?;
                Some(value.to_owned())
            }
            Kind::Text | Kind::Ignored => Some(value.to_owned()),
        };
        self.set.insert(flag.name, checked.ok_or_else(|| invalid(&"parse error"))?);
        Ok(())
    }

    /// Logs what is set and has no effect. Values are left out, because they may be secret.
    pub(super) fn log_unused(&self) {
        if let Some(path) = self.set.get("config-file") {
            tracing::info!(
                path,
                "loaded server configuration; other flags and variables are ignored"
            );
        }
        for name in &self.unknown {
            tracing::warn!(
                name,
                "unrecognized environment variable or key of the configuration file"
            );
        }
        for flag in FLAGS
            .iter()
            .filter(|flag| flag.treatment == Treatment::Needless && self.is_set(flag.name))
        {
            tracing::info!(flag = flag.name, why = flag.about, "this flag has no effect");
        }
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.set.contains_key(name)
    }

    /// The value of a flag, or its default.
    pub(super) fn text(&self, name: &str) -> &str {
        self.set
            .get(name)
            .map_or(find(name).expect("the flag is in the table").default, String::as_str)
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<T, FlagError> {
        self.text(name).parse().map_err(|_too_large| self.invalid(name, "value out of range"))
    }

    pub(super) fn number_in<T: FromStr + PartialOrd + Display>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<T, FlagError> {
        let number = Some(self.number(name)?).filter(|number| range.contains(number));
        number.ok_or_else(|| {
            self.invalid(name, format_args!("use {} to {}", range.start(), range.end()))
        })
    }

    /// A negative time counts as zero.
    pub(super) fn duration(&self, name: &str) -> Duration {
        Duration::from_nanos(
            parse_duration_nanos(self.text(name)).unwrap_or(0).try_into().unwrap_or(0),
        )
    }

    pub(super) fn path(&self, name: &str) -> Option<PathBuf> {
        Some(self.text(name)).filter(|text| !text.is_empty()).map(PathBuf::from)
    }

    /// The items between commas, sorted and each once.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let items = self.text(name).split(',').map(str::trim).filter(|item| !item.is_empty());
        items.collect::<std::collections::BTreeSet<_>>().into_iter().map(str::to_owned).collect()
    }

    pub(super) fn urls(&self, name: &str) -> Vec<Url> {
        self.list(name).iter().filter_map(|url| url.parse().ok()).collect()
    }

    /// The error for the value of a flag.
    pub(super) fn invalid(&self, name: &str, why: impl Display) -> FlagError {
        FlagError::invalid(name, self.text(name), why)
    }
}
