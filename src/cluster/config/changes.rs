//! Finds the options that have changed since the start of an agent, and that a reload can't apply.

use super::layer::{ConfigError, Layer};
use super::load::Sources;
use super::options::{Kind, OPTIONS, Setting, Support};

/// The value of each option, or its default.
#[derive(Debug)]
pub struct OptionValues(Layer);

impl OptionValues {
    /// Reads the flags and files that the arguments after `agent` describe.
    ///
    /// # Errors
    ///
    /// If the configuration is invalid.
    pub fn read(args: &[String]) -> Result<Self, ConfigError> {
        let sources = Sources::read(args)?;
        let mut values = Layer::defaults();
        if sources.dev {
            values.merge(Layer::dev());
        }
        values.merge(sources.layer);
        Ok(Self(values))
    }

    /// The keys of the options that have another value in `newer`, and that are only read at the
    /// start.
    pub fn changes_beyond_reload(&self, newer: &Self) -> Vec<&'static str> {
        let fixed = OPTIONS.iter().filter(|it| it.support == Support::Used && !it.reloadable);
        fixed.filter(|setting| !self.is_same(newer, setting)).map(|setting| setting.key).collect()
    }

    fn is_same(&self, other: &Self, setting: &Setting) -> bool {
        let (key, Self(one), Self(two)) = (setting.key, self, other);
        let both_set = one.get(key).is_some() && two.get(key).is_some();
        match setting.kind {
            Kind::Duration if both_set => one.duration(key) == two.duration(key),
            Kind::Text => one.text(key) == two.text(key),
            Kind::List => one.list(key) == two.list(key),
            _ => one.get(key) == two.get(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_values_of_options_without_reload_count() {
        let read = |hcl: &str| OptionValues::read(&["-hcl", hcl].map(str::to_owned)).unwrap();
        for (old, new, want) in [
            ("", r#"domain = "x" ports { dns = 53 }"#, "domain ports.dns"),
            (r#"retry_join = ["a"]"#, "", "retry_join"),
            ("", r#"log_level = "debug" node_meta { a = "b" }"#, ""),
            ("", r#"domain = "consul" pid_file = "" retry_join = []"#, ""),
            (r#"retry_interval = "60s""#, r#"retry_interval = "1m""#, ""),
            ("", "disable_update_check = true", ""),
        ] {
            assert_eq!(read(old).changes_beyond_reload(&read(new)).join(" "), want, "{new}");
        }
    }
}
