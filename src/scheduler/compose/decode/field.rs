//! A value together with its path, and the messages about it.

use std::fmt;

use crate::Error;
use crate::keys::Key;
use crate::tree::{Entries, Node, Value};

/// A type that can be read from the tree.
pub(crate) trait Decode: Sized {
    fn decode(field: &Field<'_>) -> Result<Self, Error>;

    /// Adds the keys below `path` to the table.
    fn list_keys(_path: &str, _table: &mut Vec<Key>) {}
}

/// A value in the tree. It is displayed as its path, such as `services.web.ports`.
pub(crate) struct Field<'a> {
    pub(crate) node: &'a Node,
    /// The key, or nothing for an entry of a list.
    pub(crate) key: &'a str,
    pub(crate) parent: Option<&'a Field<'a>>,
}

impl fmt::Display for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parent {
            Some(parent) if self.key.is_empty() => write!(f, "{parent}[]"),
            Some(parent) => write!(f, "{parent}.{}", self.key.escape_debug()),
            None => f.write_str(self.key),
        }
    }
}

impl<'a> Field<'a> {
    pub(crate) fn child(&'a self, key: &'a str, node: &'a Node) -> Self {
        Self { node, key, parent: Some(self) }
    }

    /// Returns the error for a value of another type than `expected`.
    pub(crate) fn mismatch(&self, expected: &str) -> Error {
        let cure = match (&self.node.value, expected) {
            (Value::Null, _) => "; give it a value, or remove it",
            (Value::List(_) | Value::Map(_), "a string") => "",
            (_, "a string") => "; put it in quotes",
            (_, "a list") => "; put each entry on its own line, after a dash and a space",
            (_, "a mapping") => "; write `key: value` on each line below it",
            _ => "",
        };
        self.node.error(format!("{self} is {}, but must be {expected}{cure}", self.node.kind()))
    }

    /// Returns the error for a value that isn't what `expected` describes.
    pub(crate) fn invalid(&self, expected: &str) -> Error {
        match self.node.scalar() {
            Some(text) => self.node.error(format!("{self} is {text:?}, but must be {expected}")),
            None => self.mismatch(expected),
        }
    }

    pub(crate) fn entries(&self) -> Result<&'a Entries, Error> {
        self.node.entries().ok_or_else(|| self.mismatch("a mapping"))
    }

    /// Returns the entries of a mapping, which may only have known keys and those with `x-`.
    pub(crate) fn record(&self, known: &[&str]) -> Result<&'a Entries, Error> {
        let entries = self.entries()?;
        let known = || known.iter().map(|key| key.trim_start_matches("r#"));
        let is_unknown = |key: &str| !key.starts_with("x-") && known().all(|known| known != key);
        let Some((key, node)) = entries.iter().find(|(key, _)| is_unknown(key)) else {
            return Ok(entries);
        };
        // A service's `extends` is resolved before it is decoded.
        let is_service = self.parent.is_some_and(|parent| parent.key == "services");
        let cure = suggestion(key, known().chain(is_service.then_some("extends")));
        let cure = cure.unwrap_or_else(|| {
            "check its indentation, remove it, or begin its name with x-".to_owned()
        });
        Err(node.error(format!("unknown key {key:?} in {self}; {cure}")))
    }

    pub(crate) fn list<T>(
        &self,
        decode: impl Fn(&Field<'_>) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let Value::List(items) = &self.node.value else { return Err(self.mismatch("a list")) };
        items.iter().map(|item| decode(&self.child("", item))).collect()
    }

    pub(crate) fn map<T>(
        &self,
        decode: impl Fn(&Field<'_>) -> Result<T, Error>,
    ) -> Result<std::collections::BTreeMap<String, T>, Error> {
        let entries = self.entries()?.iter();
        entries.map(|(key, node)| Ok((key.clone(), decode(&self.child(key, node))?))).collect()
    }

    /// Returns the position of the value among some words.
    pub(crate) fn one_of(&self, words: &[&str]) -> Result<usize, Error> {
        let position = words.iter().position(|word| self.node.text() == Some(word));
        position.ok_or_else(|| self.invalid(&format!("one of: {}", words.join(", "))))
    }
}

/// Checks that a value is a mapping with known keys.
pub(crate) fn check_keys(node: &Node, name: &str, known: &[&str]) -> Result<(), Error> {
    Field { node, key: name, parent: None }.record(known).map(drop)
}

/// Asks whether the nearest known word was meant, if one is near.
pub(crate) fn suggestion<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    const LENGTH_MAX: usize = 64;
    let word = Some(word.to_ascii_lowercase()).filter(|word| word.len() <= LENGTH_MAX)?;
    let rated = known.filter(|known| known.len() <= LENGTH_MAX);
    let (edits, nearest) = rated.map(|known| (distance(&word, known), known)).min()?;
    (edits <= word.len().div_ceil(3)).then(|| format!("did you mean {nearest:?}?"))
}

/// Counts the insertions, deletions and replacements of bytes between two words.
pub fn distance(one: &str, other: &str) -> usize {
    let mut row: Vec<_> = (0..=other.len()).collect();
    for a in one.bytes() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, b) in other.bytes().enumerate() {
            let best = (diagonal + usize::from(a != b)).min(row[at].min(row[at + 1]) + 1);
            diagonal = std::mem::replace(&mut row[at + 1], best);
        }
    }
    row[other.len()]
}
