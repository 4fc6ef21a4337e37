//! The text of a reason, which remembers where it quotes the error of a host.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::redact;

/// Something that explains itself in a sentence.
pub trait Explanation: fmt::Display {
    /// The error of a host that the sentence quotes. It may have secrets.
    fn quoted_error(&self) -> Option<&str>;

    /// The sentence, for a record or an answer.
    fn sentence(&self) -> Sentence {
        Sentence::quoting(self.to_string(), self.quoted_error())
    }
}

/// A text for users. Two sentences are equal if their texts are.
#[derive(Clone, Debug, Default)]
pub struct Sentence {
    text: String,
    /// The offset at which the error of a host begins.
    error_at: Option<usize>,
}

impl Sentence {
    /// A text that has the error of a host somewhere in it.
    pub fn quoting(text: String, error: Option<&str>) -> Self {
        // If the text has the error in another form, all of it counts as secret.
        let error = error.filter(|error| !error.is_empty());
        let error_at = error.map(|error| text.find(error).unwrap_or(0));
        Self { text, error_at }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The text for alerts, logs and tokens that only read. The error is replaced by its cause, and what follows it is dropped.
    pub fn redacted(&self) -> String {
        match self.before_error().zip(self.quoted_error()) {
            Some((before, error)) => {
                let cause = redact::cause(error);
                format!("{before}{cause}; \"portolan status\" on a server has the details")
            }
            None => self.text.clone(),
        }
    }

    /// The text up to the error, if there is one. A record stores this in place of the offset.
    pub(super) fn before_error(&self) -> Option<&str> {
        self.text.get(..self.error_at?)
    }

    /// Takes a stored [`Self::before_error`]. An earlier release keeps that field when it replaces the text, so it may not fit.
    pub(super) fn mark_error_after(&mut self, before: &str) {
        if self.text.starts_with(before) {
            self.error_at = Some(before.len());
        }
    }
}

impl Explanation for Sentence {
    fn quoted_error(&self) -> Option<&str> {
        self.text.get(self.error_at?..)
    }
}

/// For a text that quotes no error of a host.
impl From<String> for Sentence {
    fn from(text: String) -> Self {
        Self { text, error_at: None }
    }
}

impl From<&str> for Sentence {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Deref for Sentence {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl PartialEq for Sentence {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Sentence {}

impl PartialEq<str> for Sentence {
    fn eq(&self, other: &str) -> bool {
        self.text == other
    }
}

impl PartialEq<&str> for Sentence {
    fn eq(&self, other: &&str) -> bool {
        self.text == *other
    }
}

impl PartialOrd for Sentence {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Sentence {
    fn cmp(&self, other: &Self) -> Ordering {
        self.text.cmp(&other.text)
    }
}

/// This is only the text. A field of a record also needs a module of `stored`, which writes the rest beside it.
impl Serialize for Sentence {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Sentence {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Ok(Self { error_at: error_in_earlier_release(&text), text })
    }
}

/// Where a sentence of the release 0.6.0 or an earlier one quotes an error. These stored no mark, and the history of a project
/// keeps their sentences. The phrases are a stored format, and don't follow today's wording.
fn error_in_earlier_release(text: &str) -> Option<usize> {
    let phrases = ["can't start: ", "has not started: "].into_iter();
    phrases.filter_map(|phrase| Some(text.find(phrase)? + phrase.len())).min()
}

/// A reason in a record: its sentence, and its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason<Kind> {
    /// The words of the release that has written the record.
    pub sentence: Sentence,
    /// `None` if that release stores no types, or has one that this release doesn't know.
    pub kind: Option<Kind>,
}

impl<Kind: Explanation> Reason<Kind> {
    /// A reason with the sentence of its type.
    pub fn of(kind: Kind) -> Self {
        Self { sentence: kind.sentence(), kind: Some(kind) }
    }
}

/// For a reason of an unknown type.
impl<Kind> From<&str> for Reason<Kind> {
    fn from(text: &str) -> Self {
        Self { sentence: text.into(), kind: None }
    }
}

impl<Kind> PartialEq<&str> for Reason<Kind> {
    fn eq(&self, other: &&str) -> bool {
        self.sentence == *other
    }
}

impl<Kind> Deref for Reason<Kind> {
    type Target = Sentence;

    fn deref(&self) -> &Sentence {
        &self.sentence
    }
}

impl<Kind> fmt::Display for Reason<Kind> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sentence.fmt(f)
    }
}

/// This is only the text, as for a [`Sentence`].
impl<Kind> Serialize for Reason<Kind> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.sentence.serialize(serializer)
    }
}

impl<'de, Kind> Deserialize<'de> for Reason<Kind> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self { sentence: Sentence::deserialize(deserializer)?, kind: None })
    }
}
