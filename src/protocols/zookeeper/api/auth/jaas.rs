//! Reads users from a JAAS file, in which Java's programs configure logins.
//!
//! A file has sections of the form `NAME { MODULE FLAG KEY=VALUE …; … };`. The key `user_bob` has bob's password.
//!
//! `Krb5LoginModule` is refused, and so is a password that refers to a Java property with `${…}`.

use super::options::SaslUsers;

/// Why a JAAS file can't be used. No text contains a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    /// The file is malformed.
    #[error("line {line}: expected {expected}")]
    Syntax {
        /// The number of the line, from 1.
        line: usize,
        /// What should stand there.
        expected: &'static str,
    },
    /// The file lacks this section.
    #[error("there is no section {0}")]
    NoSection(String),
    /// The section uses Kerberos.
    #[error(
        "Kerberos (Krb5LoginModule) is not supported; use DigestLoginModule or client certificates"
    )]
    Kerberos,
    /// Java would insert a property into this user's password.
    #[error("the password of {0:?} refers to a property with ${{...}}; write the password itself")]
    Property(String),
}

impl SaslUsers {
    /// Reads the users of one section, which is usually `Server`.
    ///
    /// # Errors
    ///
    /// If the file is malformed, or the section is missing or can't be honoured.
    pub fn from_jaas(text: &str, section: &str) -> Result<Self, JaasError> {
        let mut parser = Parser { text, rest: text.trim_start_matches('\u{feff}') };
        let mut found = None;
        while !parser.skip_comments().is_empty() {
            let is_wanted = parser.value("the name of a section")? == section;
            if is_wanted && found.replace(Self::default()).is_some() {
                return Err(parser.error("each section only once"));
            }
            parser.require("{")?;
            while !parser.take("}") {
                parser.module(found.as_mut().filter(|_| is_wanted))?;
            }
            parser.require(";")?;
        }
        found.ok_or_else(|| JaasError::NoSection(section.to_owned()))
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Reads one login module. `users` is `None` in the sections of other programs.
    fn module(&mut self, mut users: Option<&mut SaslUsers>) -> Result<(), JaasError> {
        if self.value("a login module")?.contains("Krb5") && users.is_some() {
            return Err(JaasError::Kerberos);
        }
        self.value("a flag such as required")?;
        while !self.take(";") {
            let key = self.value("an option or ;")?;
            self.require("=")?;
            let value = self.value("a value")?;
            let (Some(users), Some(user)) = (&mut users, key.strip_prefix("user_")) else {
                continue;
            };
            if value.split_once("${").is_some_and(|(_, rest)| rest.contains('}')) {
                return Err(JaasError::Property(user.to_owned()));
            }
            users.insert(user.to_owned(), value);
        }
        Ok(())
    }

    fn skip_comments(&mut self) -> &'a str {
        loop {
            // Java skips control characters too, such as the Ctrl-Z that `copy a+b` appends.
            self.rest =
                self.rest.trim_start_matches(|letter: char| letter < ' ' || letter.is_whitespace());
            let end = match self.rest.split_at_checked(2) {
                Some(("//", comment)) => comment.split_once('\n'),
                Some(("/*", comment)) => comment.split_once("*/"),
                _ => return self.rest,
            };
            self.rest = end.map_or("", |(_, rest)| rest);
        }
    }

    fn take(&mut self, sign: &str) -> bool {
        let Some(rest) = self.skip_comments().strip_prefix(sign) else { return false };
        self.rest = rest;
        true
    }

    fn require(&mut self, sign: &'static str) -> Result<(), JaasError> {
        if self.take(sign) { Ok(()) } else { Err(self.error(sign)) }
    }

    /// Reads a word, or a text in quotes.
    fn value(&mut self, expected: &'static str) -> Result<String, JaasError> {
        if self.take("\"") {
            return self.quoted().ok_or_else(|| self.error("a closing quote"));
        }
        let end =
            self.rest.find(|letter: char| !letter.is_alphanumeric() && !"$_-*.".contains(letter));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        if word.is_empty() { Err(self.error(expected)) } else { Ok(word.to_owned()) }
    }

    fn quoted(&mut self) -> Option<String> {
        let mut value = String::new();
        loop {
            match self.letter(|letter| letter != '\n')? {
                '"' => return Some(value),
                '\\' => value.push(self.escaped()?),
                letter => value.push(letter),
            }
        }
    }

    /// Source: Java's `StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        let first = self.letter(|_| true)?;
        let Some(mut code) = first.to_digit(8) else {
            let mut controls = "abtnvfr".chars().zip('\x07'..);
            return Some(
                controls.find(|(name, _)| *name == first).map_or(first, |(_, control)| control),
            );
        };
        for _ in 0..2 {
            let Some(digit) = self.letter(|digit| digit.is_digit(8) && code < 32) else { break };
            code = code * 8 + digit.to_digit(8)?;
        }
        char::from_u32(code)
    }

    fn letter(&mut self, accepts: impl Fn(char) -> bool) -> Option<char> {
        let mut letters = self.rest.chars();
        let letter = letters.next().filter(|letter| accepts(*letter))?;
        self.rest = letters.as_str();
        Some(letter)
    }

    fn error(&self, expected: &'static str) -> JaasError {
        let line = 1 + self.text.matches('\n').count() - self.rest.matches('\n').count();
        JaasError::Syntax { line, expected }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_section_counts() {
        let text = r#"/* a; */ Client { a.Krb5LoginModule required user_eve="x"; };
            Server { // user_old="x"
              a.DigestLoginModule required debug=true user_bob = "a//\"\\;\t\101" user_a-b=word;
            };"#;
        let users = [("bob", "a//\"\\;\tA"), ("a-b", "word")];
        let users = users.map(|(name, password)| (name.to_owned(), password.to_owned()));
        assert_eq!(
            SaslUsers::from_jaas(&format!("{text}\x1a"), "Server"),
            Ok(SaslUsers::from_iter(users))
        );
        assert_eq!(SaslUsers::from_jaas(text, "Client"), Err(JaasError::Kerberos));
    }

    #[test]
    fn errors_name_the_cause() {
        for (text, cause) in [
            ("", "there is no section Server"),
            ("Server {", "line 1: expected a login module"),
            ("Server {};\nServer {};", "line 2: expected each section only once"),
            ("Server { M required\nuser_a=\"b\n; };", "line 2: expected a closing quote"),
            ("Server { M required user_a=\"b\"\n};", "line 2: expected an option or ;"),
            ("Server { M required user_a=\"${b}\"; };", "refers to a property"),
        ] {
            let error = SaslUsers::from_jaas(text, "Server").unwrap_err().to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
