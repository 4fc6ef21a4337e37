//! The functions of earlier releases whose errors are texts. Each one calls the function that has replaced it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::{Config, ConfigError, Format, WatchTarget, WatchView};

/// Validates values whose rules belong to other modules, such as the key in `encrypt`.
pub type Rules<'a> = &'a dyn Fn(&Config) -> Result<(), String>;

/// Decodes a text file in UTF-8 or UTF-16. The result has no byte-order mark.
///
/// # Errors
///
/// The text is in another encoding, or has null characters. The error names the line.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, String> {
    base::encoding::decode_text(bytes).map_err(|error| error.to_string())
}

/// [`super::read_duration`] with a text as its error.
///
/// # Errors
///
/// The text of that function's error.
#[deprecated(note = "use `read_duration`")]
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    super::read_duration(text).map_err(|error| error.to_string())
}

/// [`super::read_integer`] with a text as its error.
///
/// # Errors
///
/// The text of that function's error.
#[deprecated(note = "use `read_integer`")]
pub fn parse_integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    super::read_integer(text).map_err(|error| error.to_string())
}

/// [`super::find_own_address`] with a text as its error.
///
/// # Errors
///
/// The text of that function's error.
#[deprecated(note = "use `find_own_address`")]
pub fn own_address() -> Result<IpAddr, String> {
    super::find_own_address().map_err(|error| error.to_string())
}

/// [`super::find_address_towards`] with a text as its error.
///
/// # Errors
///
/// The text of that function's error.
#[deprecated(note = "use `find_address_towards`")]
pub fn address_towards(other: IpAddr) -> Result<IpAddr, String> {
    super::find_address_towards(other).map_err(|error| error.to_string())
}

/// [`super::validate_files`] for rules with a text as their error.
///
/// # Errors
///
/// Those of that function.
#[deprecated(note = "use `validate_files`")]
pub fn validate(
    paths: &[PathBuf],
    format: Option<Format>,
    rules: Rules<'_>,
) -> Result<Config, ConfigError> {
    super::validate_files(paths, format, rules)
}

impl Config {
    /// [`Self::load_with_rules`] for rules with a text as their error.
    ///
    /// # Errors
    ///
    /// Those of that function.
    #[deprecated(note = "use `load_with_rules`")]
    pub fn load_checked(args: &[String], rules: Rules<'_>) -> Result<Self, ConfigError> {
        Self::load_with_rules(args, rules)
    }
}

impl WatchTarget {
    /// [`Self::to_view`] with a text as its error.
    ///
    /// # Errors
    ///
    /// The text of that function's error.
    #[deprecated(note = "use `to_view`")]
    pub fn view(&self) -> Result<WatchView, String> {
        self.to_view().map_err(|error| error.to_string())
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "the wrappers are tested")]
mod tests {
    use super::*;

    fn watch_error(kind: &str, service: &str, state: &str, filter: &str) -> String {
        let target = WatchTarget {
            kind: kind.to_owned(),
            service: service.to_owned(),
            state: state.to_owned(),
            filter: filter.to_owned(),
            ..WatchTarget::default()
        };
        target.view().unwrap_err()
    }

    #[test]
    fn the_wrappers_keep_the_released_sentences() {
        let refused = Config::load_checked(&["-dev".to_owned()], &|_| Err("no".to_owned()));
        for (found, wanted) in [
            (parse_duration("-5s").unwrap_err(), r#"invalid duration "-5s": it is negative"#),
            (parse_integer::<u8>("256").unwrap_err(), r#""256" is not a valid number here"#),
            (
                decode_text(b"a\nb\xfc".to_vec()).unwrap_err(),
                "line 2 is not UTF-8 (byte 0xfc); save the file as UTF-8",
            ),
            (watch_error("keyprefix", "", "", ""), "Must specify a single prefix to watch"),
            (watch_error("event", "", "", "a"), "Invalid parameters: [filter]"),
            (watch_error("checks", "web", "any", ""), "Cannot specify service and state"),
            (watch_error("x", "", "", ""), "Unsupported watch type: x"),
            (refused.unwrap_err().message, "no"),
        ] {
            assert_eq!(found, wanted);
        }
    }
}
