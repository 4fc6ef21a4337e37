//! Where in the files something was written.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A file and a line. It is displayed as `file:line`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The file, relative to the current folder if it lies below that.
    pub file: Arc<str>,
    /// The line, counted from 1. Zero stands for the whole file.
    pub line: usize,
}

impl Place {
    pub(crate) fn at_line(&self, line: usize) -> Self {
        Self { file: Arc::clone(&self.file), line }
    }

    pub(crate) fn error(&self, message: impl Into<String>) -> crate::Error {
        crate::Error::Invalid { place: self.clone(), message: message.into() }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(&self.file),
            line => write!(f, "{}:{line}", self.file),
        }
    }
}

/// The places of a mapping and of the keys in it, by their paths with dots.
///
/// All values of this type are equal, because moving a line doesn't change a service.
#[derive(Clone, Default)]
pub struct Places(pub(crate) BTreeMap<String, Place>);

impl Places {
    /// Returns whether a key was written, even with an empty value.
    pub(crate) fn has(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// Returns the place of a path, or else that of the nearest key above it.
    pub fn get(&self, mut path: &str) -> Place {
        while !path.is_empty() && !self.0.contains_key(path) {
            path = path.rsplit_once('.').map_or("", |(parent, _)| parent);
        }
        self.0.get(path).cloned().unwrap_or_default()
    }
}

impl PartialEq for Places {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Places {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.get(""))
    }
}

/// Something that doesn't stop the loading, but that the user should read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Warning {
    /// Where the cause stands.
    pub place: Place,
    /// What happened.
    pub message: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.message)
    }
}
