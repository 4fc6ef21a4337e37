//! The option table: every key that a configuration file may hold and every flag of `agent`.
//!
//! One row per option drives the files, the flags, the help and the reference page. The rows are in
//! [`super::option_table`]. This file defines what a row consists of, and finds rows by key or
//! flag.

pub use super::option_table::OPTIONS;

/// The type of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// `true` or `false`.
    Switch,
    /// An integer from the first number to the second, both included.
    Number(i64, i64),
    /// A duration as Go writes it, such as `10s`.
    Duration,
    /// A list of strings. The lists of several sources are appended.
    List,
    /// A map of strings. The maps of several sources are merged.
    Map,
    /// A map of durations. The maps of several sources are merged.
    DurationMap,
    /// Definitions of services or checks, stored as they are. Those of several sources are
    /// appended.
    Definitions,
    /// Watches, stored as they are. Those of several sources are appended.
    Watches,
    /// Any value: a section that this program doesn't read.
    Any,
}

/// What this program does with an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    /// The option has the effect that its help text describes.
    Used,
    /// The option is accepted and ignored, because users would notice no difference.
    Ignored,
    /// The option is accepted with a warning and has no effect yet.
    Warned,
    /// The option asks for protection that this program doesn't have. Any value is an error, except
    /// an empty one, `false` and a port below 1.
    Refused,
}

/// One row of the option table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setting {
    /// Key path in files, as Consul spells it: `performance.raft_multiplier`.
    pub key: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default, written as in a flag; empty for none.
    pub default: &'static str,
    /// Flags of `agent` that set the option, without dashes.
    pub flags: &'static [&'static str],
    /// True if a reload (SIGHUP) applies a new value; false if a new value needs a restart.
    pub reloadable: bool,
    /// What this program does with the option.
    pub support: Support,
    /// One or two sentences for users: what the option does, and in which unit if the value is a
    /// plain number.
    pub help: &'static str,
}

/// Finds the row of a key path, in upper or lower case.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    OPTIONS.iter().find(|setting| setting.key.eq_ignore_ascii_case(key))
}

/// Finds the row that a flag, given without dashes, sets.
pub(super) fn find_flag(flag: &str) -> Option<&'static Setting> {
    OPTIONS.iter().find(|setting| setting.flags.contains(&flag))
}

/// Returns true if an option exists below this key path, which makes the path a section.
pub(super) fn is_section(path: &str) -> bool {
    let below = |key: &str| {
        key.get(..path.len()).is_some_and(|head| head.eq_ignore_ascii_case(path))
            && key.as_bytes().get(path.len()) == Some(&b'.')
    };
    OPTIONS.iter().any(|setting| below(setting.key))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::option_table::{DEV, SOURCE_FLAGS};
    use super::*;

    #[test]
    fn keys_and_flags_are_unique_and_documented() {
        let mut keys = BTreeSet::new();
        let mut flags: BTreeSet<&str> = SOURCE_FLAGS.iter().map(|flag| flag.0).collect();
        for setting in OPTIONS {
            assert!(keys.insert(setting.key), "{} twice", setting.key);
            let is_for_the_rest = setting.kind == Kind::Any && setting.support != Support::Used;
            assert!(
                !is_section(setting.key) || is_for_the_rest,
                "{} is a section too",
                setting.key
            );
            assert!(setting.help.ends_with('.'), "the help of {} is no sentence", setting.key);
            for flag in setting.flags {
                assert!(flags.insert(flag), "-{flag} twice");
            }
        }
    }

    #[test]
    fn dev_mode_sets_existing_options() {
        for (key, _) in DEV {
            assert!(find(key).is_some(), "{key}");
        }
    }
}
