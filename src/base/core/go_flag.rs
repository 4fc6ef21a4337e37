//! Reads one flag of a command line as Go's package `flag` does. Errors have Go's texts.
//!
//! A flag begins with one dash or two. Its value follows `=`, or is the next word. A switch takes a value only
//! after `=`. Each caller has its own table of flags, and decides what the words mean that are no flags.

/// The word after which no word is a flag.
pub const END_OF_FLAGS: &str = "--";

/// Why a flag can't be read. Each variant has the flag's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GoFlagError {
    /// The command has no such flag.
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    /// The flag needs a value, and is the last word.
    #[error("flag needs an argument: -{0}")]
    NoValue(String),
}

/// A word that has the form of a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GoFlag<'a> {
    /// The name, without its dashes.
    pub name: &'a str,
    /// The text after the first `=`.
    pub inline_value: Option<&'a str>,
}

impl<'a> GoFlag<'a> {
    /// Splits a word. Returns `None` for a word without a dash, for `-`, and for [`END_OF_FLAGS`].
    pub fn parse(word: &'a str) -> Option<Self> {
        let body = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
        match body.split_once('=') {
            Some((name, value)) => Some(Self { name, inline_value: Some(value) }),
            None if body.is_empty() => None,
            None => Some(Self { name: body, inline_value: None }),
        }
    }

    /// Returns the flag's value, and takes it from the `following` words if it is there. A switch without a value
    /// is `true`.
    ///
    /// # Errors
    ///
    /// The flag needs the next word, and there is none.
    pub fn take_value(
        self,
        is_switch: bool,
        following: &mut impl Iterator<Item = &'a String>,
    ) -> Result<&'a str, GoFlagError> {
        match self.inline_value {
            Some(value) => Ok(value),
            None if is_switch => Ok("true"),
            None => {
                let next = following.next().map(String::as_str);
                next.ok_or_else(|| GoFlagError::NoValue(self.name.to_owned()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_has_one_or_two_dashes_and_ends_at_the_first_equals_sign() {
        for (word, wanted) in [
            ("-node", Some(("node", None))),
            ("--node", Some(("node", None))),
            ("---node", Some(("-node", None))),
            ("-node=", Some(("node", Some("")))),
            ("--meta=a=b", Some(("meta", Some("a=b")))),
            ("node=a", None),
            ("", None),
            ("-", None),
            ("--", None),
        ] {
            let found = GoFlag::parse(word).map(|flag| (flag.name, flag.inline_value));
            assert_eq!(found, wanted, "{word}");
        }
    }

    #[test]
    fn only_a_flag_that_needs_a_value_takes_the_next_word() {
        let next = ["-next".to_owned()];
        for (word, is_switch, value, words_left) in [
            ("-a", false, "-next", 0),
            ("-a=", false, "", 1),
            ("-a", true, "true", 1),
            ("-a=0", true, "0", 1),
        ] {
            let mut following = next.iter();
            let found = GoFlag::parse(word).unwrap().take_value(is_switch, &mut following);
            assert_eq!((found, following.len()), (Ok(value), words_left), "{word}");
        }

        let missing = GoFlag::parse("--a").unwrap().take_value(false, &mut std::iter::empty());
        assert_eq!(missing.unwrap_err().to_string(), "flag needs an argument: -a");
    }
}
